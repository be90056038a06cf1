package bench

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"

	"github.com/spexio/spex/spec"
)

// step is a step to send.
type step struct {
	id string
	spec.Transition
	// seq is 1 for the step that begins an order in the state To, and counts its later steps. A step of a loop has 0.
	seq int
}

func (s step) begins() bool { return s.seq == 1 }

// traffic chooses the steps of a run. Its methods are safe for concurrent use.
type traffic interface {
	// next returns a step to send. The caller passes it to answered later.
	next() step
	answered(s step, acknowledged bool)
	// instances returns the ids of all instances so far.
	instances() []string
}

// loop is a fixed set of instances. They take turns, so that concurrent steps mostly go to different ones.
type loop struct {
	ids  []string
	sent atomic.Int64
}

func newLoop(instances int) *loop {
	l, run := &loop{ids: make([]string, instances)}, uuid.NewString()[:8]
	for i := range l.ids {
		l.ids[i] = fmt.Sprintf("spex-bench-%s-%d", run, i)
	}
	return l
}

func (l *loop) next() step {
	return step{id: l.ids[int(l.sent.Add(1)-1)%len(l.ids)], Transition: tick}
}

func (l *loop) answered(step, bool) {}
func (l *loop) instances() []string { return l.ids }

// orders keeps a number of orders under way. The next step is that of a random order with no step in flight, so there must be no
// more steps in flight than orders. A new order replaces one that has ended, or whose step has failed.
type orders struct {
	mu sync.Mutex
	// waiting has the next step of each order with none in flight. The zero step stands for a new order.
	waiting []step
	ids     []string
}

func newOrders(underWay int) *orders { return &orders{waiting: make([]step, underWay)} }

func (o *orders) next() step {
	o.mu.Lock()
	defer o.mu.Unlock()
	i, last := rand.IntN(len(o.waiting)), len(o.waiting)-1
	s := o.waiting[i]
	o.waiting[i], o.waiting = o.waiting[last], o.waiting[:last]
	return o.orNew(s)
}

// orNew begins an order in the place of the zero step. The caller holds the lock.
func (o *orders) orNew(s step) step {
	if s.seq == 0 {
		s = step{id: uuid.NewString(), Transition: spec.Transition{To: orderSteps[0].From}, seq: 1}
		o.ids = append(o.ids, s.id)
	}
	return s
}

// after returns the next step of the same order, or the zero step.
func (s step) after() step {
	if s.seq > len(orderSteps) {
		return step{}
	}
	return step{id: s.id, Transition: orderSteps[s.seq-1], seq: s.seq + 1}
}

func (o *orders) answered(s step, acknowledged bool) {
	if s = s.after(); !acknowledged {
		s = step{}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting = append(o.waiting, s)
}

func (o *orders) instances() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ids
}

// age gives new orders the ages that they have in a shop that has run for long: equally many have taken 0, 1, ... 7 steps. It
// returns the steps for that in rounds, each with at most one step of an order.
func (o *orders) age() [][]step {
	o.mu.Lock()
	defer o.mu.Unlock()
	rounds := make([][]step, len(orderSteps))
	for i := range o.waiting {
		for round := range i % (len(orderSteps) + 1) {
			s := o.orNew(o.waiting[i])
			rounds[round], o.waiting[i] = append(rounds[round], s), s.after()
		}
	}
	return rounds
}
