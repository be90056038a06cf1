package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/sys/signal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// unavailableAttempts is from which attempt of a call UNAVAILABLE counts like NO_LEADER. It is then not one node that stops,
// but for example a cluster that waits for a restore.
const unavailableAttempts = 8

// outage decides whether there is an outage. During an outage, a call must not wait for room in the
// buffer. There is an outage when no address gives a sign of life. There is also an outage when, since
// the last answer, at least as many attempts found no leader as there are calls under way, and while the queue is stuck.
type outage struct {
	// answers counts the answers of servers, underWay the asynchronous calls that wait for one.
	answers  atomic.Uint64
	underWay atomic.Int64
	probing  atomic.Bool // set while probeForOutage runs
	// lastFailure is when calls were last held up, and nil if never.
	lastFailure atomic.Pointer[time.Time]

	mu sync.Mutex // guards the fields below
	// on is set during an outage, and begun is then closed.
	on    bool
	begun chan struct{}
	// silent is set when no address gave a sign of life.
	silent bool
	// stuck is set while every call that the queue tries has to wait.
	stuck bool
	// leaderless is how many attempts found no leader since the last answer.
	leaderless int64
}

// noteAttempt records the outcome of an attempt; e is nil when it succeeded.
func (o *outage) noteAttempt(e *Error, async bool) {
	if e != nil {
		if e.Temporary() {
			o.noteFailure()
		}
		switch e.Reason {
		case typesv1.Reason_REASON_NO_LEADER, typesv1.Reason_REASON_UNAVAILABLE:
			if async && (e.Is(ErrNoLeader) || e.Attempts >= unavailableAttempts) {
				o.change(func() { o.leaderless++ })
			}
			return
		case typesv1.Reason_REASON_UNSPECIFIED, typesv1.Reason_REASON_NOT_LEADER,
			typesv1.Reason_REASON_WRONG_TARGET, typesv1.Reason_REASON_GROUP_HALTED:
			return // neither an answer nor a sign of an outage
		}
	}
	o.answers.Add(1)
	o.change(func() { o.silent, o.leaderless = false, 0 })
}

func (o *outage) noteFailure() { o.lastFailure.Store(new(time.Now())) }

// change calls the function what, which changes silent, stuck or leaderless. Then it decides whether there
// is an outage.
func (o *outage) change(what func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	what()
	on := o.silent || o.stuck || o.leaderless > 0 && o.leaderless >= o.underWay.Load()
	if on == o.on {
		return
	}
	if o.on = on; on {
		close(o.begun)
	} else {
		o.begun = make(chan struct{})
	}
}

// wait returns a channel that is closed when an outage begins, or already closed during one.
func (o *outage) wait() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.begun
}

func (o *outage) now() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.on
}

// startOutageProbe starts probeForOutage, unless it runs already. The queue calls it as soon as
// an eighth of the buffer is full.
func (q *asyncQueue) startOutageProbe() {
	if !q.outage.probing.CompareAndSwap(false, true) {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		q.outage.probing.Store(false)
		return
	}
	q.running.Go(q.probeForOutage)
}

// probeForOutage asks the servers for a sign of life whenever calls get no answers, as long as at
// least an eighth of the buffer is full.
func (q *asyncQueue) probeForOutage() {
	o := &q.outage
	defer o.probing.Store(false)
	for q.ctx.Err() == nil && len(q.room) >= cap(q.room)/8 {
		answers := o.answers.Load()
		// Silent servers get a second chance: if the client took a slow machine for an outage,
		// calls would be lost. Refused connections cost no time here, since they fail at once.
		there := q.backend.anyServerAlive(q.ctx)
		if !there {
			there = q.backend.anyServerAlive(q.ctx)
		}
		o.change(func() { o.silent = !there && o.answers.Load() == answers })
		for answers = o.answers.Load(); ; answers = o.answers.Load() {
			if _ = signal.Sleep(q.ctx, lifeAfter); o.answers.Load() == answers || q.ctx.Err() != nil || len(q.room) < cap(q.room)/8 {
				break
			}
		}
	}
	o.change(func() { o.silent = false })
}

// anyServerAlive asks all addresses for a sign of life, and returns true as soon as one of them
// gives one.
func (c *Client) anyServerAlive(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, lifeWithin)
	var asked sync.WaitGroup
	defer asked.Wait()
	defer cancel()
	answers := make(chan bool, len(c.pool.configured))
	for _, ep := range c.pool.configured {
		asked.Go(func() {
			_, err := healthpb.NewHealthClient(ep.conn).Check(ctx, &healthpb.HealthCheckRequest{})
			switch status.Code(err) {
			case codes.DeadlineExceeded, codes.Canceled, codes.Unavailable:
				answers <- false
			default:
				answers <- true
			}
		})
	}
	for range c.pool.configured {
		if <-answers {
			return true
		}
	}
	return false
}
