package order

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// An event is something that an instance did.
type event struct {
	// number identifies the event within its story. The beginning is 0.
	number int
	// action is empty if only a database tells of the event, and to is empty if the reporter names no state.
	action, to string
	// state is the one that the instance really has afterwards.
	state string
	data  map[string]string
	// pause is the time since the event before. It is 0 within a transaction.
	pause time.Duration
	// happened is the true time. stamp is the event time, and zero if there is none.
	happened, stamp time.Time
}

func (e *event) keepsState() bool { return e.action == "put" || e.action == "take" }

// A story is what an instance did, and how Spex hears of it.
type story struct {
	*design
	id string
	// log has the beginning and the steps, in the order that the evidence shows.
	log      []*event
	messages []*message
	// transactions is set if some steps are one moment.
	transactions bool
	// overtaken, if set, is the only late step. It happened too early, and arrives where it would fit.
	overtaken *event
}

// longStory is the number of steps beyond which Spex no longer has to judge an instance again from its beginning.
const longStory = 64

// drawStory makes a story of about so many steps. Every other one gets faults.
func drawStory(d dice, g *design, id string, start time.Time, steps int) *story {
	s := &story{design: g, id: id}
	faulty := d.oneIn(2)
	s.transactions = g.evidence == byCommits && !faulty
	s.walk(d, start.Add(d.upTo(2*time.Second)), steps)
	if faulty {
		for range d.between(1, 2) {
			s.plantFault(d)
		}
	}
	if g.evidence == byCommits {
		s.dropUnchanged()
	}
	s.schedule()
	s.tell(d)
	return s
}

// walk makes a correct log: it adds some steps, and takes back those from the first fault on. A walk that finds no way stays short.
func (s *story) walk(d dice, start time.Time, steps int) {
	s.log = []*event{{state: "s0", happened: start}}
	pace := pick(d, 300*time.Millisecond, 2*time.Second, 4*time.Second)
	for round := 0; len(s.log) <= steps && round < 2*steps; round++ {
		for goal := min(steps, len(s.log)+6); len(s.log) <= goal; {
			s.log = append(s.log, s.drawEvent(d, steps-len(s.log), pace))
		}
		s.schedule()
		if at := s.checker.check(s.log, s.log[len(s.log)-1].stamp).firstFault(); at >= 0 {
			s.log = s.log[:max(at, 1)]
		}
	}
}

// drawEvent returns an allowed step. The last three of a story meet all deadlines and close the instance.
func (s *story) drawEvent(d dice, left int, pace time.Duration) *event {
	before := s.log[len(s.log)-1]
	m, key := pick(d, s.movesFrom(before.state)...), pick(d, "a", "b")
	switch left {
	case 2:
		m, key = move{action: "put", to: before.state}, "a"
	case 1:
		m, key = move{action: "put", to: before.state}, "b"
	case 0:
		m = move{action: "close", to: "closed"}
	}
	e := &event{action: m.action, state: m.to, data: map[string]string{"n": strconv.Itoa(d.between(1, 9)), "k": key}}
	if d.oneIn(2) {
		e.to = m.to
	}
	switch s.evidence {
	case byTimes:
		e.pause = 20*time.Millisecond + d.upTo(pace)
		if len(s.log)%lullEvery == 0 { // no slow clock reaches back across a lull
			e.pause += s.tolerance
		}
	case byCauses, byVersions:
		e.pause = wrongClockPause
	case byCommits:
		e.pause = pick(d, 2*time.Second, 2*time.Second, 4*time.Second)
		canJoin := before.pause > 0 && before.keepsState() != e.keepsState()
		if s.transactions && canJoin && d.oneIn(2) {
			e.pause = 0
		}
	}
	return e
}

// plantFault changes the log as a bug would. Most such changes make it deviate.
func (s *story) plantFault(d dice) {
	if len(s.log) < 3 {
		return
	}
	i := d.between(1, len(s.log)-2)
	e := s.log[i]
	switch d.IntN(8) {
	case 0, 1, 2: // all steps are there, and another order would fit
		s.log[i], s.log[i+1] = s.log[i+1], e
		if d.oneIn(2) {
			s.overtaken = s.log[i]
		}
	case 3:
		s.log = slices.Delete(s.log, i, i+1)
	case 4:
		twice := *e
		twice.data = maps.Clone(e.data)
		s.log = slices.Insert(s.log, i, &twice)
	case 5:
		e.state = pick(d, s.states...)
		e.to = e.state
	case 6:
		if s.hasTrueTimes() {
			e.pause += 6 * time.Second
		}
		s.log = s.log[:d.between(i+1, len(s.log))]
	case 7:
		delete(e.data, "n")
	}
}

// dropUnchanged removes the changes of status that change nothing. A database does not tell of them.
func (s *story) dropUnchanged() {
	kept, state := s.log[:1], "s0"
	for _, e := range s.log[1:] {
		if !e.keepsState() && e.state == state {
			continue
		}
		if !e.keepsState() {
			state = e.state
		}
		kept = append(kept, e)
	}
	s.log = kept
}

// schedule numbers the events, and gives them their true times. The microsecond keeps two events from being exactly a limit apart.
func (s *story) schedule() {
	s.log[0].stamp = s.log[0].happened
	for i, e := range s.log[1:] {
		e.number, e.happened = i+1, s.log[i].happened
		if e.pause > 0 {
			e.happened = e.happened.Add(e.pause + time.Microsecond)
		}
		e.stamp = e.happened
		e.data["event"] = strconv.Itoa(e.number)
	}
}

func (e *event) String() string {
	return fmt.Sprintf("#%d %s %s>%s n=%s k=%s", e.number, clock(e.stamp), e.action, e.to, e.data["n"], e.data["k"])
}

func clock(t time.Time) string { return t.UTC().Format("04:05.000") }
