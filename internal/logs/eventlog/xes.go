package eventlog

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"

	"github.com/spexio/spex/internal/logs/xmlscan"
	"github.com/spexio/spex/internal/spec"
)

const (
	// maxChildren bounds the attributes of a log, a trace or an event.
	maxChildren = 1_000_000
	// maxAhead is how many events are read before the first case is returned. In a log of at most this size,
	// an event outside the traces can still join its trace.
	maxAhead = 100_000
)

// xesSource reads XES. The events of a trace stay in the order of the file: this is the order in which they
// were observed (IEEE 1849), whatever their times.
type xesSource struct {
	xesEvents
	// namedCase means that the caller chose the attribute of the case.
	namedCase bool
	// own are the wanted attributes of a trace: the key of the case, and those of Options.Meta.
	own xesValues
	// lines has the line at which the trace of each identifier begins.
	lines map[string]int
	// ahead has the cases that were read and not returned yet, and aheadEvents is the number of their events.
	ahead       []Case
	aheadEvents int
	strays      xesStrays
	// idle is how many elements followed the last one that is a trace or an event.
	idle int
	// within says why the events of the element below the log that is being read are passed over. It is empty in a trace that
	// is selected.
	within Reason
	// held counts the cases.
	held int
	// unnamed and empty count traces without a name, and those without events.
	unnamed, empty tallied
}

// xmlLimits are the limits for XES, and for the parts of a workbook.
var xmlLimits = xmlscan.Limits{Token: maxToken, TooLong: errTokenTooLong, Comments: maxIdle}

// newXES returns a source that reads r.
func newXES(l *Log, r *bufio.Reader) *xesSource {
	given := l.opts.Columns
	s := &xesSource{
		xesEvents: xesEvents{
			log:  l,
			scan: xmlscan.New(r, xmlLimits),
			cols: Columns{
				Case:      orDefault(strings.TrimPrefix(given.Case, "case:"), DefaultActivity),
				Activity:  orDefault(given.Activity, DefaultActivity),
				Timestamp: orDefault(given.Timestamp, DefaultTimestamp),
				State:     given.State,
				FromState: given.FromState,
			},
			clock: timeParser{format: l.opts.TimeFormat, zone: l.opts.TimeZone},
			life:  lifecycles{want: l.opts.Lifecycle},
			names: newNameTable(l),
		},
		namedCase: given.Case != "",
		lines:     make(map[string]int),
	}
	s.activity.columns = append([]string{s.cols.Activity}, l.opts.MoreActivity...)
	own := []string{s.cols.Case}
	for _, m := range l.opts.Meta {
		own = append(own, strings.TrimPrefix(m.Column, "case:"))
	}
	for _, m := range l.opts.Where {
		own = append(own, strings.TrimPrefix(m.Column, "case:"))
	}
	for _, name := range l.opts.MoreCase {
		own = append(own, strings.TrimPrefix(name, "case:"))
	}
	s.own.want(own...)
	if s.cols.FromState == NoColumn {
		s.cols.FromState = ""
	}
	l.counts.Unit = "event"
	return s
}

func (s *xesSource) columns() Columns { return s.cols }

// run yields the traces one after another, and then the cases of events outside traces.
func (s *xesSource) run(yield func(Case) bool) error {
	defer s.note()
	n, err := s.read(yield)
	whole := err == nil && n >= 0
	if whole {
		s.joinStrays()
	}
	if errors.Is(err, errStopped) || !s.flush(yield) {
		return nil
	}
	if whole {
		err = s.yieldStrays(n, yield)
	}
	if errors.Is(err, errStopped) {
		return nil
	}
	if err == nil && s.held == 0 && len(s.log.opts.Where) > 0 {
		return s.log.fail(0, ErrEmpty, "has no event that fits --where", "an attribute of the trace has the prefix case:")
	}
	return err
}

// errStopped means that the caller wants no more cases.
var errStopped = errors.New("stopped")

// flush yields the cases that were read ahead. It returns false if the caller wants no more.
func (s *xesSource) flush(yield func(Case) bool) bool {
	for i, c := range s.ahead {
		s.ahead[i] = Case{} // the caller may be done with it before the next one
		if !yield(c) {
			return false
		}
	}
	s.ahead, s.aheadEvents = s.ahead[:0], 0
	if s.strays.n == 0 { // these stay in memory
		s.log.budget.spent, s.dataSpent = s.log.budget.spent-s.dataSpent, 0
	}
	return true
}

// read reads the log. It returns the number of its traces, or -1 if it stopped after the last case that the
// caller selected.
func (s *xesSource) read(yield func(Case) bool) (n int, err error) {
	token, err := s.next()
	switch {
	case errors.Is(err, io.EOF):
		return 0, s.log.fail(0, ErrEmpty, "has no elements", "")
	case err != nil:
		return 0, err
	case token == xmlscan.Start && string(s.scan.Name) != "log":
		return 0, s.log.foreignRoot(s.scan.Line, string(s.scan.Name))
	}
	for others := 0; ; {
		if n > 0 && s.log.opts.past(n) {
			s.log.cutShort = true
			return -1, nil
		}
		s.within = Misplaced
		if token, err = s.next(); err != nil {
			return n, err
		}
		if token == xmlscan.End {
			return n, s.end(n)
		}
		switch string(s.scan.Name) {
		case "trace":
			if n, s.within = n+1, ""; !s.log.opts.wanted(n - 1) {
				s.within = NotSelected
				err = s.skip()
				break
			}
			if err = s.trace(n); err == nil && s.aheadEvents > maxAhead && !s.flush(yield) {
				err = errStopped
			}
		case "event":
			err = s.stray()
		case "events", "objects", "object-types", "event-types":
			return n, s.log.fail(s.scan.Line, nil, isOCEL, flattenOCEL)
		case "classifier":
			s.activity.addClassifier(s.scan.Attrs)
			err = s.skip()
		default:
			if others++; others > maxChildren {
				return n, s.log.fail(s.scan.Line, nil, fmt.Sprintf("the log has more than %d attributes", maxChildren), "")
			}
			err = s.skip()
		}
		if err != nil {
			return n, err
		}
	}
}

// end checks that no element follows the log, and that the log had a trace or an event. n is the number of
// traces.
func (s *xesSource) end(n int) error {
	_, err := s.next()
	if err == nil {
		return s.log.fail(s.scan.Line, nil, fmt.Sprintf("<%s> follows the end of <log>", s.scan.Name), "a file holds one log")
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	switch {
	case n > 0 || len(s.strays.order) > 0:
		return nil
	case s.strays.nameless.n > 0:
		return s.log.fail(s.strays.nameless.line, nil, fmt.Sprintf("no event is in a <trace>, and none has the attribute %q, which names its case", s.strayKey()),
			"name the right attribute with --case")
	}
	return s.log.fail(0, ErrEmpty, "has no <trace>", "")
}

// next returns the next token, or io.EOF after the log.
func (s *xesSource) next() (xmlscan.Token, error) {
	token, err := s.scan.Next()
	var syntax *xmlscan.Error
	switch {
	case err == nil:
		if token != xmlscan.Start {
			return token, nil
		}
		if s.scan.Depth() > maxDepth {
			return 0, s.log.fail(s.scan.Line, nil, fmt.Sprintf("elements are nested more than %d deep", maxDepth), "")
		}
		if s.idle++; string(s.scan.Name) == "event" {
			s.idle = 0
			s.countEvent()
		} else if string(s.scan.Name) == "trace" {
			s.idle = 0
		} else if s.idle > maxIdle {
			return 0, s.log.fail(s.scan.Line, nil, fmt.Sprintf("more than %d attributes follow each other", maxIdle), "")
		}
		return token, nil
	case errors.Is(err, io.EOF):
		return 0, io.EOF
	case errors.Is(err, xmlscan.ErrCut):
		return 0, s.log.fail(s.scan.Line, io.ErrUnexpectedEOF, "ends in the middle of the log", "the file is cut off")
	case errors.As(err, &syntax):
		return 0, s.log.fail(syntax.Line, err, "cannot be read as XML", "")
	}
	return 0, s.log.fail(s.scan.Line, err, "cannot be read as XML", "")
}

// countEvent counts the event that just began. Only those in the log itself and in its traces are read.
func (s *xesSource) countEvent() {
	s.log.counts.Read++
	switch depth := s.scan.Depth(); {
	case depth <= 2, depth == 3 && s.within == "":
	case s.within == NotSelected:
		s.log.counts.pass(NotSelected, 1, s.scan.Line)
	default:
		s.log.counts.pass(Misplaced, 1, s.scan.Line)
		s.log.notes.count("1 step was passed over: it stands within another element than a trace", "%d steps were passed over: they stand within other elements than traces", s.scan.Line)
	}
}

// skip reads to the end of the element that just began.
func (s *xesSource) skip() error {
	for target := s.scan.Depth() - 1; s.scan.Depth() > target; {
		if _, err := s.next(); err != nil {
			return err
		}
	}
	return nil
}

// readEvent reads the attributes of an event after its start tag. It returns the line of the event.
func (s *xesSource) readEvent() (line int, err error) { return s.xesEvents.read(s.next, s.skip) }

// trace reads the n-th trace, from 1, after its start tag, and puts it to those that were read ahead.
func (s *xesSource) trace(n int) error {
	line := s.scan.Line
	s.own.reset()
	s.startCase()
	inEvent := "" // the case that the first event names
	for others, events := 0, 0; ; {
		token, err := s.next()
		if err != nil {
			return err
		}
		if token == xmlscan.End {
			break
		}
		if string(s.scan.Name) == "event" {
			line, err := s.readEvent()
			if err != nil {
				return err
			}
			if events++; events == 1 {
				inEvent = s.caseOfEvent(false)
			}
			if err := s.keep(line); err != nil {
				return err
			}
			continue
		}
		if others++; others > maxChildren {
			return s.log.fail(s.scan.Line, nil, fmt.Sprintf("the trace has more than %d attributes", maxChildren), "")
		}
		s.own.take(s.scan.Attrs)
		if err := s.skip(); err != nil {
			return err
		}
	}
	return s.endTrace(n, line, inEvent)
}

// endTrace finds the case of the n-th trace, and holds it. inEvent is the case that its first event names.
func (s *xesSource) endTrace(n, line int, inEvent string) error {
	id, ok := s.own.get(0)
	if more := len(s.log.opts.MoreCase); id != "" && more > 0 {
		var lacking string
		if id, lacking = s.own.key(id, len(s.own.wanted)-more, more); lacking != "" {
			return &MissingColumnError{File: s.log.name, Line: line, Role: "case", Column: lacking, Have: s.own.keys()}
		}
	}
	switch {
	case id != "" || ok && s.namedCase:
	case inEvent != "":
		id = inEvent
	case s.namedCase:
		return &MissingColumnError{File: s.log.name, Line: line, Role: "case", Column: s.cols.Case, Have: s.own.keys()}
	default:
		id = fmt.Sprintf("trace-%d", n)
		s.unnamed.add(line)
	}
	if !s.traceFits() {
		s.log.counts.pass(ByWhere, int(s.events.n)+len(s.begins), line)
		return nil
	}
	return s.hold(id, line)
}

// traceFits reports whether the current trace has the values of Options.Where.
func (s *xesSource) traceFits() bool {
	for i, m := range s.log.opts.Where {
		if value, _ := s.own.get(1 + len(s.log.opts.Meta) + i); (value == m.Value) == m.Not && strings.HasPrefix(m.Column, "case:") {
			return false
		}
	}
	return true
}

// hold builds the case from the events that were kept, and puts it to those that were read ahead.
func (s *xesSource) hold(id string, line int) error {
	full, err := s.log.caseID(line, s.cols.Case, id)
	if err != nil {
		return err
	}
	if before, ok := s.lines[full]; ok {
		return s.log.fail(line, nil, fmt.Sprintf("the case %q appears twice, first in line %d", id, before),
			"name an attribute that tells the traces apart with --case")
	}
	s.lines[full] = line
	if err := s.log.spend(caseBytes+len(full), line); err != nil {
		return err
	}
	c := Case{ID: full}
	if c.Begin, err = s.beginning(id); err != nil {
		return err
	}
	values := make([]string, len(s.log.opts.Meta))
	for i := range values {
		text, _ := s.own.get(i + 1)
		values[i] = clean(text)
	}
	if c.Meta, err = s.log.meta(line, values); err != nil {
		return err
	}
	if len(s.own.others) > 0 {
		c.Meta = maps.Clone(s.own.others)
	}
	c.Events = s.list(full)
	if len(c.Events) == 0 && c.Begin == nil {
		if len(s.log.opts.Where) > 0 {
			return nil
		}
		s.empty.add(line)
	}
	s.held++
	s.ahead = append(s.ahead, c)
	s.aheadEvents += len(c.Events) + 1
	return nil
}

// beginning returns how the case began, from the events with the activity spec.Initialisation.
func (s *xesSource) beginning(id string) (begin *Begin, err error) {
	for _, b := range s.begins {
		if begin, err = s.log.begin(b.Line, s.cols, id, b.State, b.Time, begin); err != nil {
			return nil, err
		}
	}
	return begin, nil
}

// note tells what the reader decided and passed over.
func (s *xesSource) note() {
	say := s.log.notes.say
	if t := s.unnamed; t.n > 0 {
		say("%s no %s (first in line %d): the instance is called by its position, such as trace-1", plural(t.n, "trace has", "traces have"), s.cols.Case, t.line)
	}
	if t := s.empty; t.n > 0 {
		say("%s no steps (first in line %d)", plural(t.n, "trace has", "traces have"), t.line)
	}
	s.noteStrays()
	s.xesEvents.note()
}

// isBegin reports whether an activity says how a case began.
func isBegin(activity string) bool { return activity == spec.Initialisation }
