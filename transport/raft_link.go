package transport

import (
	"context"
	"errors"
	"io"
	"runtime"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/spexio/spex/internal/wire/codec"
	"github.com/spexio/spex/internal/wire/frames"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// maxLinkRequest bounds a request on a link. A larger one gets a call of its own: gRPC sends
	// concurrent calls in turns, so that a large request does not delay the other groups.
	maxLinkRequest = 64 << 10
	// maxLinkQueue bounds what waits on a link for the same reason, and so the size of a message.
	maxLinkQueue = 4 * maxLinkRequest
	// crowdedLink is how many calls of a link are under way when its sender begins to yield before each message. Go would run
	// the sender right after the first caller, and each of the others would need a message of its own.
	crowdedLink = 8
)

// errNotOnLink is the result of a call that needs a call of its own. The peer has not received it.
var errNotOnLink = errors.New("the call cannot use the link")

// peerLink is the stream on which this node sends the Raft calls of all groups to one peer. Calls
// that arrive while a message is being sent leave together in the next message. A link ends with its
// first error; the next call opens another one.
type peerLink struct {
	net     *PeerNet
	conn    *peerConn
	cluster string // the cluster id that the first message names
	ctx     context.Context
	cancel  context.CancelFunc
	wake    chan struct{} // has room for one signal that calls wait

	mu    sync.Mutex // guards the fields below
	err   error      // why the link has ended
	open  bool       // the stream was open, so the peer may have received calls
	queue []byte     // the next message: encodings of LinkRequest, which make one when joined
	last  uint64     // the id of the last call
	calls map[uint64]*linkCall
	free  []*linkCall // for reuse
	beats beats
}

// linkCall is a call that waits for its answer.
type linkCall struct {
	// answer has room for the only answer. A goroutine that sends the answer removes the call from
	// peerLink.calls under the same lock.
	answer chan linkAnswer
	timer  *time.Timer
}

type linkAnswer struct {
	*peerv1.LinkAnswer
	err error
}

// linkPurpose selects one of the links to a peer. Forwarded requests have their own, so that they do
// not delay Raft's calls.
type linkPurpose int

const (
	raftCalls linkPurpose = iota
	forwardedCalls
)

// link returns the link to a peer, and opens one if there is none.
func (n *PeerNet) link(to string, purpose linkPurpose) (*peerLink, error) {
	c, err := n.peer(to)
	if err != nil {
		return nil, err
	}
	cluster := n.cfg.ClusterID()
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.links[purpose]; old != nil && old.ctx.Err() == nil {
		if old.cluster == cluster {
			return old, nil
		}
		old.cancel()
	}
	l := &peerLink{
		net: n, conn: c, cluster: cluster, wake: make(chan struct{}, 1),
		calls: map[uint64]*linkCall{}, beats: beats{last: map[uint32]sentBeat{}},
	}
	l.beats.timer = time.AfterFunc(time.Hour, l.signal)
	l.ctx, l.cancel = context.WithCancel(n.ctx)
	if l.queue, err = codec.Append(frames.Buffer(), &peerv1.LinkRequest{Target: n.Target(0, to)}); err != nil {
		l.end(err)
		return nil, err
	}
	if !n.spawn(l.run) {
		l.cancel()
		return nil, refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "node %s is stopping", n.cfg.NodeID)
	}
	c.links[purpose] = l
	return l, nil
}

// run opens the stream and sends the calls, until the link ends.
func (l *peerLink) run() {
	stream, err := l.conn.conn.NewStream(l.ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
		peerv1.RaftService_Link_FullMethodName, grpc.ForceCodecV2(frames.Codec))
	if err != nil {
		l.end(err)
		return
	}
	l.mu.Lock()
	l.open = true
	l.mu.Unlock()
	if !l.net.spawn(func() { l.receive(stream) }) {
		l.end(context.Canceled)
		return
	}
	for {
		select {
		case <-l.wake:
		case <-l.ctx.Done():
			return
		}
		l.mu.Lock()
		if len(l.calls) > crowdedLink {
			l.mu.Unlock()
			runtime.Gosched()
			l.mu.Lock()
		}
		out := l.beats.take(l.queue)
		if len(out) == 0 { // The last message had the calls of two signals.
			l.mu.Unlock()
			continue
		}
		l.queue = frames.Buffer()
		l.mu.Unlock()
		if err := stream.SendMsg(&frames.Raw{Data: out}); err != nil {
			if !errors.Is(err, io.EOF) { // receive gets the reason of an EOF.
				l.end(err)
			}
			return
		}
	}
}

// receive hands the answers to the callers, until the stream ends.
func (l *peerLink) receive(stream grpc.ClientStream) {
	for {
		var m peerv1.LinkResponse
		err := stream.RecvMsg(&m)
		if err == nil {
			l.deliver(m.Answers)
			continue
		}
		l.end(err)
		return
	}
}

func (l *peerLink) deliver(answers []*peerv1.LinkAnswer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range answers {
		if c := l.calls[a.Id]; c != nil { // Otherwise the caller has not waited.
			delete(l.calls, a.Id)
			c.answer <- linkAnswer{LinkAnswer: a}
		}
	}
}

// end makes all calls fail, those under way and later ones. The first reason counts.
func (l *peerLink) end(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return
	}
	l.err = err
	for _, c := range l.calls {
		c.answer <- linkAnswer{err: err}
	}
	clear(l.calls)
	l.beats.timer.Stop()
	l.cancel()
}

// call sends a request and returns the answer. It returns at the latest after the
// timeout, or when done is closed; an answer that arrives later is dropped. The time for which a
// heartbeat waits for others does not count.
func (l *peerLink) call(done <-chan struct{}, req *peerv1.LinkCall, timeout time.Duration) (*peerv1.LinkAnswer, error) {
	id, c, err := l.enqueue(req, timeout)
	if err != nil {
		return nil, err
	}
	var answer linkAnswer
	select {
	case answer = <-c.answer:
	case <-c.timer.C:
		answer = l.abandon(id, c, context.DeadlineExceeded)
	case <-done:
		answer = l.abandon(id, c, context.Canceled)
	}
	c.timer.Stop()
	l.mu.Lock()
	l.free = append(l.free, c)
	l.mu.Unlock()
	if d := answer.GetError(); d != nil {
		return nil, refusal.FromDetail(d)
	}
	return answer.LinkAnswer, answer.err
}

// enqueue adds a call to the next message, unless there is no room.
func (l *peerLink) enqueue(req *peerv1.LinkCall, timeout time.Duration) (uint64, *linkCall, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return 0, nil, l.err
	}
	if len(l.queue) > maxLinkQueue-maxLinkRequest {
		return 0, nil, errNotOnLink
	}
	queue, delay := &l.queue, time.Duration(0)
	if beat := req.GetHeartbeat(); beat != nil {
		queue, delay = &l.beats.queue, l.beats.add(req.Group, beat.Term, l.net.timing.Beat)
	}
	l.last++
	req.Id, req.TimeoutMillis = l.last, uint32(max(timeout.Milliseconds(), 1))
	b, err := codec.Append(*queue, &peerv1.LinkRequest{Calls: []*peerv1.LinkCall{req}})
	if err != nil {
		return 0, nil, errNotOnLink // a call of its own says what is wrong
	}
	*queue = b
	var c *linkCall
	if n := len(l.free); n > 0 {
		c, l.free = l.free[n-1], l.free[:n-1]
		c.timer.Reset(delay + timeout)
	} else {
		c = &linkCall{answer: make(chan linkAnswer, 1), timer: time.NewTimer(delay + timeout)}
	}
	l.calls[l.last] = c
	if delay == 0 {
		l.signal()
	}
	return l.last, c, nil
}

// signal makes run send the next message.
func (l *peerLink) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// abandon ends the wait for an answer, unless the answer has just arrived.
func (l *peerLink) abandon(id uint64, c *linkCall, err error) linkAnswer {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.calls[id] != c {
		return <-c.answer
	}
	delete(l.calls, id)
	return linkAnswer{err: err}
}
