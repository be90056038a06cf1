package cluster

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// InitInstance begins an instance.
func (n *Node) InitInstance(ctx context.Context, req *spexv1.InitInstanceRequest) (*spexv1.StepResponse, error) {
	return n.beginInstance(ctx, req, func(version uint64, refused string) *peerv1.ForwardRequest {
		init := proto.CloneOf(req) // an abandoned attempt may still be reading req
		init.SpecVersion = version
		return &peerv1.ForwardRequest{Refused: refused, Request: &peerv1.ForwardRequest_Init{Init: init}}
	})
}

// MockInstance puts an instance straight into a state.
func (n *Node) MockInstance(ctx context.Context, req *spexv1.MockInstanceRequest) (*spexv1.StepResponse, error) {
	return n.beginInstance(ctx, req, func(version uint64, refused string) *peerv1.ForwardRequest {
		mock := proto.CloneOf(req)
		mock.SpecVersion = version
		return &peerv1.ForwardRequest{Refused: refused, Request: &peerv1.ForwardRequest_Mock{Mock: mock}}
	})
}

// keyed is a request about one identifier.
type keyed interface {
	GetNamespace() string
	GetId() string
}

func keyOf(req keyed) machine.Key { return machine.Key{Namespace: req.GetNamespace(), ID: req.GetId()} }

// beginning is a request that begins an instance, such as InitInstance.
type beginning interface {
	keyed
	GetSpec() string
	GetSpecVersion() uint64
	GetMinCatalogIndex() uint64
}

// beginInstance finds the version of the specification, and sends the request to the shard
// of the instance. It does so even if the catalog refuses new instances: only the shard
// knows whether it has applied the request before.
//
// This node's replica of the catalog may be behind. So if the replica refuses new
// instances, beginInstance first reads the catalog linearizably. If the catalog still
// refuses, the request to the shard includes the reason. If the shard reports that it has retired the
// version that this node takes for the newest, beginInstance also reads the catalog
// linearizably, and sends the request once more.
func (n *Node) beginInstance(ctx context.Context, req beginning, forward func(version uint64, refused string) *peerv1.ForwardRequest) (*spexv1.StepResponse, error) {
	if _, err := n.router.ShardOf(req.GetNamespace(), req.GetId()); err != nil {
		return nil, err
	}
	if req.GetMinCatalogIndex() > n.catalog.machine.Applied() {
		// The index may be one of the cluster that this one was restored from, and so never come.
		if err := n.catalog.refresh(ctx); err != nil {
			return nil, err
		}
	}
	n.catalog.lease.AwaitFirst(ctx)
	for current := false; ; current = true {
		version, refused := n.catalog.machine.VersionForNew(req.GetNamespace(), req.GetSpec(), req.GetSpecVersion())
		if current || refused == "" {
			resp, err := n.router.OnInstance(ctx, keyOf(req), false, forward(version, refused))
			behind := req.GetSpecVersion() == 0 && refusal.ReasonOf(err) == typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND
			if current || !behind {
				return resp.GetInit(), err
			}
		}
		if err := n.catalog.refresh(ctx); err != nil {
			return nil, err
		}
	}
}

// DeleteInstance deletes an instance.
func (n *Node) DeleteInstance(ctx context.Context, req *spexv1.DeleteInstanceRequest) (*spexv1.DeleteInstanceResponse, error) {
	resp, err := n.router.OnInstance(ctx, keyOf(req), false, &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_Delete{Delete: req}})
	return resp.GetDelete(), err
}

func stale(c spexv1.Consistency) bool { return c == spexv1.Consistency_CONSISTENCY_STALE }

// GetInstance reads an instance without its history.
func (n *Node) GetInstance(ctx context.Context, req *spexv1.GetInstanceRequest) (*spexv1.GetInstanceResponse, error) {
	resp, err := n.router.OnInstance(ctx, keyOf(req), stale(req.GetConsistency()), &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_Get{Get: req}})
	return resp.GetGet(), err
}

// GetHistory reads a page of an instance's history.
func (n *Node) GetHistory(ctx context.Context, req *spexv1.GetHistoryRequest) (*spexv1.GetHistoryResponse, error) {
	resp, err := n.router.OnInstance(ctx, keyOf(req), stale(req.GetConsistency()), &peerv1.ForwardRequest{Request: &peerv1.ForwardRequest_History{History: req}})
	api.LinkTraces(n.catalog.machine.Settings(), resp.GetHistory().GetSteps()...)
	return resp.GetHistory(), err
}

// answerContext returns a context that ends some time before ctx, so that an incomplete
// answer still reaches the caller.
func answerContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return callctx.WithShare(ctx, 3, 4)
}
