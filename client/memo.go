package client

import (
	"context"

	"google.golang.org/protobuf/proto"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// SetMemo keeps a few bytes for the next run of a source. It is idempotent, and needs the role writer. The client sets the namespace.
func (c *Client) SetMemo(ctx context.Context, req *spexv1.SetMemoRequest) (*spexv1.SetMemoResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = c.opts.Namespace
	return unary(ctx, c, call{name: "SetMemo"}, req, func(ep *endpoint) rpc[spexv1.SetMemoRequest, spexv1.SetMemoResponse] {
		return spexv1.NewSourceServiceClient(ep.conn).SetMemo
	})
}

// ListMemos returns the memos of a source. It needs what SetMemo needs.
func (c *Client) ListMemos(ctx context.Context, source string) ([]*spexv1.Memo, error) {
	req := &spexv1.ListMemosRequest{Namespace: c.opts.Namespace, Source: source}
	resp, err := unary(ctx, c, call{name: "ListMemos"}, req, func(ep *endpoint) rpc[spexv1.ListMemosRequest, spexv1.ListMemosResponse] {
		return spexv1.NewSourceServiceClient(ep.conn).ListMemos
	})
	return resp.GetMemos(), err
}
