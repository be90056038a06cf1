package order

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A message is a request that tells of an event.
type message struct {
	story   *story
	event   *event
	request *spexv1.TransitionRequest
	arrives time.Time
}

// isInit reports whether the message stands for a call of Init, with the id and the time of its request.
func (m *message) isInit() bool { return m.event.number == 0 && !m.request.GetBegins() }

func (m *message) String() string {
	r := m.request
	text := fmt.Sprintf("%s #%d %s %s>%s", m.story.id, m.event.number, clock(r.GetEventTime().AsTime()), r.GetAction(), r.GetToState())
	if p := r.GetPosition(); p != nil {
		text += fmt.Sprintf(" at %s/%d from %q", p.GetSource(), p.GetMajor(), r.GetFromState())
	}
	if len(r.GetAfter()) > 0 {
		text += fmt.Sprint(" after ", r.GetAfter())
	}
	if r.GetAdopt() {
		text += " adopt"
	}
	return text
}

// A reporter is a program or a mapping, with its way to Spex.
type reporter struct {
	// slow is how far its clock is behind.
	slow time.Duration
	// jitter bounds the usual delay. A reporter with a queue keeps the order of its own messages.
	jitter time.Duration
	queue  bool
	// Its messages wait from away until back.
	away, back time.Time
	last       time.Time
}

func (s *story) drawReporter(d dice) *reporter {
	r := &reporter{jitter: pick(d, 10*time.Millisecond, 10*time.Millisecond, time.Second, 6*time.Second), queue: d.oneIn(2)}
	outage := d.upTo(25 * time.Second)
	if !s.hasTrueTimes() { // the steps are further apart
		r.jitter, outage = 3*r.jitter, 2*outage
	}
	if s.overtaken != nil {
		return &reporter{jitter: 10 * time.Millisecond}
	}
	if d.oneIn(2) {
		r.away = pick(d, s.log...).happened
		r.back = r.away.Add(outage)
	}
	return r
}

// lullEvery is after how many steps the reporters of a long story have caught up. Spex judges again from a moment at which no step was
// on its way, and at most 128 steps back.
const lullEvery = 40

// send adds a message, which the reporter sends at a time.
func (s *story) send(d dice, r *reporter, e *event, sent time.Time, request *spexv1.TransitionRequest) {
	arrives := sent.Add(d.upTo(r.jitter))
	if !sent.Before(r.away) && arrives.Before(r.back) {
		arrives = r.back
	}
	if next := e.number + 1; e == s.overtaken && next < len(s.log) {
		arrives = s.log[next].happened.Add(15 * time.Millisecond)
	}
	if lull := (e.number/lullEvery + 1) * lullEvery; lull < len(s.log) && s.log[lull].happened.Before(arrives) {
		arrives = s.log[lull].happened
	}
	if r.queue && arrives.Before(r.last) {
		arrives = r.last
	}
	r.last = arrives
	s.messages = append(s.messages, &message{story: s, event: e, request: request, arrives: arrives})
}

// request returns what a program says about an event.
func (s *story) request(e *event) *spexv1.TransitionRequest {
	r := &spexv1.TransitionRequest{Namespace: namespace, Id: s.id, Action: e.action, ToState: e.to, Data: e.data, RequestId: s.requestID(e.number)}
	if !e.stamp.IsZero() {
		r.EventTime = timestamppb.New(e.stamp)
	}
	return r
}

func (s *story) requestID(number int) string { return fmt.Sprintf("%s/%d", s.id, number) }

// tell makes the messages of the story.
func (s *story) tell(d dice) {
	var programs []*reporter
	for range d.between(1, 4) {
		programs = append(programs, s.drawReporter(d))
	}
	switch s.evidence {
	case byTimes:
		s.tellTimes(d, programs)
	case byCauses, byVersions:
		s.tellWithWrongClocks(d, programs)
	case byCommits:
		s.tellCommits(d, programs)
	}
	s.awaitBeginning()
	s.repeatSome(d)
}

func (s *story) tellTimes(d dice, programs []*reporter) {
	if d.oneIn(3) {
		for _, r := range programs[1:] {
			r.slow = d.upTo(s.tolerance * 9 / 10)
		}
	}
	for _, e := range s.log {
		r := pick(d, programs...)
		e.stamp = e.happened.Add(-r.slow)
		s.send(d, r, e, e.happened, s.request(e))
	}
	slices.SortFunc(s.log[1:], func(a, b *event) int { return a.stamp.Compare(b.stamp) })
}

// wrongClockPause is the time between the steps of reporters with wrong clocks. It has room for four clocks whose times are never within
// the tolerance of each other.
const wrongClockPause = 8 * time.Second

func (s *story) tellWithWrongClocks(d dice, programs []*reporter) {
	for i, r := range programs {
		r.slow = time.Duration(i)*wrongClockPause/4 + time.Duration(d.IntN(4))*wrongClockPause
	}
	timeless := s.evidence == byVersions && d.oneIn(3)
	var latest time.Time
	for _, e := range s.log {
		r := pick(d, programs...)
		e.stamp = e.happened.Add(-r.slow)
		if timeless {
			e.stamp = time.Time{}
		}
		request := s.request(e)
		switch {
		case e.number == 0:
		case s.evidence == byVersions:
			request.Position = rowVersion(e)
		case e.stamp.Before(latest) || d.oneIn(8):
			request.After = []string{s.requestID(e.number - 1)}
		}
		if e.stamp.After(latest) {
			latest = e.stamp
		}
		s.send(d, r, e, e.happened, request)
	}
}

// tellCommits lets one mapping tell of each change of status, and another of most steps that keep the state. Programs tell of the
// other steps, and of some of the same, shortly after the commit.
func (s *story) tellCommits(d dice, programs []*reporter) {
	statuses, children := s.drawReporter(d), s.drawReporter(d)
	statuses.queue, children.queue = true, true
	oldRows, initialises, twice := d.oneIn(2), d.oneIn(2), pick(d, 1, 2, 4)
	state := ""
	for i, e := range s.log {
		shares := i > 0 && (e.pause == 0 || i+1 < len(s.log) && s.log[i+1].pause == 0)
		byProgram := d.oneIn(twice)
		switch {
		case i == 0:
			record := s.record(e, "statuses")
			record.ToState, record.Begins = e.state, true
			s.send(d, statuses, e, e.happened, record)
			byProgram, state = initialises, e.state
		case e.keepsState():
			e.to = ""
			if !shares && d.oneIn(3) {
				byProgram = true
				break
			}
			record := s.record(e, "children")
			record.Action = e.action
			s.send(d, children, e, e.happened, record)
		default:
			record := s.record(e, "statuses")
			record.ToState = e.state
			if oldRows {
				record.FromState = state
			}
			s.send(d, statuses, e, e.happened, record)
			e.to, state = e.state, e.state
			if !byProgram {
				e.action = ""
			}
		}
		if !byProgram {
			continue
		}
		request, sent := s.request(e), e.happened.Add(d.upTo(300*time.Millisecond))
		request.EventTime = timestamppb.New(sent)
		if !initialises && !e.keepsState() {
			request.Spec, request.Adopt = s.name, true
		}
		s.send(d, pick(d, programs...), e, sent, request)
	}
}

// record returns what a mapping says about every change. Each story has sources of its own, whose names no erasure has to remove.
func (s *story) record(e *event, mapping string) *spexv1.TransitionRequest {
	return &spexv1.TransitionRequest{
		Namespace: namespace, Id: s.id, Spec: s.name, Adopt: e.number > 0, Data: e.data, EventTime: timestamppb.New(e.happened),
		RequestId: s.requestID(e.number) + "/" + mapping,
		Position:  &typesv1.Position{Source: strings.ToUpper(s.id) + "/" + mapping, Major: uint64(e.number + 1), Global: true},
		Reading:   &typesv1.Reading{First: true, Last: true, Mapping: uint32(len(mapping)), SourceTime: true, Database: 7},
	}
}

// awaitBeginning does what a client does with a step whose instance does not exist: it waits, until the beginning or an adoption.
func (s *story) awaitBeginning() {
	creates := func(m *message) bool {
		return m.event.number == 0 || m.request.GetAdopt() && m.request.GetToState() != ""
	}
	exists := s.messages[0].arrives
	for _, m := range s.messages {
		if creates(m) && m.arrives.Before(exists) {
			exists = m.arrives
		}
	}
	for _, m := range s.messages {
		if !creates(m) && !m.arrives.After(exists) {
			m.arrives = exists.Add(time.Nanosecond)
		}
	}
}

// repeatSome sends some messages again. A source that is read again may give them another request id.
func (s *story) repeatSome(d dice) {
	for _, m := range s.messages {
		if !d.oneIn(6) {
			continue
		}
		again := *m
		again.arrives = m.arrives.Add(d.upTo(10 * time.Second))
		if m.request.GetPosition() != nil && d.oneIn(2) {
			again.request = proto.CloneOf(m.request)
			again.request.RequestId += "/again"
		}
		s.messages = append(s.messages, &again)
	}
}

func rowVersion(e *event) *typesv1.Position {
	return &typesv1.Position{Source: "row", Major: uint64(e.number)}
}
