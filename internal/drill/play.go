package drill

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/signal"
)

// maxUnknown is the number of unknown outcomes after which a group goes on to the next
// instance. The search must try each request of unknown outcome at every later place in
// the order.
const maxUnknown = 4

// target is the instance that a group works on.
type target struct {
	id string
	// calls counts all calls on the instance, unknown only those of unknown outcome. live is
	// set if the instance exists, and seq is the sequence number of its last step, both
	// according to the latest answers that the group received.
	calls, unknown atomic.Int64
	live           atomic.Bool
	seq            atomic.Uint64
}

// group is a number of clients that share instances.
type group struct {
	w      *Workload
	number int

	mu   sync.Mutex // guards the fields below
	n    int
	last *target
}

// current returns the instance to work on.
func (g *group) current() *target {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.last == nil || g.last.calls.Load() >= int64(g.w.cfg.InstanceOps) || g.last.unknown.Load() >= maxUnknown {
		g.last = &target{id: fmt.Sprintf("%s-%d-%d", g.w.cfg.Prefix, g.number, g.n)}
		g.n++
		g.w.addInstance(g.last.id)
	}
	return g.last
}

// player is one client of a group.
type player struct {
	w            *Workload
	c            *client.Client
	group        *group
	number, lane int
	pinnedTo     string
	rng          *rand.Rand
	// variant counts the steps of the player. It determines the action of the next step, so
	// that consecutive steps have different actions.
	variant int
	// target is the instance of the last call. sent has the player's latest writes on target.
	target *target
	sent   []Operation
	// index is the highest log index in the answers about target.
	index uint64
}

// maxSent is how many of its latest writes a player remembers, to repeat them.
const maxSent = 6

// play makes calls until ctx ends or the workload has made all of its calls.
func (p *player) play(ctx context.Context) {
	most := int64(p.w.cfg.Operations)
	for ctx.Err() == nil && (most == 0 || p.w.calls.Add(1) <= most) {
		in := p.group.current()
		in.calls.Add(1)
		if p.target != in {
			p.target, p.sent, p.index = in, nil, 0
		}
		p.makeCall(ctx, in)
		_ = signal.Sleep(ctx, time.Duration(p.rng.Int64N(int64(p.w.cfg.Think)+1)))
	}
}

// makeCall chooses and makes one call.
func (p *player) makeCall(ctx context.Context, in *target) {
	if n := len(p.sent); n > 0 && p.sent[n-1].Outcome == Unknown && p.rng.IntN(10) < 6 {
		p.resend(ctx, in, p.sent[n-1], false)
		return
	}
	if p.pinnedTo != "" && p.rng.IntN(10) < 6 {
		p.read(ctx, in, []Kind{Get, Get, Read, Stale, Stale}[p.rng.IntN(5)])
		return
	}
	if !in.live.Load() && p.rng.IntN(10) < 6 {
		p.write(ctx, in, Operation{Kind: Init})
		return
	}
	switch dice := p.rng.IntN(100); {
	case dice < 40:
		p.step(ctx, in, Operation{})
	case dice < 60:
		p.step(ctx, in, Operation{ExpectedSeq: in.seq.Load() + 1})
	case dice < 63:
		p.write(ctx, in, Operation{Kind: Step, Action: wrongAction, State: stateName(p.rng.IntN(states))})
	case dice < 66:
		p.write(ctx, in, Operation{Kind: Step, Action: silentAction, State: stateName(p.rng.IntN(states))})
	case dice < 72:
		p.read(ctx, in, Get)
	case dice < 76:
		p.read(ctx, in, Stale)
	case dice < 84:
		p.read(ctx, in, Read)
	case dice < 86:
		p.read(ctx, in, List)
	case dice < 88:
		p.write(ctx, in, Operation{Kind: Delete})
	case dice < 90:
		p.write(ctx, in, Operation{Kind: Init})
	case dice < 98 && len(p.sent) > 0:
		p.resend(ctx, in, p.sent[p.rng.IntN(len(p.sent))], false)
	default:
		p.forge(ctx, in)
	}
}

// forge sends another request with the request id of an acknowledged write.
func (p *player) forge(ctx context.Context, in *target) {
	for _, o := range p.sent {
		if o.Outcome == OK && o.Kind != Delete { // a Delete has no body
			p.resend(ctx, in, o, true)
			return
		}
	}
	p.step(ctx, in, Operation{})
}

// step sends the next step of this player.
func (p *player) step(ctx context.Context, in *target, o Operation) {
	o.Kind, o.Action, o.State = Step, actionName(p.lane, p.variant), stateName(p.variant)
	p.variant++
	p.write(ctx, in, o)
}

// resend sends a write again. With forged, it sends another request with the same request
// id instead, which the cluster must refuse.
func (p *player) resend(ctx context.Context, in *target, o Operation, forged bool) {
	o = Operation{Kind: o.Kind, RequestID: o.RequestID, Mark: o.Mark, Action: o.Action, State: o.State, ExpectedSeq: o.ExpectedSeq}
	if forged {
		o.Forged, o.Mark, o.ExpectedSeq = true, p.w.mark.Add(1), 0
		if o.Kind == Init || o.State == stateName(0) {
			o.State = stateName(1)
		} else {
			o.State = stateName(0)
		}
	}
	p.write(ctx, in, o)
}

// write sends a write and records it.
func (p *player) write(ctx context.Context, in *target, o Operation) {
	if o.RequestID == "" {
		o.RequestID = uuid.Must(uuid.NewV7()).String()
		if o.Kind != Delete {
			o.Mark = p.w.mark.Add(1)
		}
	}
	o.Client, o.Instance = p.number, in.id
	o = p.w.sendWrite(ctx, p.c, o)
	switch {
	case o.Outcome == Unknown:
		in.unknown.Add(1)
	case o.Outcome == OK && !o.Forged:
		p.index = max(p.index, o.Answer.Index)
		in.live.Store(o.Kind != Delete)
		in.seq.Store(o.Answer.Seq)
	case o.Reason == mismatch:
		in.seq.Store(o.Answer.CurrentSeq)
	case o.Reason == absent:
		in.live.Store(false)
	case o.Reason == inUse:
		in.live.Store(true)
	}
	p.record(o)
	if o.Forged {
		return
	}
	if p.sent = append(p.sent, o); len(p.sent) > maxSent {
		p.sent = p.sent[1:]
	}
}

// read sends a read and records it.
func (p *player) read(ctx context.Context, in *target, kind Kind) {
	o := Operation{Client: p.number, Instance: in.id, Kind: kind}
	if kind == Stale {
		o.MinIndex = p.index
	}
	o = p.w.sendRead(ctx, p.c, o)
	p.index = max(p.index, o.Answer.Index)
	if o.Outcome == OK && kind != Stale {
		in.live.Store(o.Answer.Exists)
		in.seq.Store(o.Answer.Seq)
	}
	p.record(o)
}

// record adds a call to the history.
func (p *player) record(o Operation) {
	o.PinnedTo = p.pinnedTo
	p.w.add(o)
}
