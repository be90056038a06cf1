package client

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// maxFollows is how many times in a row the client repeats a call without a pause because an answer
// named the leader. Without this limit, nodes that name each other would make the client spin.
const maxFollows = 3

// call describes one call of the API to the retry loop.
type call struct {
	name string
	// write is set when an attempt may change something. It then matters whether a failed
	// attempt was sent.
	write bool
	// once is set for a write that disturbs the cluster with every attempt. The client does not
	// repeat it when an attempt may have been applied, or when a retry would only wait for the
	// cluster to change.
	once bool
	// requestID is the request id of a write that has one.
	requestID string
	// unbounded is set for calls that may need a long time: only the caller's deadline bounds an
	// attempt.
	unbounded bool
}

// attempt sends a request once to one endpoint. sent reports whether the request may have left
// this process; in case of doubt it is true.
type attempt func(ctx context.Context, ep *endpoint) (sent bool, err error)

// rpc is a generated unary method.
type rpc[Req, Resp any] = func(context.Context, *Req, ...grpc.CallOption) (*Resp, error)

// unary performs a unary call with retries.
func unary[Req, Resp any](ctx context.Context, c *Client, cl call, req *Req, method func(*endpoint) rpc[Req, Resp]) (*Resp, error) {
	resp, err := fromMajority(ctx, c, cl, func(ctx context.Context, ep *endpoint) (resp *Resp, sent bool, err error) {
		sent, err = invoke(req, func(to grpc.CallOption) (err error) {
			resp, err = method(ep)(ctx, req, to)
			return err
		})
		return resp, sent, err
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// invoke makes a unary call once. sent reports whether the request may have left this process.
func invoke(req any, send func(grpc.CallOption) error) (sent bool, err error) {
	// gRPC sets the peer when it opens a stream for the call. Without a peer nothing was
	// sent, and nothing can have been applied.
	var to peer.Peer
	err = send(grpc.Peer(&to))
	if m, ok := req.(proto.Message); ok && status.Code(err) == codes.Internal {
		if _, bad := proto.Marshal(m); bad != nil { // gRPC opened a stream and sent nothing
			return false, status.Errorf(codes.InvalidArgument, "the request cannot be sent: %v", bad)
		}
	}
	return err == nil || to.Addr != nil, err
}

// do runs attempts until one succeeds, one fails for good, or ctx ends. All its errors are
// *Error, except the ErrClosed of a client that is already closed.
func (c *Client) do(ctx context.Context, cl call, try attempt) error {
	if err := c.startCall(); err != nil {
		return err
	}
	defer c.calls.Done()
	ctx, cancel := c.callContext(ctx, time.Time{})
	defer cancel()
	return c.attempts(ctx, &progress{call: cl}, try)
}

// progress is the state of the retry loop of one call.
type progress struct {
	call
	attempts int
	// doubt is set once an attempt may have been applied.
	doubt bool
	// last is the failure that says most about the cause. reached is its endpoint, if the request got there.
	last    *Error
	reached *endpoint
	// uncounted is set if the first attempt is a part of a request that Stats counts already.
	uncounted bool
	// next is the endpoint for the next attempt, nil if the pool chooses it.
	next *endpoint
	// follows counts the attempts in a row that went to a leader that an answer had named.
	follows int
}

// attempts is the retry loop of a call. startCall has registered the call.
func (c *Client) attempts(ctx context.Context, p *progress, try attempt) error {
	for {
		if ctx.Err() != nil {
			return c.failedCall(c.gaveUp(ctx, p))
		}
		ep := p.next
		if p.next = nil; ep == nil {
			var err error
			if ep, err = c.pool.pick(); err != nil {
				return c.failedCall(err)
			}
		}
		c.countAttempt(p)
		sent, err := c.tryWatched(ctx, p.call, ep, try)
		if again, err := c.afterAttempt(ctx, p, ep, sent, err); !again {
			return c.failedCall(err)
		}
	}
}

// failedCall counts a call that ends with err, unless err is nil, and returns err.
func (c *Client) failedCall(err error) error {
	if err != nil {
		c.stats.failures.Add(1)
	}
	return err
}

func (c *Client) countAttempt(p *progress) {
	if p.attempts++; p.attempts > 1 || !p.uncounted {
		c.stats.attempts.Add(1)
	}
	if p.attempts > 1 {
		c.stats.retries.Add(1)
	}
}

// afterAttempt records the result of an attempt at ep, and reports whether to try again. It waits
// until the next attempt may begin. If it returns false, the error is that of the call.
func (c *Client) afterAttempt(ctx context.Context, p *progress, ep *endpoint, sent bool, err error) (again bool, _ error) {
	if err == nil {
		c.async.outage.noteAttempt(nil, isAsync(ctx))
		return false, nil
	}
	e := p.failed(ep, sent, err)
	c.async.outage.noteAttempt(e, isAsync(ctx))
	if e.unanswered() {
		c.pool.leaveUnanswered(ep)
	} else if e.unserved() {
		c.pool.leave(ep) // also if this call ends here: the next one must not meet the same node
	}
	if ctx.Err() != nil {
		return false, c.gaveUp(ctx, p)
	}
	if !c.worthRetrying(ep, e) || p.once && (p.doubt || e.stay()) {
		return false, e
	}
	if e.Reason == typesv1.Reason_REASON_NO_LEADER && canWait(ctx) {
		return false, e // the asynchronous queue repeats the call later, and sends other calls first
	}
	if leader := c.leaderOf(ep, e); leader != nil && p.follows < maxFollows {
		p.follows++
		c.stats.follows.Add(1)
		p.next = leader
		return true, nil
	}
	p.follows = 0
	if !e.stay() {
		c.pool.leave(ep)
	}
	wait := c.backoff(p.attempts - 1)
	c.opts.Logger.Debug("a call failed; the client will try again", "call", p.name, "address", ep.address, "attempt", p.attempts, "wait", wait, "error", e)
	_ = signal.Sleep(ctx, wait)
	return true, nil
}

// failed records a failed attempt. sent reports whether the request may have left this process.
func (p *progress) failed(ep *endpoint, sent bool, err error) *Error {
	e := fromRPC(err)
	// The request is certain not to have been applied only if the server states so, or if it
	// was not sent.
	if p.write && sent && !e.NotApplied {
		p.doubt = true
	}
	e.NotApplied = !p.doubt
	e.RequestID = p.requestID
	e.Attempts = p.attempts
	// What a node has said explains more than that another node is down.
	if p.last == nil || p.last.Reason == 0 || e.Reason != 0 && (sent || p.reached == nil || p.reached == ep) {
		if p.last, p.reached = e, nil; sent {
			p.reached = ep
		}
	}
	return e
}

// tryWatched runs one attempt, until its time has passed or its node gives no sign of life.
func (c *Client) tryWatched(ctx context.Context, cl call, ep *endpoint, try attempt) (sent bool, err error) {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	if c.opts.AttemptTimeout > 0 && !cl.unbounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.opts.AttemptTimeout)
		defer cancel()
	}
	stop := c.pool.watch(ctx, ep, func() { end(errHung) })
	sent, err = try(ctx, ep)
	hung := status.Code(err) == codes.Canceled && context.Cause(ctx) == errHung
	end(nil)
	stop()
	if hung {
		err = status.Errorf(codes.DeadlineExceeded, "the node at %s gives no sign of life", ep.address)
	}
	return sent, err
}

// worthRetrying reports whether another attempt may succeed.
func (c *Client) worthRetrying(ep *endpoint, e *Error) bool {
	// One address may lead to another cluster while the others are right.
	if e.Temporary() || e.Is(ErrWrongCluster) && e.Attempts <= len(c.pool.configured) && c.pool.replaceable(ep) {
		return true
	}
	// A learned address that does not serve this API is meant for other callers: a configured
	// address may serve it.
	return e.Code == codes.Unimplemented && c.pool.isLearned(ep)
}

// leaderOf returns the endpoint of the leader that a failure names, or nil if there is none or
// it is ep.
func (c *Client) leaderOf(ep *endpoint, e *Error) *endpoint {
	if e.LeaderAddress == "" || e.LeaderAddress == ep.address {
		return nil
	}
	return c.pool.follow(e.LeaderAddress)
}

// gaveUp returns the error of a call whose context ended.
func (c *Client) gaveUp(ctx context.Context, p *progress) error {
	cause := ctx.Err()
	if c.ctx.Err() != nil {
		cause = ErrClosed
	} else if context.Cause(ctx) == context.DeadlineExceeded {
		cause = context.DeadlineExceeded
	}
	e := GivenUp(cause, !p.doubt)
	e.RequestID, e.Attempts = p.requestID, p.attempts
	e.Message = fmt.Sprintf("%s: gave up after %d attempts: %v", p.name, p.attempts, cause)
	if p.last != nil {
		e.Reason, e.Shard = p.last.Reason, p.last.Shard
		e.LeaderID, e.LeaderAddress = p.last.LeaderID, p.last.LeaderAddress
		e.Message += ": " + p.last.Message
		e.causes = append(e.causes, p.last.causes...)
	}
	return e
}

// backoff returns the n-th wait (n from 0): full jitter under an exponential bound.
func (c *Client) backoff(n int) time.Duration {
	bound := c.opts.BackoffBase
	for i := 0; i < n && bound < c.opts.BackoffMax; i++ {
		bound *= 2
	}
	bound = min(bound, c.opts.BackoffMax)
	return time.Duration(c.opts.random() * float64(bound))
}

// pauseForVerdict waits before the n-th request for a pending verdict.
func (c *Client) pauseForVerdict(ctx context.Context, n int) {
	if _ = signal.Sleep(ctx, c.backoff(n)); ctx.Err() == nil {
		c.stats.polls.Add(1)
	}
}
