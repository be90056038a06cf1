package cluster

import (
	"context"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/batch"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A step that names its specification may begin an instance. Only the shard knows whether it does, so the leader prepares
// each such step like an initialisation.

// chosenVersion is the result of Catalog.VersionForNew.
type chosenVersion struct {
	version uint64
	refused string
	// watermarks are those of the specification, for the steps of spex ingest.
	watermarks []*statev1.Watermark
	// mayLackSource is set if the watermarks may be old. Then a record waits, and the timers decide.
	mayLackSource bool
}

// wantedVersion is a specification as a step names it, and whether the step may begin an instance.
type wantedVersion struct {
	key    machine.SpecKey
	begins bool
}

func versionWantedBy(r *spexv1.TransitionRequest) wantedVersion {
	return wantedVersion{machine.SpecKey{Namespace: r.GetNamespace(), Name: r.GetSpec(), Version: r.GetSpecVersion()}, protocol.MayBegin(r)}
}

// chosenVersions has the versions for the steps of one request.
type chosenVersions map[wantedVersion]chosenVersion

// chooseVersions finds the versions of the specifications that steps name, and installs those that new instances need.
func (r *replica) chooseVersions(ctx context.Context, steps []*batch.Step) (chosen chosenVersions, err error) {
	trusted := r.renewWatermarks(ctx, steps)
	current := false // the replica of the catalog has all that was written before the request
	for _, s := range steps {
		if s.Request.GetSpec() == "" {
			continue
		}
		wanted := versionWantedBy(s.Request)
		behind := !current && s.Request.GetMinCatalogIndex() > r.node.catalog.machine.Applied()
		if _, done := chosen[wanted]; done && !behind {
			continue
		}
		if err := r.leads(); err != nil {
			return nil, err
		}
		r.node.catalog.lease.AwaitFirst(ctx)
		v, doubtful := r.versionFor(wanted.key)
		if behind || doubtful && !current {
			if err := r.node.catalog.refresh(ctx); err != nil {
				return nil, err
			}
			v, _ = r.versionFor(wanted.key)
			current = true
		}
		if wanted.begins && v.refused == "" {
			if err := r.prepareVersion(ctx, machine.SpecKey{Namespace: wanted.key.Namespace, Name: wanted.key.Name, Version: v.version}); err != nil {
				return nil, err
			}
		}
		if s.Request.GetReading() != nil {
			v.watermarks = r.node.catalog.machine.Watermarks(wanted.key.Namespace, wanted.key.Name)
		}
		v.mayLackSource = !trusted
		if chosen == nil {
			chosen = chosenVersions{}
		}
		chosen[wanted] = v
	}
	return chosen, nil
}

// versionFor asks this node's replica of the catalog. doubtful is set if the result would refuse a new instance, which only a
// current replica may do.
func (r *replica) versionFor(key machine.SpecKey) (v chosenVersion, doubtful bool) {
	v.version, v.refused = r.node.catalog.machine.VersionForNew(key.Namespace, key.Name, key.Version)
	key.Version = v.version
	onShard, _ := r.machine.Spec(key)
	return v, v.refused != "" || onShard.Dropped
}

// prepareVersion gives the shard a version, with its model if the catalog has one.
func (r *replica) prepareVersion(ctx context.Context, key machine.SpecKey) error {
	onShard, _ := r.machine.Spec(key)
	if !onShard.Installed && !onShard.Dropped {
		if err := r.installSpec(ctx, key); err != nil {
			return err
		}
		onShard, _ = r.machine.Spec(key)
	}
	if onShard.Mode != typesv1.ModelMode_MODEL_MODE_ABSENT {
		return nil
	}
	_, err := r.catchUp(ctx, key)
	return err
}

// complete adds what the leader knows to the command of a step that names its specification.
func (r *replica) complete(o *statev1.Observation, req *spexv1.TransitionRequest, chosen chosenVersions) {
	wanted := versionWantedBy(req)
	v := chosen[wanted]
	unsure := v.mayLackSource && mayAwaitSource(req)
	o.SourceBehind = unsure || otherSourceIsBehind(req, v.watermarks)
	if o.Refused = v.refused; wanted.begins {
		o.SpecVersion, o.NoMemory = v.version, r.group.NoMemory()
	}
}

// refusalOf returns the error of a step that the shard has refused.
func (r *replica) refusalOf(s *batch.Step, step *statev1.Step, err *refusal.Error) *typesv1.ErrorDetail {
	switch o := step.GetObservation(); {
	case o.GetBehind() != nil && s.Behind.Err != nil,
		// The child would not know that the step before this one has failed.
		err.MovedTo != 0 && s.Behind != nil && s.Behind.Err != nil:
		return batch.Skipped(s.Behind.Err)
	case err.Reason == typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND && o.GetRefused() == "" && s.Request.GetSpecVersion() == 0:
		err = refusal.Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED, "a newer version of the specification %q has just replaced version %d: try again", o.GetSpec(), o.GetSpecVersion())
	case err.Reason == typesv1.Reason_REASON_MEMORY:
		err.Shard = r.id
	}
	return err.Detail()
}
