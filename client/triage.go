package client

import (
	"context"

	"google.golang.org/protobuf/proto"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MarkDeviations sets the state of deviations: of all that the request names, or of none. It is idempotent, and needs the role owner.
// The client sets the namespace.
func (c *Client) MarkDeviations(ctx context.Context, req *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = c.opts.Namespace
	return unary(ctx, c, call{name: "MarkDeviations"}, req, func(ep *endpoint) rpc[spexv1.MarkDeviationsRequest, spexv1.MarkDeviationsResponse] {
		return spexv1.NewTriageServiceClient(ep.conn).MarkDeviations
	})
}

// Namespaces lists the namespaces that have a specification which the caller may read.
func (c *Client) Namespaces(ctx context.Context) (*spexv1.ListNamespacesResponse, error) {
	return unary(ctx, c, call{name: "ListNamespaces"}, &spexv1.ListNamespacesRequest{}, func(ep *endpoint) rpc[spexv1.ListNamespacesRequest, spexv1.ListNamespacesResponse] {
		return spexv1.NewNamespaceServiceClient(ep.conn).ListNamespaces
	})
}

func (m *inProcess) FindDeviations(ctx context.Context, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = m.opts.Namespace
	return callEngine(ctx, m, m.engine.ListDeviations, req)
}

func (m *inProcess) MarkDeviations(ctx context.Context, req *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = m.opts.Namespace
	return callEngine(ctx, m, m.engine.MarkDeviations, req)
}
