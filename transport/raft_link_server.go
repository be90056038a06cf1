package transport

import (
	"cmp"
	"context"
	"errors"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/sys/workers"
	"github.com/spexio/spex/internal/wire/codec"
	"github.com/spexio/spex/internal/wire/frames"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Link answers the Raft calls that a peer sends on its link; see peerLink. The stream ends when the
// peer ends it, when the target no longer fits, or when the network is closed.
func (s *raftServer) Link(stream grpc.BidiStreamingServer[peerv1.LinkRequest, peerv1.LinkResponse]) error {
	l := &linkServer{raftServer: s, stream: stream, ctx: stream.Context(), ended: make(chan error, 1)}
	l.queue = frames.Buffer()
	// Only the end of the stream unblocks a read, so the reads have their own goroutine.
	if !s.net.spawn(l.run) {
		return s.stopping()
	}
	select {
	case err := <-l.ended:
		return err
	case <-s.net.ctx.Done():
		return s.stopping()
	}
}

// linkServer is the receiving side of one link.
type linkServer struct {
	*raftServer
	stream grpc.ServerStream
	ctx    context.Context // ends with the stream
	ended  chan error      // has room for the first reason
	calls  workers.Pool    // the calls that wait for Raft
	open   atomic.Int32    // their number

	mu      sync.Mutex // guards the fields below
	queue   []byte     // the answers that wait
	sending bool       // a goroutine is sending answers, and will send the queue too
}

func (l *linkServer) run() {
	err := l.net.guarded("Link", l.receive)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	l.end(err)
	l.calls.Close() // They end at the latest with the stream, which ends now.
}

// end ends the stream. The first reason counts.
func (l *linkServer) end(err error) {
	select {
	case l.ended <- err:
	default:
	}
}

// serve answers a call that waits for Raft. After a panic it ends the link, since answers may be lost.
func (l *linkServer) serve(call *peerv1.LinkCall) {
	defer panics.Recover(func(p *panics.Panic) { l.end(l.net.panicked("Link", p)) })
	l.answer(call)
	l.open.Add(-1)
	l.flush()
}

func (l *linkServer) receive() error {
	var target *peerv1.Target
	for {
		var m peerv1.LinkRequest
		if err := l.stream.RecvMsg(&m); err != nil {
			return err
		}
		if target = cmp.Or(target, m.Target); target == nil {
			return linkRefusal("the first message of a link has no target")
		}
		// The cluster of this node and the address of the peer may have changed since the last message.
		if err := l.net.checkTarget(target, false); err != nil {
			return err
		}
		for _, call := range m.Calls {
			if !l.answerQuickly(call) {
				l.open.Add(1)
				l.calls.Go(func() { l.serve(call) })
			}
		}
		l.flush()
	}
}

func linkRefusal(format string, args ...any) error {
	return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, format, args...)
}

// answerQuickly answers a heartbeat if that certainly takes no time: Raft's main loop may be busy, and
// the first heartbeat of a term makes Raft write the term to disk. It returns false if the call needs
// a goroutine of its own, in which it does not delay the next calls.
func (l *linkServer) answerQuickly(call *peerv1.LinkCall) (done bool) {
	if call.GetHeartbeat() == nil {
		return false
	}
	t, err := l.net.groupTransport(call.Group)
	if err != nil {
		return false
	}
	req := raftAppendFromProto(call.GetHeartbeat())
	if !isHeartbeat(req) {
		return false
	}
	// After a panic, the heartbeat is delivered again, in its own goroutine.
	defer panics.Recover(func(p *panics.Panic) { p.Log(l.net.log, "method", "Link") })
	resp := t.quickHeartbeat(req)
	if resp != nil {
		l.reply(&peerv1.LinkAnswer{Id: call.Id, Response: &peerv1.LinkAnswer_AppendEntries{AppendEntries: raftAppendRespToProto(resp)}})
	}
	return resp != nil
}

// answer hands a call to Raft and waits for the answer.
func (l *linkServer) answer(call *peerv1.LinkCall) {
	ctx, cancel := context.WithTimeout(l.ctx, time.Duration(call.TimeoutMillis)*time.Millisecond)
	defer cancel()
	a := &peerv1.LinkAnswer{Id: call.Id}
	if err := l.handle(ctx, call, a); err != nil {
		a.Response = &peerv1.LinkAnswer_Error{Error: detailFor(err)}
	}
	l.reply(a)
}

// handle has the method of the same name fill in the answer.
func (l *linkServer) handle(ctx context.Context, call *peerv1.LinkCall, a *peerv1.LinkAnswer) (err error) {
	defer panics.Recover(func(p *panics.Panic) { err = l.net.panicked("Link", p) })
	target := &peerv1.Target{Group: call.Group}
	switch req := call.Request.(type) {
	case *peerv1.LinkCall_AppendEntries:
		resp := &peerv1.LinkAnswer_AppendEntries{}
		req.AppendEntries.Target, a.Response = target, resp
		resp.AppendEntries, err = l.AppendEntries(ctx, req.AppendEntries)
	case *peerv1.LinkCall_Heartbeat:
		resp := &peerv1.LinkAnswer_AppendEntries{}
		req.Heartbeat.Target, a.Response = target, resp
		resp.AppendEntries, err = l.Heartbeat(ctx, req.Heartbeat)
	case *peerv1.LinkCall_RequestVote:
		resp := &peerv1.LinkAnswer_RequestVote{}
		req.RequestVote.Target, a.Response = target, resp
		resp.RequestVote, err = l.RequestVote(ctx, req.RequestVote)
	case *peerv1.LinkCall_RequestPreVote:
		resp := &peerv1.LinkAnswer_RequestPreVote{}
		req.RequestPreVote.Target, a.Response = target, resp
		resp.RequestPreVote, err = l.RequestPreVote(ctx, req.RequestPreVote)
	case *peerv1.LinkCall_Forward:
		resp := &peerv1.LinkAnswer_Forward{}
		a.Response = resp
		resp.Forward, err = l.forwarded(ctx, target, req.Forward)
	default:
		err = linkRefusal("node %s does not know this request", l.net.cfg.NodeID)
	}
	return err
}

// reply adds an answer to the next message. The caller must call flush afterwards.
func (l *linkServer) reply(a *peerv1.LinkAnswer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := &peerv1.LinkResponse{Answers: []*peerv1.LinkAnswer{a}}
	b, err := codec.Append(l.queue, m)
	if err != nil {
		a.Response = &peerv1.LinkAnswer_Error{Error: detailFor(err)}
		b, _ = codec.Append(l.queue, m) // never fails: detailFor makes valid text
	}
	l.queue = b
}

// flush sends the answers that wait. It leaves them to another goroutine that is sending already:
// then they leave together.
func (l *linkServer) flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sending {
		return
	}
	l.sending = true
	if len(l.queue) > 0 && l.open.Load() > crowdedLink {
		l.mu.Unlock()
		runtime.Gosched()
		l.mu.Lock()
	}
	for len(l.queue) > 0 {
		out := l.queue
		l.queue = frames.Buffer()
		if err := l.sendLocked(out); err != nil {
			return // The stream has ended. No goroutine sends again.
		}
	}
	l.sending = false
}

// sendLocked sends a message, and gives up the lock meanwhile. It takes the lock again also after a panic: the caller's
// deferred Unlock would otherwise end the process.
func (l *linkServer) sendLocked(data []byte) error {
	l.mu.Unlock()
	defer l.mu.Lock()
	return l.stream.SendMsg(&frames.Raw{Data: data})
}
