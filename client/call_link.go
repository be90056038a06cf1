package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/frames"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// callLink is one stream of the method Calls, to one node. Concurrent calls share its messages.
type callLink struct {
	c   *Client
	ep  *endpoint
	out *frames.Outbox
	// opened is set once the stream is open, and ended once it takes no more calls. atHome is set once waiting steps
	// may use it; see home.
	opened, ended, atHome atomic.Bool
	// defers is set once the server has said that it defers steps.
	defers atomic.Bool
	// crowded is set if several calls waited when the last message arrived.
	crowded atomic.Bool
	ctx     context.Context // ends with the stream
	end     context.CancelCauseFunc

	mu sync.Mutex // guards the fields below
	// waiting has the calls without an answer, by tag; it is nil once the link has ended.
	waiting map[uint64]linkCall
	tag     uint64 // the last one that was given out
	// messages counts those that arrived.
	messages uint64
	// refused is set if the server does not accept links, and has seen no call.
	refused bool
	// ticks counts those of watch.
	ticks int
}

// linkCall is a flight that waits for its answer until a tick of the link; 0 means for as long as its caller does.
type linkCall struct {
	*flight
	until int
}

// openLink opens a link in the background.
func (c *Client) openLink(ep *endpoint) *callLink {
	l := &callLink{c: c, ep: ep, out: frames.NewOutbox(c.opts.MaxMessageBytes), waiting: map[uint64]linkCall{}}
	l.ctx, l.end = context.WithCancelCause(c.ctx)
	c.links.running.Go(l.run)
	return l
}

// run opens the stream, and works until it has ended.
func (l *callLink) run() {
	var work sync.WaitGroup
	defer work.Wait()
	defer l.end(nil)
	if t := l.c.opts.AttemptTimeout; t > 0 {
		defer time.AfterFunc(t, func() {
			if !l.opened.Load() {
				l.end(errHung)
			}
		}).Stop()
	}
	token, _ := l.c.pool.tokens.current() // without one, the stream fails
	stream, err := spexv1.NewInstanceServiceClient(l.ep.conn).Calls(l.ctx, grpc.ForceCodecV2(frames.Codec))
	if err == nil {
		l.opened.Store(true)
		work.Go(func() { l.send(stream) })
		work.Go(func() { l.watch(token) })
		header, _ := stream.Header() // receive returns the error
		l.defers.Store(len(header.Get(protocol.DeferralHeader)) > 0)
		err = l.receive(stream)
	}
	l.fail(err)
}

// send sends the calls until the stream ends.
func (l *callLink) send(stream grpc.ClientStream) {
	for {
		select {
		case <-l.out.Ready:
		case <-l.ctx.Done():
			return
		}
		if l.crowded.Load() {
			// The first caller that a message has woken wakes this goroutine, which would run before all other callers.
			runtime.Gosched()
		}
		for m := l.out.Take(); m != nil; m = l.out.Take() {
			if stream.SendMsg(m) != nil {
				return // receive returns the reason
			}
		}
	}
}

// receive passes on the answers until the stream ends, and returns why it ended.
func (l *callLink) receive(stream grpc.ClientStream) error {
	for {
		var m frames.Raw
		if err := stream.RecvMsg(&m); err != nil {
			return err
		}
		l.mu.Lock()
		l.messages++
		l.crowded.Store(len(l.waiting) > 1)
		l.mu.Unlock()
		err := frames.Split(m.Data, func(f frames.Frame) error {
			if f.Tag != 0 {
				if call := l.take(f.Tag); call != nil {
					call.answered(f, nil)
				}
				return nil
			}
			routes := &spexv1.Routes{}
			if err := proto.Unmarshal(f.Message, routes); err != nil {
				return err
			}
			l.c.links.learnRoutes(routes)
			return nil
		})
		if err != nil {
			return err
		}
	}
}

// take removes a call from those that wait. It returns nil if the call does not wait.
func (l *callLink) take(tag uint64) *flight {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.waiting[tag].flight
	delete(l.waiting, tag)
	return f
}

// fail ends the link: every call that waits gets the reason.
func (l *callLink) fail(err error) {
	switch {
	case context.Cause(l.ctx) == errHung:
		err = l.silent("gives no sign of life")
	case errors.Is(err, io.EOF):
		err = status.Errorf(codes.Unavailable, "the node at %s has ended the stream", l.ep.address)
	}
	refusals := []codes.Code{codes.Unimplemented, codes.Unauthenticated, codes.PermissionDenied}
	l.mu.Lock()
	l.refused = l.messages == 0 && slices.Contains(refusals, status.Code(err))
	if !l.refused && status.Code(err) == codes.Unauthenticated {
		// Another token may have replaced the one that the stream began with. Its calls are repeated as ordinary calls,
		// which show the newest token, and say so if that is not admitted either.
		e := fromRPC(err)
		err = (&Error{Reason: typesv1.Reason_REASON_UNAVAILABLE, NotApplied: e.NotApplied,
			Message: fmt.Sprintf("the node at %s has ended the stream: %s", l.ep.address, e.Message)}).status()
	}
	l.ended.Store(true)
	waiting := l.waiting
	l.waiting = nil
	l.mu.Unlock()
	for _, w := range waiting {
		w.answered(frames.Frame{}, err)
	}
}

func (l *callLink) silent(how string) error {
	return status.Errorf(codes.DeadlineExceeded, "the node at %s %s", l.ep.address, how)
}

// bound reports whether the link works, and its server has sent something, as it does at once. Until then gRPC may
// move the stream to another connection.
func (l *callLink) bound() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.messages > 0 && !l.ended.Load()
}

func (l *callLink) wasRefused() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.refused
}

// watch ends the link when its node hangs, and fails the calls that have waited for too long. A stream keeps the
// rights of the token that it began with, so watch also retires the link when that is replaced.
func (l *callLink) watch(token string) {
	tick := time.NewTicker(lifeAfter)
	defer tick.Stop()
	var heard uint64
	for {
		select {
		case <-tick.C:
		case <-l.ctx.Done():
			return
		}
		if now, _ := l.c.pool.tokens.current(); now != token {
			l.ended.Store(true)
		}
		late, silent := l.tick(&heard)
		for _, f := range late {
			f.answered(frames.Frame{}, l.silent("does not answer"))
		}
		if silent && l.c.pool.replaceable(l.ep) && !l.c.pool.alive(l.ctx, l.ep) {
			l.end(errHung)
		}
	}
}

// tick removes the calls that have waited for longer than their limit, and ends a retired link without calls. It
// reports whether calls wait, and no message has arrived since the last tick.
func (l *callLink) tick(heard *uint64) (late []*flight, silent bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) == 0 && l.ended.Load() {
		l.end(nil)
	}
	silent = len(l.waiting) > 0 && l.messages == *heard
	*heard = l.messages
	l.ticks++
	for tag, w := range l.waiting {
		if w.until != 0 && l.ticks >= w.until {
			delete(l.waiting, tag)
			late = append(late, w.flight)
		}
	}
	return late, silent
}

// start takes the request of a flight, unless the link has ended. The link then calls f.answered once, on another
// goroutine, unless the caller takes the flight back. A flight without an answer fails after the limit, if that is positive.
func (l *callLink) start(f *flight, limit time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended.Load() {
		return false
	}
	l.tag++
	permit := l.permitOf(f, limit)
	head := frames.Frame{Tag: l.tag, Field: f.method.request, Deferrable: permit != nil}
	// Package proto also checks that all text is UTF-8.
	err := l.out.AddFrame(head, func(b []byte) ([]byte, error) { return proto.MarshalOptions{}.MarshalAppend(b, f.req) })
	if err != nil {
		go f.answered(frames.Frame{}, unsendable(err))
		return true
	}
	if permit != nil {
		f.stopFlush = context.AfterFunc(permit, func() { l.flush(head.Tag) })
	}
	w := linkCall{flight: f}
	if limit > 0 {
		w.until = l.ticks + 2 + int((limit-1)/lifeAfter)
	}
	f.tag, l.waiting[l.tag] = l.tag, w
	return true
}

// unsendable returns the error of a request that cannot be encoded.
func unsendable(err error) error {
	e := &Error{Reason: typesv1.Reason_REASON_INVALID_ARGUMENT, Code: codes.InvalidArgument, NotApplied: true, Message: "the request cannot be sent: " + err.Error()}
	if errors.Is(err, frames.ErrTooLarge) {
		e.Reason, e.Code = typesv1.Reason_REASON_LIMIT_EXCEEDED, codes.ResourceExhausted
	}
	return e
}
