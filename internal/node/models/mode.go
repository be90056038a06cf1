package models

import (
	"context"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// LearnModel lets the newest version of a specification learn again. It waits a short time
// for the shards to follow. It succeeds even if a shard does not follow in that time: the
// catalog has decided the mode, and a step that such a shard judges in the meantime keeps
// its verdict.
func (n *Service) LearnModel(ctx context.Context, req *spexv1.LearnModelRequest) (*spexv1.LearnModelResponse, error) {
	v, err := n.newestSpec(ctx, req.GetNamespace(), req.GetSpec(), 0)
	if err != nil {
		return nil, err
	}
	res, err := n.ChangeMode(ctx, v.Key, typesv1.ModelMode_MODEL_MODE_LEARNING, 0)
	if err != nil {
		return nil, err
	}
	wait, cancel := n.CheckContext(ctx)
	defer cancel()
	_ = n.Await(wait, func() (bool, error) {
		v.Model, _ = n.Catalog.Model(v.Key)
		return v.Model.ModeRevision != res.Version || v.Model.ModeRevision == 1 || n.acknowledgedByAll(v.Model), nil
	})
	return &spexv1.LearnModelResponse{Model: n.checkedInfo(ctx, v), CatalogIndex: res.Index}, nil
}

// ChangeMode proposes a mode for a model, and does not wait for the shards. timeout is the time for a seal.
func (n *Service) ChangeMode(ctx context.Context, key machine.SpecKey, mode typesv1.ModelMode, timeout time.Duration) (*catalog.Result, error) {
	return alone(ctx, n, func() (*catalog.Result, error) {
		return n.setMode(ctx, &statev1.ChangeModelMode{Spec: key.Proto(), Mode: mode, TimeoutNanos: int64(timeout)})
	})
}

func (n *Service) setMode(ctx context.Context, change *statev1.ChangeModelMode) (*catalog.Result, error) {
	return n.Propose(ctx, &statev1.Command{Kind: &statev1.Command_ChangeModelMode{ChangeModelMode: change}})
}

// adopted waits while a model is being sealed, and then until every shard works with the
// sealed model. If since is the mode revision of a seal, adopted fails if the model has
// returned to learning after that revision. If since is 0, adopted also succeeds for a
// model that is learning.
func (n *Service) adopted(ctx context.Context, key machine.SpecKey, since uint64) (m catalog.ModelStatus, err error) {
	err = n.Await(ctx, func() (bool, error) {
		var ok bool
		if m, ok = n.Catalog.Model(key); !ok {
			return false, unavailable("the catalog has no model for version %d of %q", key.Version, key.Name)
		}
		switch m.Mode {
		case typesv1.ModelMode_MODEL_MODE_SEALED:
			return n.acknowledgedByAll(m), nil
		case typesv1.ModelMode_MODEL_MODE_SEALING:
			return false, nil
		}
		if since != 0 && m.ModeRevision > since {
			return false, refusal.Errorf(typesv1.Reason_REASON_SEAL_ABORTED, "the model of %q was not sealed: a shard did not hand over in time what it learned, or a client let the model learn again. Seal the model again once `spex cluster status` shows a leader for every shard", key.Name)
		}
		return true, nil
	})
	if ctx.Err() != nil && err != nil {
		e := unavailable("%d of %d shards had acknowledged the %s model of %q when the time was up: the other shards will follow, so repeat the call to wait for them", len(m.Acknowledged), len(n.Catalog.Placements()), modeWord(m.Mode), key.Name)
		e.NotApplied = false
		return m, e
	}
	return m, err
}

// acknowledgedByAll reports whether every shard has adopted the mode of a model. A split may add a shard while a caller
// waits for that.
func (n *Service) acknowledgedByAll(m catalog.ModelStatus) bool {
	return len(m.Acknowledged) >= int(n.Catalog.Cluster().Shards)
}

func modeWord(m typesv1.ModelMode) string {
	if m == typesv1.ModelMode_MODEL_MODE_SEALED {
		return "sealed"
	}
	return "sealing"
}
