package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// serve answers a request on this replica: a write or a linearizable read if the replica
// leads, a stale read in any case. It never forwards a request.
func (r *replica) serve(ctx context.Context, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	serve := r.serveKind
	if req.GetSlots() != nil {
		serve = r.serveSlots
	}
	resp, err := serve(ctx, req)
	if damage := r.checkReads(); damage != nil {
		return nil, damage
	}
	return resp, err
}

func (r *replica) serveKind(ctx context.Context, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	switch kind := req.GetRequest().(type) {
	case *peerv1.ForwardRequest_Init:
		resp, err := r.serveInit(ctx, req.GetPrincipal(), req.GetRefused(), kind.Init)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Init{Init: resp}}, err
	case *peerv1.ForwardRequest_Mock:
		resp, err := r.serveMock(ctx, req.GetPrincipal(), req.GetRefused(), kind.Mock)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Init{Init: resp}}, err
	case *peerv1.ForwardRequest_Steps:
		if kind.Steps.GetFlush() {
			r.group.Flush()
			return &peerv1.ForwardResponse{}, r.leads()
		}
		steps := batch.Of(kind.Steps.GetSteps()...)
		err := r.serveSteps(ctx, steps, batch.Ignore)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Steps{Steps: &peerv1.StepBatchResult{Results: batch.Results(steps)}}}, err
	case *peerv1.ForwardRequest_Delete:
		resp, err := r.serveDelete(ctx, req.GetPrincipal(), kind.Delete)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Delete{Delete: resp}}, err
	case *peerv1.ForwardRequest_Get:
		resp, err := r.serveGet(ctx, kind.Get)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Get{Get: resp}}, err
	case *peerv1.ForwardRequest_History:
		resp, err := r.serveHistory(ctx, kind.History)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_History{History: resp}}, err
	case *peerv1.ForwardRequest_List:
		resp, err := r.serveList(ctx, req.GetList())
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_List{List: resp}}, err
	case *peerv1.ForwardRequest_Count:
		resp, err := r.serveCount(ctx, kind.Count)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Count{Count: resp}}, err
	case *peerv1.ForwardRequest_Probe:
		resp, err := r.serveProbe(ctx, kind.Probe)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Probe{Probe: resp}}, err
	case *peerv1.ForwardRequest_Deviations:
		return r.serveDeviations(ctx, kind.Deviations, req.GetMayOutline())
	case *peerv1.ForwardRequest_Models:
		resp, err := r.serveModels(ctx, kind.Models)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Models{Models: resp}}, err
	case *peerv1.ForwardRequest_DeleteMatching:
		resp, err := r.serveDeleteMatching(ctx, req.GetPrincipal(), kind.DeleteMatching)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_DeleteMatching{DeleteMatching: resp}}, err
	case *peerv1.ForwardRequest_Trial:
		resp, err := r.serveTrial(ctx, kind.Trial)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_Trial{Trial: resp}}, err
	case *peerv1.ForwardRequest_Migrate:
		return r.serveMigrate(ctx, req.GetPrincipal(), kind.Migrate)
	case *peerv1.ForwardRequest_LostCommits:
		resp, err := r.serveLostCommits(ctx, kind.LostCommits)
		return &peerv1.ForwardResponse{Response: &peerv1.ForwardResponse_LostCommits{LostCommits: resp}}, err
	case *peerv1.ForwardRequest_StrayLosses:
		return &peerv1.ForwardResponse{}, r.serveStrayLosses(ctx, kind.StrayLosses.GetParts())
	case *peerv1.ForwardRequest_MissingStep:
		_, err := r.write(ctx, &statev1.Command{Kind: &statev1.Command_RefuseStep{RefuseStep: kind.MissingStep}})
		return &peerv1.ForwardResponse{}, err
	case *peerv1.ForwardRequest_CountRecords:
		_, err := r.write(ctx, &statev1.Command{Kind: &statev1.Command_CountRecords{CountRecords: kind.CountRecords}})
		return &peerv1.ForwardResponse{}, err
	}
	return nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "a request of an unknown kind was forwarded: the nodes run different releases")
}

// write proposes one command of a client.
func (r *replica) write(ctx context.Context, cmd *statev1.Command) (shardApplied, error) {
	applied, err := r.group.Propose(ctx, cmd)
	if err != nil {
		return shardApplied{}, inDoubt(err)
	}
	if applied.Result.Err != nil {
		return shardApplied{}, applied.Result.Err
	}
	return shardApplied{applied.Index, applied.Result.Value}, nil
}

type shardApplied struct {
	index uint64
	value any
}

func (r *replica) serveInit(ctx context.Context, principal, refused string, req *spexv1.InitInstanceRequest) (*spexv1.StepResponse, error) {
	cmd := api.InitCommand(req, req.GetSpecVersion(), refused)
	if r.node.catalog.writeLevel() >= feature.IDClashes {
		cmd.GetInitInstance().Specs = callctx.LimitsFrom(ctx).In(req.GetNamespace())
	}
	return r.beginInstance(ctx, req, principal, cmd)
}

// serveMock applies a request of MockInstance to this shard.
func (r *replica) serveMock(ctx context.Context, principal, refused string, req *spexv1.MockInstanceRequest) (*spexv1.StepResponse, error) {
	cmd := api.MockCommand(req, req.GetSpecVersion(), refused)
	cmd.GetMockInstance().Specs = callctx.LimitsFrom(ctx).In(req.GetNamespace())
	return r.beginInstance(ctx, req, principal, cmd)
}

// beginInstance proposes the command that begins an instance, and installs on the shard
// what the command needs there.
func (r *replica) beginInstance(ctx context.Context, req beginning, principal string, cmd *statev1.Command) (*spexv1.StepResponse, error) {
	cmd.Principal = principal
	if err := r.leads(); err != nil {
		return nil, err
	}
	key := machine.SpecKey{Namespace: req.GetNamespace(), Name: req.GetSpec(), Version: req.GetSpecVersion()}
	for attempt := 0; ; attempt++ {
		applied, err := r.write(ctx, cmd)
		switch reason := refusal.ReasonOf(err); {
		case err == nil:
			return r.awaitVerdict(ctx, applied.value.(*fsm.StepResult)), nil
		case reason == typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED && attempt < 3:
			if err := r.installSpec(ctx, key); err != nil {
				return nil, err
			}
		case reason == typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND && attempt < 3:
			// The model may have been imported into the catalog. The shard will follow the
			// catalog soon, but the caller is waiting, so do it now.
			exists, failed := r.catchUp(ctx, key)
			if failed != nil {
				return nil, failed
			}
			if !exists {
				return nil, err
			}
		default:
			return nil, err
		}
	}
}

// catchUp reads the catalog linearizably and brings the shard to the mode that the catalog
// has for a model. It reports whether the model exists.
func (r *replica) catchUp(ctx context.Context, key machine.SpecKey) (exists bool, err error) {
	if err := r.node.catalog.refresh(ctx); err != nil {
		return false, err
	}
	m, ok := r.node.catalog.machine.Model(key)
	if !ok || m.Mode == typesv1.ModelMode_MODEL_MODE_ABSENT {
		return false, nil
	}
	// FollowCatalog does nothing if the shard has followed the catalog in the meantime.
	return true, notApplied(inDoubt(r.follower().FollowCatalog(ctx, []catalog.ModelStatus{m})))
}

func (r *replica) leads() error {
	if _, ok := r.group.Leading(); ok {
		return nil
	}
	e := refusal.Errorf(typesv1.Reason_REASON_NOT_LEADER, "this node does not lead shard %d", r.id)
	e.Shard = r.id
	if id, ok := r.group.Leader(); ok && id != r.node.cfg.Self.GetId() {
		e.LeaderID = id
	}
	return e
}

// awaitVerdict returns the answer about a step. It waits for the verdict, but no longer
// than the node's JudgeBudget.
func (r *replica) awaitVerdict(ctx context.Context, res *fsm.StepResult) *spexv1.StepResponse {
	ctx, cancel := api.JudgeContext(ctx, r.node.cfg.JudgeBudget)
	defer cancel()
	return api.StepResponse(r.id, r.judged(ctx, res))
}

// judged waits for the verdict of a step. If a split takes the step away, it waits at the child, which begins on this node too.
func (r *replica) judged(ctx context.Context, res *fsm.StepResult) *fsm.StepResult {
	for r != nil {
		if res = r.verdicts.Await(ctx, res, r.machine.Answer); res.Verdict != typesv1.Verdict_VERDICT_PENDING || res.Held != nil {
			break
		}
		moved := r.machine.CheckOwned(res.Ref.Key)
		if moved == nil {
			break
		}
		r = r.set.awaitReplica(ctx, moved.MovedTo)
	}
	return res
}

func (r *replica) serveDelete(ctx context.Context, principal string, req *spexv1.DeleteInstanceRequest) (*spexv1.DeleteInstanceResponse, error) {
	cmd := api.DeleteCommand(req)
	cmd.GetDeleteInstance().Specs = callctx.LimitsFrom(ctx).In(req.GetNamespace())
	cmd.Principal = principal
	applied, err := r.write(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return api.Deleted(applied.value.(*fsm.DeleteResult)), nil
}

// propose applies commands that this node created, within the route budget.
func (r *replica) propose(ctx context.Context, cmds []*statev1.Command) error {
	return r.proposeWithin(ctx, r.node.cfg.RouteBudget, cmds)
}

func (r *replica) proposeWithin(ctx context.Context, budget time.Duration, cmds []*statev1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, budget)
	defer cancel()
	applied, err := r.group.ProposeAll(ctx, cmds)
	if err != nil {
		return err
	}
	for _, a := range applied {
		if a.Result.Err != nil {
			return a.Result.Err
		}
	}
	return nil
}
