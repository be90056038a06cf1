package client

import (
	"context"

	"google.golang.org/protobuf/proto"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Diagnose says what the instances of a deviation have in common. The client sets the namespace.
func (c *Client) Diagnose(ctx context.Context, req *spexv1.DiagnoseRequest) (*spexv1.DiagnoseResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = c.opts.Namespace
	return unary(ctx, c, call{name: "Diagnose"}, req, func(ep *endpoint) rpc[spexv1.DiagnoseRequest, spexv1.DiagnoseResponse] {
		return spexv1.NewDiagnosisServiceClient(ep.conn).Diagnose
	})
}

// ListAffected returns a page of the instances of a deviation. The client sets the namespace.
func (c *Client) ListAffected(ctx context.Context, req *spexv1.ListAffectedRequest) (*spexv1.ListAffectedResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = c.opts.Namespace
	return unary(ctx, c, call{name: "ListAffected"}, req, func(ep *endpoint) rpc[spexv1.ListAffectedRequest, spexv1.ListAffectedResponse] {
		return spexv1.NewDiagnosisServiceClient(ep.conn).ListAffected
	})
}

func (m *inProcess) Diagnose(ctx context.Context, req *spexv1.DiagnoseRequest) (*spexv1.DiagnoseResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = m.opts.Namespace
	return callEngine(ctx, m, m.engine.Diagnose, req)
}

func (m *inProcess) ListAffected(ctx context.Context, req *spexv1.ListAffectedRequest) (*spexv1.ListAffectedResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = m.opts.Namespace
	return callEngine(ctx, m, m.engine.ListAffected, req)
}
