package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/callctx"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// sealTimeout is how long a seal waits for the shards to hand over what they learned. An
// earlier deadline of the caller shortens the wait.
const sealTimeout = time.Minute

// GetSpecification returns a version of a specification; 0 means the newest.
func (n *Node) GetSpecification(ctx context.Context, namespace, name string, version uint64) (*typesv1.Specification, uint64, error) {
	v, err := n.catalog.newestSpec(ctx, namespace, name, version)
	return v.Definition, v.Key.Version, err
}

// ListSpecifications lists the newest versions of the namespace's specifications.
func (n *Node) ListSpecifications(ctx context.Context, req *spexv1.ListSpecificationsRequest) (*spexv1.ListSpecificationsResponse, error) {
	if err := n.catalog.refresh(ctx); err != nil {
		return nil, err
	}
	return api.ListSpecifications(n.catalog.machine, req, callctx.LimitsFrom(ctx)), nil
}

// DeleteSpecification marks a specification as deleted, so that no new instance can use it.
func (n *Node) DeleteSpecification(ctx context.Context, req *spexv1.DeleteSpecificationRequest) (*spexv1.DeleteSpecificationResponse, error) {
	if _, err := n.catalog.newestSpec(ctx, req.GetNamespace(), req.GetName(), 0); err != nil {
		return nil, err
	}
	res, err := n.catalog.propose(ctx, &statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{
		Namespace: req.GetNamespace(), Name: req.GetName(),
	}}})
	if fsm.ReasonOf(err) == typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND {
		// newestSpec found the specification above, so an earlier attempt of this call, or
		// another client, has deleted it in the meantime.
		return &spexv1.DeleteSpecificationResponse{CatalogIndex: n.catalog.machine.Applied()}, nil
	}
	if err != nil {
		return nil, err
	}
	return &spexv1.DeleteSpecificationResponse{CatalogIndex: res.Index}, nil
}

// checkContext returns a context that bounds how long an answer waits for results that are
// still being computed.
func (n *Node) checkContext(ctx context.Context) (context.Context, context.CancelFunc) {
	budget := n.cfg.JudgeBudget
	return context.WithTimeout(ctx, min(budget, callctx.Share(ctx, 1, 2, budget)))
}

// modelInfo returns the description of a model for an answer. If check is set, the
// description also states whether the model is equivalent to its specification, provided
// that this is known before ctx ends.
func (n *Node) modelInfo(ctx context.Context, v fsm.SpecView, check bool) *spexv1.ModelInfo {
	info := api.ModelInfo(v.Model, n.catalog.machine.Cluster().Shards)
	if !check {
		return info
	}
	if c, err := api.Checker(n.judge.CacheAfter(n.catalog.machine.Restored()), n.catalog.machine, v); err == nil {
		done := n.judge.StartComputation(c, v.Key, func() { c.Equivalent() })
		select {
		case <-done:
			// The computation has stored its result in the checker.
			eq, _ := c.Equivalent()
			info.Equivalent = &eq
		case <-ctx.Done():
		}
	}
	return info
}

// checkedInfo calls modelInfo with check set, for an answer about one model. It waits no
// longer than checkContext allows.
func (n *Node) checkedInfo(ctx context.Context, v fsm.SpecView) *spexv1.ModelInfo {
	ctx, cancel := n.checkContext(ctx)
	defer cancel()
	return n.modelInfo(ctx, v, true)
}

func (n *Node) changeMode(ctx context.Context, key fsm.SpecKey, mode typesv1.ModelMode, timeout time.Duration) (*fsm.CatalogResult, error) {
	return n.setMode(ctx, &statev1.ChangeModelMode{Spec: key.Proto(), Mode: mode, TimeoutNanos: int64(timeout)})
}

func (n *Node) setMode(ctx context.Context, change *statev1.ChangeModelMode) (*fsm.CatalogResult, error) {
	return n.catalog.propose(ctx, &statev1.Command{Kind: &statev1.Command_ChangeModelMode{ChangeModelMode: change}})
}

// adopted waits while a model is being sealed, and then until every shard works with the
// sealed model. If since is the mode revision of a seal, adopted fails if the model has
// returned to learning after that revision. If since is 0, adopted also succeeds for a
// model that is learning.
func (n *Node) adopted(ctx context.Context, key fsm.SpecKey, since uint64) (m fsm.ModelStatus, err error) {
	err = n.catalog.await(ctx, func() (bool, error) {
		var ok bool
		if m, ok = n.catalog.machine.Model(key); !ok {
			return false, unavailable("the catalog has no model for version %d of %q", key.Version, key.Name)
		}
		switch m.Mode {
		case typesv1.ModelMode_MODEL_MODE_SEALED:
			return n.catalog.acknowledgedByAll(m), nil
		case typesv1.ModelMode_MODEL_MODE_SEALING:
			return false, nil
		}
		if since != 0 && m.ModeRevision > since {
			return false, fsm.Errorf(typesv1.Reason_REASON_SEAL_ABORTED, "the model of %q was not sealed: a shard did not hand over in time what it learned, or a client let the model learn again. Seal the model again once `spex cluster status` shows a leader for every shard", key.Name)
		}
		return true, nil
	})
	if ctx.Err() != nil && err != nil {
		e := unavailable("%d of %d shards had acknowledged the %s model of %q when the time was up: the other shards will follow, so repeat the call to wait for them", len(m.Acknowledged), n.ShardCount(), modeWord(m.Mode), key.Name)
		e.NotApplied = false
		return m, e
	}
	return m, err
}

// acknowledgedByAll reports whether every shard has adopted the mode of a model. A split may add a shard while a caller
// waits for that.
func (c *catalog) acknowledgedByAll(m fsm.ModelStatus) bool {
	return len(m.Acknowledged) >= int(c.machine.Cluster().Shards)
}

func modeWord(m typesv1.ModelMode) string {
	if m == typesv1.ModelMode_MODEL_MODE_SEALED {
		return "sealed"
	}
	return "sealing"
}

// LearnModel lets the newest version of a specification learn again. It waits a short time
// for the shards to follow. It succeeds even if a shard does not follow in that time: the
// catalog has decided the mode, and a step that such a shard judges in the meantime keeps
// its verdict.
func (n *Node) LearnModel(ctx context.Context, req *spexv1.LearnModelRequest) (*spexv1.LearnModelResponse, error) {
	v, err := n.catalog.newestSpec(ctx, req.GetNamespace(), req.GetSpec(), 0)
	if err != nil {
		return nil, err
	}
	res, err := n.changeMode(ctx, v.Key, typesv1.ModelMode_MODEL_MODE_LEARNING, 0)
	if err != nil {
		return nil, err
	}
	wait, cancel := n.checkContext(ctx)
	defer cancel()
	_ = n.catalog.await(wait, func() (bool, error) {
		v.Model, _ = n.catalog.machine.Model(v.Key)
		return v.Model.ModeRevision != res.Version || v.Model.ModeRevision == 1 || n.catalog.acknowledgedByAll(v.Model), nil
	})
	return &spexv1.LearnModelResponse{Model: n.checkedInfo(ctx, v), CatalogIndex: res.Index}, nil
}
