package bench

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/internal/spec"
)

// step is a step to send.
type step struct {
	id string
	spec.Transition
	// seq is 1 for the step that begins an order in the state To, and counts its later steps. A step of a loop has 0.
	seq int
	// at is the event time, or zero for none.
	at time.Time
	// early is set for a step that is sent before the previous step of its order, and late for that previous step.
	early, late bool
}

// lateGap is the time between a late step and the step that overtakes it.
const lateGap = time.Microsecond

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
	// clock, unless it is nil, gives each step an event time. If lateEvery is above 0, one step in that many is late.
	clock     func() time.Time
	lateEvery int

	mu sync.Mutex // guards the fields below
	// sinceLate counts the steps towards the next late one.
	sinceLate int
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
	return o.delayLocked(o.stamp(o.orNew(s)))
}

// stamp gives a step the present as its event time, unless it has happened earlier.
func (o *orders) stamp(s step) step {
	if o.clock != nil && !s.late {
		s.at = o.clock()
	}
	return s
}

// delayLocked returns the step to send now: s, or the next step of its order if it is time for a late step. The beginning and
// the last step of an order are never late.
func (o *orders) delayLocked(s step) step {
	o.sinceLate++
	due := o.lateEvery > 0 && o.sinceLate >= o.lateEvery
	canWait := !s.late && !s.begins() && s.seq <= len(orderSteps)
	if !due || !canWait {
		return s
	}
	o.sinceLate -= o.lateEvery
	next := s.after()
	next.at, next.early = s.at.Add(lateGap), true
	return next
}

// orNew begins an order in the place of the zero step. The caller holds the lock.
func (o *orders) orNew(s step) step {
	if s.seq == 0 {
		s = step{id: uuid.NewString(), Transition: spec.Transition{To: orderSteps[0].From}, seq: 1}
		o.ids = append(o.ids, s.id)
	}
	return s
}

// after returns the step of the same order that is sent next, or the zero step.
func (s step) after() step {
	next := step{id: s.id, seq: s.seq + 1}
	switch {
	case s.early:
		next.seq, next.at, next.late = s.seq-1, s.at.Add(-lateGap), true
	case s.late:
		next.seq = s.seq + 2
	}
	if next.seq > len(orderSteps)+1 {
		return step{}
	}
	next.Transition = orderSteps[next.seq-2]
	return next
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
			s := o.stamp(o.orNew(o.waiting[i]))
			rounds[round], o.waiting[i] = append(rounds[round], s), s.after()
		}
	}
	return rounds
}
