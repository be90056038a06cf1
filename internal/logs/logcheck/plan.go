package logcheck

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Plan is a case as an instance: its beginning, and requests that each store one step.
type Plan struct {
	eventlog.Case
	Start Start
	Steps []Step
	// After is the sequence number of the step before Steps. It is 1, unless the case continues an instance.
	After uint64
	// Past, unless it is nil, is the whole past of an adopted instance. No log has one.
	Past *statev1.PastPart
}

// Start is how an instance begins.
type Start struct {
	// State is empty for the initial state of the specification.
	State string
	// Adopted is set if the case began before the log, and is first seen in State.
	Adopted bool
	// By, unless it is nil, is the first event as a request that adopts the case. It says more about the unseen steps than State alone
	// does. If it has an action, it also stores the first of Plan.Steps.
	By *Step
	// Created is set if the action of the first event is the program's word for the creation, and so is no step.
	Created bool
	// Time is zero if the log has none. Line is that of the event that shows the beginning, 0 in a case without events.
	Time time.Time
	Line int
	// Resolution is how long after Time the case may have begun, such as a day if the log has only dates.
	Resolution time.Duration
	// byFirstRow is set if nothing else tells how the case begins.
	byFirstRow bool
}

// Step is a request for a step. Its fields may be empty as in a spexv1.TransitionRequest. An event that repeats the state of its case
// has no step, unless another order may need it. One whose old state is not that of its case has two: the first has From, and is the move
// that the log lacks.
type Step struct {
	From, Action, To string
	// Event is the position of its event in the case.
	Event int
	// GivesValues is set if a step with From has the data of its event: the event has no second step, and rules read previous values.
	GivesValues bool
	// repeats is set if the event only repeats the state. A shard stores such a step only as part of a tie.
	repeats bool
}

// Bare reports whether the case is only adopted, so that none of its steps is checked.
func (p *Plan) Bare() bool { return p.Start.Adopted && p.After == 1 && len(p.Steps) == 0 }

// WasFoundWaiting reports whether a finding is a timeout in the state in which the case was adopted.
func (p *Plan) WasFoundWaiting(f *Finding) bool {
	return p.Start.Adopted && f.Kind == Timeout && f.Step.From == ""
}

// Seq returns the sequence number of the i-th step.
func (p *Plan) Seq(i int) uint64 { return p.After + uint64(i) + 1 }

// EventOf returns the event of the i-th step.
func (p *Plan) EventOf(i int) *eventlog.Event { return &p.Events[p.Steps[i].Event] }

// Data returns the data of the i-th step.
func (p *Plan) Data(i int) rules.Data {
	if s := p.Steps[i]; s.From != "" && !s.GivesValues {
		return ""
	}
	return p.EventOf(i).Data
}

// DoubtMillis returns how many milliseconds after its time a step may have happened, if that time has a resolution.
func DoubtMillis(resolution time.Duration) uint32 { return uint32(max(resolution.Milliseconds()-1, 0)) }

// Counts reports whether the conformance of the i-th step is that of its event. The first of two steps is forbidden, and so counts.
func (p *Plan) Counts(i int) bool { return i == 0 || p.Steps[i-1].Event != p.Steps[i].Event }

// countSteps returns how many of the first stored steps of an instance a cluster counts: also the beginning, but neither an adoption
// nor an internal step.
func (p *Plan) countSteps(stored int) int64 {
	if stored == 0 {
		return 0
	}
	n := oneIf(!p.Start.Adopted)
	for _, s := range p.Steps[:stored-1] {
		n += oneIf(s.Action != spec.Internal)
	}
	return n
}

// Reached returns how many events are done with once n steps are stored. Those among them without a step are ok, or Repeats.
func (p *Plan) Reached(n int) int {
	switch {
	case n == len(p.Steps):
		return len(p.Events)
	case p.Counts(n):
		return p.Steps[n].Event
	}
	return p.Steps[n].Event + 1
}

// Plan returns the plan of a case.
func (r *Reading) Plan(c eventlog.Case) Plan { return r.PlanWith(c, Gaps{}) }

// PlanWith returns the plan of a case that has some gaps.
func (r *Reading) PlanWith(c eventlog.Case, gaps Gaps) Plan {
	c.Events = withoutFarTimes(c.Events)
	start := r.start(c, gaps)
	hasOldState := r.old && len(c.Events) > 0 && c.Events[0].From != ""
	start.byFirstRow = c.Begin == nil && !hasOldState
	return Plan{Case: c, Start: start, Steps: r.steps(c.Events, cmp.Or(start.State, r.initial), start.Created, gaps), After: 1}
}

// Stepless returns the events that come right before the i-th step of a plan, and that rules need although they are no steps: they may
// give a field its previous value. For the number of the steps, it returns the events after the last one. r is nil for a plan that comes
// from no log.
func (r *Reading) Stepless(p *Plan, i int) (events []*eventlog.Event) {
	if r == nil || !r.follows {
		return nil
	}
	between := p.between(i)
	for n := range between {
		if between[n].Data != "" {
			events = append(events, &between[n])
		}
	}
	return events
}

// between returns the events without a step that come right before the i-th step, or after the last one.
func (p *Plan) between(i int) []eventlog.Event {
	from, to := 0, len(p.Events)
	if i > 0 {
		from = p.Steps[i-1].Event + 1
	}
	if i < len(p.Steps) {
		to = p.Steps[i].Event
	}
	return p.Events[min(from, to):to]
}

// beginsWithFirstRow reports whether the first event shows how the case begins, if it is no step.
func (p *Plan) beginsWithFirstRow() bool {
	return p.After == 1 && p.Start.byFirstRow
}

// creates reports whether an event only says that its case is in the initial state from now on. An action of the specification that
// never leads there says more.
func (r *Reading) creates(e *eventlog.Event) bool {
	// Where actions are called like their targets, the name of the initial state is a state, unless discovery has made it up.
	named := r.mode == Activities && r.discovered && !r.learned && !madeUpState.MatchString(r.initial)
	if !r.old && !named || r.old && e.From != "" || e.State != r.initial || r.table.Enables(r.initial, e.Activity) {
		return false
	}
	ways := r.byAction[e.Activity]
	return r.mode == StatesAlone || r.learned || len(ways) == 0 || slices.ContainsFunc(ways, func(t *typesv1.Transition) bool { return t.GetTo() == r.initial })
}

// steps returns the steps of events, for an instance in a state. created is as in Start.
func (r *Reading) steps(events []eventlog.Event, state string, created bool, gaps Gaps) []Step {
	steps := make([]Step, 0, len(events))
	var mayMove []bool
	if r.mayHideSteps(events) && (gaps.Repeats || !r.fitsInOrder(state, events)) {
		mayMove = r.repeatsThatMayMove(events)
	}
	for i := range events {
		e := &events[i]
		atStart := i == 0 && state == r.initial
		if atStart && (created || r.creates(e)) {
			continue
		}
		if r.old && e.From != "" && e.From != state && !(r.madeUp && state == r.initial) {
			repeats := r.mode == StatesAlone && e.State == e.From
			steps, state = append(steps, Step{From: e.From, To: e.From, Event: i, GivesValues: repeats && r.follows}), e.From
		}
		switch {
		case r.mode == ActionsAlone:
			steps = append(steps, Step{Action: e.Activity, Event: i})
		case r.mode != StatesAlone:
			steps = append(steps, Step{Action: e.Activity, To: e.State, Event: i})
		case e.State != state, mayMove != nil && mayMove[i]:
			steps = append(steps, Step{To: e.State, Event: i, repeats: e.State == state})
		}
		state = e.State
	}
	return steps
}

// mayHideSteps reports whether a row that repeats the state may be a step in another order, as in a log of states alone with ties.
func (r *Reading) mayHideSteps(events []eventlog.Event) bool {
	isSearched := !r.old && !r.learned
	return r.mode == StatesAlone && isSearched && hasTies(events)
}

// repeatsThatMayMove tells for each event whether another order may make it a step, if it repeats the state in that of the file.
func (r *Reading) repeatsThatMayMove(events []eventlog.Event) []bool {
	mayMove := make([]bool, len(events))
	var earlier []eventlog.Event // the tie before, unless it is a single row
	for from, to := 0, 0; from < len(events); from = to {
		to = tieEnd(events, from)
		tied, known := events[from:to], map[string]bool{}
		for i, e := range tied {
			_, isKnown := known[e.State]
			if !isKnown {
				known[e.State] = r.mayReturnTo(e.State, tied) || r.mayReturnTo(e.State, earlier)
			}
			mayMove[from+i] = known[e.State]
		}
		earlier = nil
		if len(tied) > 1 {
			earlier = tied
		}
	}
	return mayMove
}

// mayReturnTo reports whether a transition leads to a state from another one that some event has.
func (r *Reading) mayReturnTo(state string, events []eventlog.Event) bool {
	return slices.ContainsFunc(events, func(e eventlog.Event) bool { return e.State != state && r.joined[[2]string{e.State, state}] })
}

// fitsInOrder reports whether events fit one after the other, for an instance in a state.
func (r *Reading) fitsInOrder(state string, events []eventlog.Event) bool {
	fits := true
	for i := 0; fits && i < len(events); i++ {
		state, fits = r.follow(state, &events[i])
	}
	return fits
}

// follow returns the state after an event, and whether the event fits the state before it. The answer only guides a search, whose
// result the shard judges.
func (r *Reading) follow(state string, e *eventlog.Event) (next string, fits bool) {
	switch {
	case r.old && e.From != "" && e.From != state:
		return e.State, false
	case r.mode == StatesAlone:
		return e.State, state == e.State || r.joined[[2]string{state, e.State}]
	case r.mode == ActionsAlone || r.learned && !r.old:
		if to := r.table.Targets(state, e.Activity); len(to) > 0 {
			return to[0], true
		}
		return state, false
	}
	_, reason := r.table.Find(model.Transition{From: state, Action: e.Activity, To: e.State})
	return e.State, reason == "" || state == r.initial && r.creates(e)
}
