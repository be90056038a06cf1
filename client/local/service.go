package local

import (
	"context"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/deviations"
	"github.com/spexio/spex/internal/node/models"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// newService describes the engine to the code that answers the requests about models. A change runs on the loop, so no
// step is recorded in the meantime, and the shard has followed it before the caller gets the answer.
func (e *engine) newService() *models.Service {
	return &models.Service{
		Catalog: e.catalog, Refresh: func(context.Context) error { return e.checkOpen() }, Spec: e.findSpec,
		Alone: e.alone, Propose: e.propose, Upload: e.upload,
		Await: func(_ context.Context, cond func() (bool, error)) error {
			_, err := cond()
			return err
		},
		AwaitSpread: func(context.Context, uint64) {}, // there is no other node
		SealTimeout: func(context.Context) time.Duration { return time.Hour },
		// Only a failure of the engine keeps a model from learning again, and the caller must know of that.
		StillSealing: func(_ machine.SpecKey, _, failure error) error { return failure },
		Gather:       e.gather, Deviations: e.ListDeviations,
		Count: e.countStates, List: e.ListInstances, Migrate: e.migrate,
		DeviatingSteps: func(_ context.Context, namespace, spec string) ([]*peerv1.DeviatingSteps, bool) {
			return models.DeviatingSteps(e.shard, namespace, spec), true
		},
		// Each comparison has the whole budget of the judge; see computeWithin.
		CheckContext: context.WithCancel,
		Equivalent:   e.equivalent, Compare: e.compareAccepted,
	}
}

// findSpec finds a version of a specification; 0 means the newest.
func (e *engine) findSpec(_ context.Context, namespace, name string, version uint64) (catalog.SpecView, error) {
	v, ok := e.catalog.Spec(namespace, name, version)
	if !ok {
		return v, catalog.NoSpec(namespace, name, version)
	}
	return v, nil
}

// propose applies a command to the catalog, and passes the change on to the shard. Only the loop calls it.
func (e *engine) propose(ctx context.Context, cmd *statev1.Command) (*catalog.Result, error) {
	if change := cmd.GetChangeModelMode(); change != nil {
		change.IfModeRevision = 0 // nothing else changes a mode meanwhile, so the log needs no condition
	}
	res, err := e.applyToCatalog(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return res, e.sync()
}

// upload is propose for a command whose payload may be too large for one entry of the log.
func (e *engine) upload(ctx context.Context, content proto.Message, command func(*statev1.Payload) *statev1.Command) (*catalog.Result, error) {
	payload, chunks, err := machine.NewPayload(content)
	if err != nil {
		return nil, err
	}
	for _, c := range chunks {
		if _, err := e.applyOne(toCatalog, &statev1.Command{Kind: &statev1.Command_StageChunk{StageChunk: c}}); err != nil {
			return nil, err
		}
	}
	cmd := command(payload)
	if cmd.GetIntroduceSpecification() != nil { // the shard needs a new version only when its first instance begins
		return e.applyToCatalog(ctx, cmd)
	}
	return e.propose(ctx, cmd)
}

// gather returns how often the transitions of a specification happened, if key names one. The catalog already has what
// the shard has learned; see settle.
func (e *engine) gather(ctx context.Context, key machine.SpecKey, series bool) (api.Counts, []*spexv1.ShardFailure, error) {
	if err := e.checkOpen(); err != nil || key.Name == "" {
		return nil, nil, err
	}
	v, err := e.findSpec(ctx, key.Namespace, key.Name, key.Version)
	if err != nil {
		return nil, nil, err
	}
	return e.counts(v.Key, series), nil, nil
}

// equivalent reports whether a model is equivalent to its specification, and nil if that is not known within the budget
// of the judge.
func (e *engine) equivalent(ctx context.Context, v catalog.SpecView) *bool {
	var equivalent *bool
	if e.computeWithin(ctx, v.Key, func() {
		if c, err := api.Checker(e.cache, e.catalog, v); err == nil {
			eq, _ := c.Equivalent()
			equivalent = &eq
		}
	}) != nil {
		return nil
	}
	return equivalent
}

// deviations describes the engine to the code that makes the list of deviations.
func (e *engine) deviations() deviations.Service {
	return deviations.Service{
		Catalog: e.catalog, Now: e.opts.Now,
		Ask: func(_ context.Context, req *spexv1.ListDeviationsRequest) deviations.Answers {
			req.Settling = nil // all steps come from this process, whose clock may stand still
			return deviations.Answers{Shards: []*spexv1.ListDeviationsResponse{deviations.OfShard(e.shard, e.catalog, req, math.MaxInt, e.opts.Now())}}
		},
		Probe: func(ctx context.Context, req *peerv1.ProbeRequest) deviations.Probes {
			resp, err := deviations.ProbeShard(ctx, e.shard, req, e.opts.Now())
			if err != nil {
				return deviations.Probes{Failures: []*spexv1.ShardFailure{{Shard: 1, Error: api.ErrorDetail(err)}}}
			}
			return deviations.Probes{Shards: []*peerv1.ProbeResponse{resp}}
		},
		Propose: func(ctx context.Context, cmd *statev1.Command) (*catalog.Result, error) {
			results := make(chan *catalog.Result, 1) // the loop may go on after ctx has ended
			if err := e.service.Alone(ctx, func() error {
				res, err := e.applyToCatalog(ctx, cmd)
				results <- res
				return err
			}); err != nil {
				return nil, err
			}
			return <-results, nil
		},
	}
}

// countStates counts the instances of a specification by version and state.
func (e *engine) countStates(_ context.Context, req *spexv1.CountInstancesRequest) (*spexv1.CountInstancesResponse, error) {
	info, err := e.read(0)
	if err != nil {
		return nil, err
	}
	return e.reader.Count(req, info)
}
