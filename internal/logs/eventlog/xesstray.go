package eventlog

import "fmt"

// xesStrays are the events that stand in the log outside of its traces, as in streams of events. Such an event
// names its case itself.
type xesStrays struct {
	cases map[string]*strayCase
	order []*strayCase
	n     int // events
	// nameless are events without a case, and late those whose trace was returned before.
	nameless, late tallied
}

// strayCase has the events of one case outside traces.
type strayCase struct {
	id     string
	line   int // of the first one
	events []xesEvent
	begins []Begin
}

// strayKey returns the key of the attribute that names the case of an event outside traces.
func (s *xesSource) strayKey() string { return s.values.wanted[s.caseAt] }

// stray reads an event outside traces.
func (s *xesSource) stray() error {
	line, err := s.readEvent()
	if err != nil {
		return err
	}
	name := s.caseOfEvent(s.namedCase)
	if name == "" {
		s.log.counts.pass(NoCase, 1, line)
		if s.strays.nameless.add(line); s.strays.nameless.n > maxCaseEvents {
			return s.log.fail(line, nil, fmt.Sprintf("more than %d events are outside of traces and do not name their case", maxCaseEvents), "")
		}
		return nil
	}
	if s.strays.n++; s.strays.n > maxCaseEvents {
		return s.log.fail(line, nil, fmt.Sprintf("more than %d events are outside of traces", maxCaseEvents), "write the log with a <trace> for each case")
	}
	c := s.strays.cases[name]
	if c == nil {
		if s.strays.cases == nil {
			s.strays.cases = make(map[string]*strayCase)
		}
		c = &strayCase{id: name, line: line}
		s.strays.cases[c.id] = c
		s.strays.order = append(s.strays.order, c)
	}
	if err := s.log.spend(eventBytes+caseBytes+len(name), line); err != nil {
		return err
	}
	s.startCase()
	if err := s.keep(line); err != nil {
		return err
	}
	c.begins = append(c.begins, s.begins...)
	for i := range s.events.n {
		c.events = append(c.events, *s.events.at(i))
	}
	return nil
}

// joinStrays adds events outside traces to the traces that have not been returned yet.
func (s *xesSource) joinStrays() {
	if len(s.strays.order) == 0 {
		return
	}
	ahead := make(map[string]int, len(s.ahead))
	for i, c := range s.ahead {
		ahead[c.ID] = i
	}
	for _, stray := range s.strays.order {
		i, ok := ahead[s.log.opts.Prefix+stray.id]
		if !ok || len(stray.begins) > 0 {
			continue
		}
		s.load(stray)
		s.ahead[i].Events = append(s.ahead[i].Events, s.list(s.ahead[i].ID)...)
		stray.events = nil
	}
}

// load makes a case outside traces the current case.
func (s *xesSource) load(stray *strayCase) {
	s.startCase()
	s.begins = append(s.begins, stray.begins...)
	for _, e := range stray.events {
		s.events.add(e)
	}
}

// yieldStrays yields the cases that have no trace. n is the number of traces.
func (s *xesSource) yieldStrays(n int, yield func(Case) bool) error {
	s.own.reset()
	for _, stray := range s.strays.order {
		if _, traced := s.lines[s.log.opts.Prefix+stray.id]; traced {
			for _, e := range stray.events {
				s.strays.late.add(int(e.line))
			}
			for _, b := range stray.begins {
				s.strays.late.add(b.Line)
			}
			s.log.counts.pass(Misplaced, len(stray.events)+len(stray.begins), stray.line)
			continue
		}
		n++
		if !s.log.opts.wanted(n - 1) {
			s.log.counts.pass(NotSelected, len(stray.events)+len(stray.begins), stray.line)
			continue
		}
		s.load(stray)
		if err := s.hold(stray.id, stray.line); err != nil {
			return err
		}
		if !s.flush(yield) {
			return errStopped
		}
	}
	return nil
}

// noteStrays tells which events were passed over.
func (s *xesSource) noteStrays() {
	say := s.log.notes.say
	if t := s.strays.nameless; t.n > 0 {
		say("%s passed over (first in line %d): outside of traces, a step needs the attribute %s", plural(t.n, "step was", "steps were"), t.line, s.strayKey())
	}
	if t := s.strays.late; t.n > 0 {
		say("%s passed over (first in line %d): outside of traces, and the trace of the same instance came long before", plural(t.n, "step was", "steps were"), t.line)
	}
}
