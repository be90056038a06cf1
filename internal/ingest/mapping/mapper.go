package mapping

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/jsonrecords"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A Mapper applies a mapping to the records of one run, and keeps track of the parts that found
// nothing. It is not for concurrent use.
type Mapper struct {
	// Outcome is that of the last record. A caller that adds steps or holds some back amends it.
	Outcome Outcome

	m *Mapping
	// nested has the paths of several keys that the mapping names.
	nested [][]string
	// record, origin, steps and err belong to the present call of Map.
	record     expr.Record
	origin     origin
	steps      []*spexv1.TransitionRequest
	err        error
	lastMissed []string
	// element is the index of the present element of a list, or 0.
	element int
	parts   parts
	// lost has the marks for the last record.
	lost []lostStep
	// children has those of steps that OfChild is true for.
	children []*spexv1.TransitionRequest
	// stream is that of the last record, and source its name in a position.
	stream, source string
	// unknown has the values that doubts have named.
	unknown map[*vocabulary][]string
	// timeColumns has the results of timeColumnOf.
	timeColumns map[*Step]timeColumn
	// leftOut has the fields that read a column of DoWithout.
	leftOut map[*expression]bool
	// shipped is set once a record has had its event as text in a field.
	shipped bool
	// inner is what the program wrote, if the present record has a wrapper.
	inner  string
	recent *recentLines
	usage
	reading
}

// NewMapper returns a Mapper that has seen no record.
func (m *Mapping) NewMapper() *Mapper {
	n := len(m.allSteps())
	return &Mapper{
		m: m, unknown: map[*vocabulary][]string{}, reading: newReading(m.notation, m.overrides.NumberIDs), nested: m.nestedPaths(),
		usage: usage{matched: make([]bool, n), lacks: make([]error, n), valued: map[*expression]bool{}},
		parts: newParts(m),
	}
}

// SourceOf returns the name that a stream has in positions.
func (m *Mapping) SourceOf(stream string) string { return m.Name + "/" + stream }

var before = jsonrecords.PathOf("before")

// Map is MapJoined for a mapping that follows no key.
func (p *Mapper) Map(r *source.Record) ([]*spexv1.TransitionRequest, error) {
	if r.Ready != nil {
		p.steps = append(p.steps[:0], r.Ready.Step)
		return p.steps, nil
	}
	return p.MapJoined(r, nil)
}

// MapJoined returns the steps of each element of steps that matches the record, without those with once. If one of them fails, the
// record has no steps. But a step of a child table fails alone, and then there may be both steps and an error. The slice is valid
// until the next call; the steps share memory with the record.
func (p *Mapper) MapJoined(r *source.Record, find Lookup) ([]*spexv1.TransitionRequest, error) {
	p.Outcome, p.lost = Outcome{}, nil
	p.parts.reset()
	steps, err := p.stepsOf(r, find)
	p.numberParts(steps)
	p.lastMissed = p.missed(r)
	return steps, err
}

func (p *Mapper) stepsOf(r *source.Record, find Lookup) (_ []*spexv1.TransitionRequest, failure error) {
	if r.Err != nil {
		return nil, r.Err
	}
	if r.Kind == source.Snapshot && p.m.Unknown == Skip {
		p.Outcome.Ignored = true
		return nil, nil
	}
	p.record, p.steps, p.err = expr.Record{JSON: jsonrecords.Value(r.JSON), Floating: p.verbatim}, p.steps[:0], nil
	if r.Kind == source.Delete {
		// The expressions name e.after.
		p.record.JSON = p.record.JSON.With("after", cmp.Or(p.record.JSON.Get(before), "null"))
	}
	p.record.JSON = p.record.JSON.Resolved(p.nested...)
	p.inner = r.Inner
	if err := p.unpack(); err != nil {
		return nil, err
	}
	p.noteRecord(p.record.JSON)
	p.origin, p.children = origin{}, nil
	if r.Kind == source.Truncate {
		p.Outcome = p.truncation(r)
		return nil, nil
	}
	wanted := false
	var failed []*Step
	for i, s := range p.m.Steps {
		if s.once || !p.reaches(s) || r.Kind == source.Delete && p.m.onDeleteOf(s, r).Skip {
			continue
		}
		first := len(p.steps)
		p.eachCase(s, r, find, func() {
			if !p.wants(s, r) {
				return
			}
			wanted = true
			step := p.step(s, r)
			if step == nil || p.err != nil {
				return
			}
			if s.each != nil || !slices.ContainsFunc(p.steps[first:], func(o *spexv1.TransitionRequest) bool { return o.Id == step.Id }) {
				p.identify(step, i, s, r)
				afterGap(step, r)
				p.steps = append(p.steps, step)
			}
		})
		if len(p.steps) > MaxListedSteps && p.parts.anyInList(p.steps) {
			p.err = s.Place.wrap(ErrLongList)
		}
		if p.err != nil && !(s.tied && s.role == child) {
			p.steps = p.steps[:0]
			p.noteLost(r, find, func(*Step) bool { return true })
			return nil, p.err
		} else if p.err != nil {
			failed = append(failed, s)
			failure, p.steps, p.err = cmp.Or(failure, p.err), p.steps[:first], nil
		}
	}
	p.Outcome = Outcome{Ignored: !wanted, Doubt: p.unknownInRecord(r, find)}
	if failure != nil || p.Outcome.Doubt != nil {
		p.noteLost(r, find, func(s *Step) bool { return slices.Contains(failed, s) })
	}
	return p.steps, failure
}

// reaches reports whether the record is of the table of a step.
func (p *Mapper) reaches(s *Step) bool {
	if s.tied && p.origin == (origin{}) {
		p.origin = originOf(p.record.JSON)
	}
	return s.admits(p.origin)
}

// matches evaluates the condition of a step.
func (p *Mapper) matches(s *Step, deleted bool) bool {
	matches, lacks := p.holds(s.when, true)
	if lacks != nil && deleted {
		// A deleted row may have only its key. If its instance is not of this step, Spex does not know it.
		_, err := s.id.Text(&p.record)
		matches = err == nil
	}
	if p.matched[s.number] = p.matched[s.number] || matches; !matches {
		p.lacks[s.number] = cmp.Or(p.lacks[s.number], lacks)
	}
	return matches
}

// wants reports whether the record is a step. An existing row is none without a state.
func (p *Mapper) wants(s *Step, r *source.Record) bool {
	existing := r.Kind == source.Snapshot || r.Kind == source.Resync
	return p.matches(s, r.Kind == source.Delete) && (s.state != nil || !existing)
}

// step returns nil if the record has such a step already.
func (p *Mapper) step(s *Step, r *source.Record) *spexv1.TransitionRequest {
	step := &spexv1.TransitionRequest{Spec: s.Spec, Id: p.name(s.id, spec.CheckIdentifier)}
	switch r.Kind {
	case source.Change:
		p.change(step, s)
		p.addProvenance(step, s)
		p.noteExisted(step, s, r)
		p.noteLoops(step, s)
		if step.Begins && r.MayHaveExisted {
			step.Begins, step.Adopt = false, true
		}
	case source.Delete:
		d := p.m.onDeleteOf(s, r)
		step.Action, step.ToState, step.Forget, step.SkipUnknown = d.Action, d.State, d == OnDelete{}, true
		if slices.ContainsFunc(p.steps, func(o *spexv1.TransitionRequest) bool {
			return o.Id == step.Id && o.Spec == s.Spec && (s.onDelete == nil || o.Action == d.Action && o.ToState == d.State)
		}) {
			return nil
		}
		if s.onDelete != nil && !step.Forget {
			step.Data = p.fields(s.data, spec.CheckData)
		}
		if s.deletesChild() {
			p.children = append(p.children, step)
		}
	default:
		step.ToState, step.Meta = p.name(s.state, spec.CheckState), p.fields(s.meta, spec.CheckMeta)
		step.Snapshot, step.Resync = r.Kind == source.Snapshot, r.Kind == source.Resync
	}
	p.date(step, s, r)
	return step
}

// timestampOf returns nil for the zero time.
func timestampOf(at time.Time) *timestamppb.Timestamp {
	if at.IsZero() {
		return nil
	}
	return timestamppb.New(at)
}

func (p *Mapper) change(step *spexv1.TransitionRequest, s *Step) {
	step.Action, step.ToState = p.name(s.action, spec.CheckAction), p.name(s.state, spec.CheckState)
	step.Data, step.Meta = p.fields(s.data, spec.CheckData), p.fields(s.meta, spec.CheckMeta)
	var lacks error
	step.Begins, lacks = p.holds(s.begins, false)
	p.noteValue(s.begins, lacks == nil)
	if step.Begins && !p.m.hasWholeHistory(s) {
		return
	}
	// The first record of a whole history may name an old state that stands for none.
	if from, _ := p.optional(s.from); from != "" && (!step.Begins || p.declared[s.Spec].has("state", from)) {
		step.FromState = from
		p.check(s.from, spec.CheckState("the value", from))
	}
	if s.after != nil {
		events, err := s.after.Texts(&p.record)
		if p.present(s.after, err) {
			for _, event := range events {
				if event != "" {
					step.After = append(step.After, p.requestID(event))
				}
			}
		}
	}
	switch {
	case step.Begins:
		step.Reading = &typesv1.Reading{WholeHistory: true}
	case p.m.Unknown == Adopt:
		step.Adopt = true
	case p.m.Unknown == Skip:
		step.SkipUnknown = true
	case p.m.Unknown == Hold:
		step.After = append(step.After, spec.Initialisation)
	}
}

// identify gives a step what makes it count once.
func (p *Mapper) identify(step *spexv1.TransitionRequest, i int, s *Step, r *source.Record) {
	step.Position = p.positionOf(i, s, r)
	event := p.eventOf(step, s, r)
	p.parts.note(step, part{i, p.element, s.repeatsFor(r), event})
	if event == "" {
		p.warnOfDuplicate(step, s, r)
		return
	}
	step.RequestId = p.requestOfStep(event, i, p.hasStepOf(step.Id))
}

// positionOf returns the position of the step that the element i of steps makes, or nil.
func (p *Mapper) positionOf(i int, s *Step, r *source.Record) *typesv1.Position {
	if s.position == nil || r.Kind != source.Change {
		return p.placeInSource(i, r)
	}
	text := p.required(s.position)
	n, err := strconv.ParseUint(eventlog.PlainNumber(text), 10, 64)
	if err != nil {
		p.check(s.position, fmt.Errorf("%.40q is no whole number from 0 to 2^64-1", text))
	}
	return &typesv1.Position{Source: p.m.Name, Major: n, Minor: uint64(i)}
}

// placeInSource is positionOf for a record without a number of its own.
func (p *Mapper) placeInSource(i int, r *source.Record) *typesv1.Position {
	at := r.Position
	if at.Stream == "" {
		return nil
	}
	if at.Stream != p.stream {
		p.stream, p.source = at.Stream, p.m.SourceOf(at.Stream)
	}
	return &typesv1.Position{Source: p.source, Major: at.Offset, Minor: at.Index<<8 | uint64(i), Global: true}
}

// eventOf returns the id of the event of a step, or "".
func (p *Mapper) eventOf(step *spexv1.TransitionRequest, s *Step, r *source.Record) string {
	switch {
	case s.eventID != nil && r.Kind == source.Change:
		event := p.required(s.eventID)
		if event == "" {
			p.check(s.eventID, errEmpty)
		}
		return event
	case p.skipsDuplicates():
		return p.eventOfLine(step, r)
	}
	return r.EventID
}

// hasStepOf reports whether the present record has a step for an instance.
func (p *Mapper) hasStepOf(id string) bool {
	return slices.ContainsFunc(p.steps, func(step *spexv1.TransitionRequest) bool { return step.Id == id })
}

// requestOfStep returns the request id for the element i of steps. Request ids belong to an instance. Its first step of a record has
// the id that after names.
func (p *Mapper) requestOfStep(event string, i int, further bool) string {
	if further {
		event += "\x00" + strconv.Itoa(i)
	}
	return p.requestID(event)
}

// requestID keeps the id of an event readable where it can.
func (p *Mapper) requestID(event string) string {
	if id := p.m.Name + ":" + event; spec.CheckRequestID("", id) == nil {
		return id
	}
	return fmt.Sprintf("%s#%x", p.m.Name, sha256.Sum256([]byte(event)))
}

// PlaceOf returns where a record is, with the key of its row.
func PlaceOf(r *source.Record) string {
	side := "after"
	if r.Kind == source.Delete {
		side = "before"
	}
	place := r.Place.String()
	for _, column := range r.Key {
		if value := jsonrecords.Value(r.JSON).Get(jsonrecords.PathOf(side, column)); value != "" {
			place += fmt.Sprintf(", %s=%.80s", column, value.Text())
		}
	}
	return place
}
