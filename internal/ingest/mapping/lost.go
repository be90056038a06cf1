package mapping

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/jsonrecords"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A record that is bad, or has an unknown value, would be held against the next correct step of its instance. So each step that the
// record would have made becomes a mark: a request with Reading.Skipped, and with what is readable of the step.

// A lostStep is a mark of the present record.
type lostStep struct {
	mark *spexv1.TransitionRequest
	// entry is the number of its element of steps, and element its index in the list of that step.
	entry, element int
	// undecided is set if the record does not tell whether the condition holds. values then has the values that would make it hold.
	undecided bool
	values    []string
}

// TakeLost returns the marks for the last record, in the order of the mapping.
func (p *Mapper) TakeLost() []*spexv1.TransitionRequest {
	marks := p.marks()
	p.lost = nil
	return marks
}

func (p *Mapper) marks() (marks []*spexv1.TransitionRequest) {
	for _, l := range p.lost {
		marks = append(marks, l.mark)
	}
	return marks
}

// noteLost finds the marks for the present record. failed reports whether an element of steps has lost its steps by an error.
func (p *Mapper) noteLost(r *source.Record, find Lookup, failed func(*Step) bool) {
	p.Outcome.isReadable = true
	if r.Kind == source.Snapshot { // an existing row is no step
		return
	}
	failure := p.err
	c := change{record: p.record.JSON, then: find, now: find}
	for i, s := range p.m.Steps {
		if s.once || !p.reaches(s) {
			continue
		}
		p.err = nil
		if s.repeatsFor(r) {
			p.noteLostElements(i, s, r, c, failed(s))
			continue
		}
		p.eachJoined(s, find, func() {
			p.noteLostStep(i, s, r, c, failed(s))
			p.err = nil
		})
	}
	p.err = failure
}

func (p *Mapper) noteLostStep(i int, s *Step, r *source.Record, c change, failed bool) {
	l := lostStep{entry: i, element: p.element}
	var unknown *vocabulary
	switch wanted := p.wants(s, r); {
	case wanted && !failed:
		return
	case wanted:
	case p.err != nil:
		l.undecided = true
	case len(s.vocabularies) == 0 || r.Kind != source.Change:
		return
	default:
		unknown = p.missingBy(s, c)
		if unknown == nil {
			return
		}
		l.undecided, l.values = true, unknown.Values
	}
	l.mark = p.markOf(s, r, unknown)
	if l.mark == nil || p.mergeLost(l) {
		return
	}
	p.identifyMark(l.mark, i, s, r)
	p.lost = append(p.lost, l)
}

// mergeLost reports whether an earlier mark stands for a step too. An unknown value may stand for any known value, but only for one.
func (p *Mapper) mergeLost(l lostStep) bool {
	for i := range p.lost {
		other := &p.lost[i]
		if other.mark.Id != l.mark.Id || other.mark.Spec != l.mark.Spec || other.element != l.element {
			continue
		}
		holdTogether := slices.ContainsFunc(l.values, func(v string) bool { return slices.Contains(other.values, v) })
		alternatives := l.undecided && other.undecided && !holdTogether
		if !alternatives && other.entry != l.entry {
			continue
		}
		other.values = slices.Concat(other.values, l.values)
		if other.mark.Action != l.mark.Action {
			other.mark.Action = ""
		}
		if other.mark.ToState != l.mark.ToState {
			other.mark.ToState = ""
		}
		return true
	}
	return false
}

// markOf returns what is readable of a step, or nil if it names no instance or would be no step. unknown may be nil.
func (p *Mapper) markOf(s *Step, r *source.Record, unknown *vocabulary) *spexv1.TransitionRequest {
	mark := &spexv1.TransitionRequest{Spec: s.Spec, Id: p.readable(s.id, spec.CheckIdentifier, nil), SkipUnknown: true}
	isStep := s.state != nil // a row after a gap stands for any step
	switch r.Kind {
	case source.Change:
		mark.Action, mark.ToState = p.readable(s.action, spec.CheckAction, unknown), p.readable(s.state, spec.CheckState, unknown)
		mark.Data = p.readableData(s)
		begins := s.begins != nil && meets(s.begins.Expr, p.record)
		mark.Adopt, mark.SkipUnknown = begins || p.m.Unknown == Adopt, !begins && p.m.Unknown == Skip
		mayBeLater := p.m.hasWholeHistory(s) || s.beginsAlways() && mark.ToState == ""
		isStep = !begins || mayBeLater || s.action != nil || p.declared[s.Spec].leavesInitialState(mark.ToState)
	case source.Delete:
		d := p.m.onDeleteOf(s, r)
		mark.Action, mark.ToState = d.Action, d.State
		same := func(l lostStep) bool {
			return l.mark.Id == mark.Id && l.mark.Action == d.Action && l.mark.ToState == d.State
		}
		isStep = d.Action+d.State != "" && !slices.ContainsFunc(p.lost, same)
	}
	if mark.Id == "" && isStep {
		p.Outcome.Nameless = append(p.Outcome.Nameless, mark)
	}
	if mark.Id == "" || !isStep {
		return nil
	}
	p.dateMark(mark, s, r)
	return mark
}

// dateMark makes a request a mark, with the time that is readable.
func (p *Mapper) dateMark(mark *spexv1.TransitionRequest, s *Step, r *source.Record) {
	p.err = nil
	p.date(mark, s, r)
	if mark.Reading.GetFallbackTime() != 0 && r.Database != 0 {
		mark.EventTime = timestampOf(r.Time)
	}
	mark.Reading = &typesv1.Reading{Skipped: true}
}

// leavesInitialState reports whether a state is known to be another than the initial state. d may be nil.
func (d *declared) leavesInitialState(state string) bool {
	return d.has("state", state) && state != d.GetInitialState()
}

// readable evaluates a name. It returns "" if the name is invalid, or depends on an unknown value. x and unknown may be nil.
func (p *Mapper) readable(x *expression, valid func(field, v string) error, unknown *vocabulary) string {
	isUnknown := func(path []string) bool { return slices.Equal(path, unknown.Subject.Paths()[0]) }
	if x == nil || unknown != nil && slices.ContainsFunc(x.Paths(), isUnknown) {
		return ""
	}
	name, err := p.nameOf(x)
	if err != nil || valid("", name) != nil {
		return ""
	}
	return name
}

// readableData returns the data of a step as it is written, from which Spex learns whether the step may have lowered a sum.
func (p *Mapper) readableData(s *Step) map[string]string {
	record, data := p.record, map[string]string{}
	for _, x := range s.data {
		text, err := x.Text(&record)
		data[x.name] = text
		if err != nil || spec.CheckData(data) != nil {
			delete(data, x.name)
		}
	}
	return data
}

// identifyMark is identify for a mark. If the number of the record is unreadable, its place in the source stands in.
func (p *Mapper) identifyMark(mark *spexv1.TransitionRequest, i int, s *Step, r *source.Record) {
	p.err = nil
	mark.Position = p.positionOf(i, s, r)
	if p.err != nil {
		mark.Position = p.placeInSource(i, r)
	}
	event := p.eventOf(mark, s, r)
	p.parts.note(mark, part{i, p.element, s.repeatsFor(r), event})
	if event == "" {
		return
	}
	afterMark := slices.ContainsFunc(p.lost, func(l lostStep) bool { return l.mark.Id == mark.Id })
	mark.RequestId = p.requestOfStep(event, i, afterMark || p.hasStepOf(mark.Id))
}

// LostFacts returns a mark for each instance to which a row leads. The marks have neither a position nor a Once. The time of the
// commit dates them if the fact has no time of its own. If its own time is unreadable, they have none.
func (p *Mapper) LostFacts(f *Fact, row jsonrecords.Value, commit time.Time, find Lookup) (marks []*spexv1.TransitionRequest) {
	p.record, p.err = expr.Record{JSON: `{"after":` + row + f.sourceField()}, nil
	p.eachJoined(f.Step, find, func() {
		mark := p.markOf(f.Step, &source.Record{Kind: source.Change, Time: commit}, nil)
		p.err = nil
		if mark != nil && !slices.ContainsFunc(marks, func(o *spexv1.TransitionRequest) bool { return Same(o, mark) }) {
			marks = append(marks, mark)
		}
	})
	return marks
}
