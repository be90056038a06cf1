package client

import (
	"context"

	"google.golang.org/protobuf/proto"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// SetWatermark says how far a source of steps has read. Deadlines and timeouts of its specifications pass only behind that time, until a
// request without specifications ends the source. It is idempotent, and needs the role writer. The client sets the namespace.
func (c *Client) SetWatermark(ctx context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = c.opts.Namespace
	return unary(ctx, c, call{name: "SetWatermark"}, req, func(ep *endpoint) rpc[spexv1.SetWatermarkRequest, spexv1.SetWatermarkResponse] {
		return spexv1.NewSourceServiceClient(ep.conn).SetWatermark
	})
}

// MarkLostCommits is for the relay of an outbox: it marks a page of the instances whose steps a database has lost. It is idempotent, and
// needs the role writer. The client sets the namespace.
func (c *Client) MarkLostCommits(ctx context.Context, req *spexv1.MarkLostCommitsRequest) (*spexv1.MarkLostCommitsResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace = c.opts.Namespace
	return unary(ctx, c, call{name: "MarkLostCommits"}, req, func(ep *endpoint) rpc[spexv1.MarkLostCommitsRequest, spexv1.MarkLostCommitsResponse] {
		return spexv1.NewOutboxServiceClient(ep.conn).MarkLostCommits
	})
}
