package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A node that is cut off from the majority still answers lists, counts and the status, with what little it sees.

// majorityWithin is how long a node may take to show that it reaches the majority. If the node is only slow, the client asks
// another one in vain, and loses no response.
const majorityWithin = time.Second

// fetch is an attempt that has a response.
type fetch[Resp any] func(ctx context.Context, ep *endpoint) (resp *Resp, sent bool, err error)

// fromMajority performs a call with retries. If the response is the view of a minority, it asks each other address once, and
// stays with the first node that sees more. If none does in time, it returns the first response, which says what it lacks.
func fromMajority[Resp any](ctx context.Context, c *Client, cl call, try fetch[Resp]) (*Resp, error) {
	if err := c.startCall(); err != nil {
		return nil, err
	}
	defer c.calls.Done()
	ctx, cancel := c.callContext(ctx, time.Time{})
	defer cancel()
	var latest *Resp
	var asked *endpoint
	ask := func(ctx context.Context, ep *endpoint) (sent bool, err error) {
		asked = ep
		latest, sent, err = try(ctx, ep)
		return sent, err
	}
	p := &progress{call: cl}
	if err := c.attempts(ctx, p, ask); err != nil {
		return nil, err
	}
	first := latest
	if !c.isMinorityView(ctx, cl, asked, first) {
		return first, nil
	}
	c.pool.leave(asked)
	for _, ep := range c.pool.after(asked) {
		if ctx.Err() != nil {
			break
		}
		c.countAttempt(p)
		_, err := c.tryWatched(ctx, cl, ep, ask)
		if err == nil && !c.isMinorityView(ctx, cl, ep, latest) {
			return latest, nil
		}
		c.pool.leave(ep)
	}
	return first, nil
}

// isMinorityView reports whether another node may have a better response than ep.
func (c *Client) isMinorityView(ctx context.Context, cl call, ep *endpoint, resp any) bool {
	if cl.write && hasExamined(resp) {
		return false // no other response would count what this request has changed
	}
	switch resp := resp.(type) {
	case *spexv1.GetStatusResponse:
		return !mostRespond(resp.GetNodes())
	case interface{ GetFailures() []*spexv1.ShardFailure }:
		return len(resp.GetFailures()) > 0 && c.shouldLeave(ctx, ep)
	}
	return false
}

// hasExamined reports whether a write to many instances may have reached some.
func hasExamined(resp any) bool {
	page, counts := resp.(interface{ GetExamined() uint64 })
	return !counts || page.GetExamined() > 0
}

// mostRespond reports whether more than half of the members respond.
func mostRespond(nodes []*spexv1.NodeStatus) bool {
	view := protocol.MajorityView{}
	for _, n := range nodes {
		view.Add(cmp.Or(n.GetName(), n.GetId()), n.GetReachable(), n.GetState() == spexv1.NodeState_NODE_STATE_REMOVED)
	}
	return len(nodes) > 0 && !view.Lacks()
}

// shouldLeave tells a node that lacks shards because it is cut off from a node that lacks a dead shard, for which every other
// node would wait just as long. Only the second can read the catalog.
func (c *Client) shouldLeave(ctx context.Context, ep *endpoint) bool {
	if !c.pool.replaceable(ep) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, majorityWithin)
	defer cancel()
	req := &spexv1.ListSpecificationsRequest{Namespace: c.opts.Namespace, PageSize: 1, WithoutDeviations: true}
	_, err := spexv1.NewSpecificationServiceClient(ep.conn).ListSpecifications(ctx, req)
	return err != nil && fromRPC(err).Temporary()
}

// after returns the other configured endpoints, beginning with the one that follows ep.
func (p *pool) after(ep *endpoint) []*endpoint {
	at := slices.Index(p.configured, ep)
	if at < 0 {
		return p.configured
	}
	return slices.Concat(p.configured[at+1:], p.configured[:at])
}
