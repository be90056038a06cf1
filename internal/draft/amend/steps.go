package amend

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/lookup"
)

// Allows reports whether the specification in table allows a step in the form in which a deviation names it. The action may be
// spec.Unknown, for which any action between the two states will do, or spec.Resync, for which the target state must exist.
func Allows(table *lookup.Table, step spec.Transition) bool {
	switch step.Action {
	case spec.Unknown:
		return table.ActionBetween(step.From, step.To) != ""
	case spec.Resync:
		return table.HasState(step.To)
	}
	_, reason := table.Find(model.Transition(step))
	return reason == ""
}

// AllowResult says which of the steps passed to Draft.Allow the document now allows, and how.
type AllowResult struct {
	// Written maps each step that was added to the transition that was written for it. Omitted maps each other step to the reason.
	Written map[spec.Transition]spec.Transition
	Omitted map[spec.Transition]string
	// Implied has the transitions that the new document allows besides the old ones and the steps.
	Implied []spec.Transition
}

// Allow adds transitions to the draft so that it allows some steps, in the form in which deviations name them. A step without an action
// gets one that is named after its target. A beginning becomes a further state in which instances may begin. A step with spec.Resync adds
// only its target, as a state in which instances may be found. widen permits additions that also allow other transitions, as in Add.
func (d *Draft) Allow(steps []Addition, widen bool) (AllowResult, error) {
	out := AllowResult{Written: map[spec.Transition]spec.Transition{}, Omitted: map[spec.Transition]string{}}
	next := *d
	var additions []Addition
	for _, step := range steps {
		written := step.Transition
		var err error
		switch step.Action {
		case spec.Missed:
			err = errors.New("it stands for steps that Spex did not get, which no specification can allow")
		case spec.Initialisation:
			err = next.inEachSystem(step, (*Draft).addBeginning)
		case spec.Resync:
			err = next.inEachSystem(step, (*Draft).addState)
			written = spec.Transition{From: step.To, Action: step.To, To: step.To}
		case spec.Unknown:
			written.Action = actionFor(d.Spec, written)
			fallthrough
		default:
			additions = append(additions, Addition{written, step.Comment})
		}
		if err != nil {
			out.Omitted[step.Transition] = err.Error()
		} else {
			out.Written[step.Transition] = written
		}
	}
	res, err := Add(d.file, next.Document, additions, widen)
	if err != nil {
		return out, err
	}
	if err := next.read(res.Document); err != nil {
		return out, err
	}
	out.Implied = res.Implied
	for _, step := range steps {
		written, has := out.Written[step.Transition]
		if why := res.Omitted[written]; why != "" {
			out.Omitted[step.Transition] = why
			delete(out.Written, step.Transition)
		} else if has {
			next.warnOfAction(d.Spec, written, step.Action == spec.Unknown)
		}
	}
	if err := next.reviewTerminalStates(d.Spec); err != nil {
		return out, err
	}
	*d = next
	return out, nil
}

// systemsOf returns the parts of a specification, or else the whole as its only part.
func systemsOf(s *spec.Specification) []*spec.Specification {
	if len(s.Parts) == 0 {
		return []*spec.Specification{s}
	}
	var systems []*spec.Specification
	for _, p := range s.Parts {
		systems = append(systems, &spec.Specification{InitialState: p.InitialState, Transitions: p.Transitions, Stays: p.Stays})
	}
	return systems
}

// splitState splits a state of a specification with parts, such as "paid, packed", into the state of each part. Without parts, it returns
// the state alone.
func splitState(s *spec.Specification, state string) ([]string, error) {
	if len(s.Parts) == 0 {
		return []string{state}, nil
	}
	states := strings.Split(state, ", ")
	if len(states) != len(s.Parts) {
		return nil, fmt.Errorf("its states do not name one state for each of the %s", wording.Count(len(s.Parts), "part"))
	}
	return states, nil
}

// actionFor makes up an action for a transition that has none: the name of its target, or the targets of the parts that move, joined by
// "+". It prefixes "to_" while the name means something else: an action that leads elsewhere, belongs to a part that does not move, or
// keeps states.
func actionFor(s *spec.Specification, t spec.Transition) string {
	from, errFrom := splitState(s, t.From)
	to, errTo := splitState(s, t.To)
	if errFrom != nil || errTo != nil {
		return t.To // Add reports it
	}
	var targets []string
	taken := map[string]bool{}
	for i, system := range systemsOf(s) {
		moves := from[i] != to[i]
		if moves {
			targets = append(targets, to[i])
		}
		for _, other := range system.Transitions {
			if !moves || other.To != to[i] {
				taken[other.Action] = true
			}
		}
		for _, stay := range system.Stays {
			for _, action := range stay.Actions {
				taken[action] = true
			}
		}
	}
	name := strings.Join(targets, "+")
	for taken[name] {
		name = "to_" + name
	}
	return name
}

// systemState is a state within one system, which is a part or a specification without parts.
type systemState struct {
	system *spec.Specification
	// part is the index of the system among the parts, or noPart.
	part  int
	state string
}

// inEachSystem calls add for each system, with the target of step in that system. It keeps the changes only if the draft then allows the
// step, and still allows all that it did before.
func (d *Draft) inEachSystem(step Addition, add func(d *Draft, at systemState, comment string) error) error {
	states, err := splitState(d.Spec, step.To)
	if err != nil {
		return err
	}
	next := *d
	for i, system := range systemsOf(d.Spec) {
		at := systemState{system, i, states[i]}
		if len(d.Spec.Parts) == 0 {
			at.part = noPart
		}
		if err := add(&next, at, step.Comment); err != nil {
			return err
		}
	}
	has := setOf(next.Spec.Transitions)
	loses := slices.ContainsFunc(d.Spec.Transitions, func(t spec.Transition) bool { return !has[t] })
	if loses || !Allows(lookup.New(next.Spec.Proto()), step.Transition) {
		return errNotation
	}
	*d = next
	return nil
}

// write appends lines to their lists of transitions, applies the further edits, and parses the result into d.
func (d *Draft) write(lines []transitionLine, edits ...textEdit) error {
	data, err := d.doc.addTransitionLines(lines, edits...)
	if err != nil {
		return err
	}
	if err := d.read(data); err != nil {
		return invalidResult(err)
	}
	return nil
}

// addState adds a state to which no transition leads, unless the system has it. A specification knows a state only by its transitions, so
// the state gets a loop.
func (d *Draft) addState(at systemState, comment string) error {
	if slices.Contains(at.system.States(), at.state) {
		return nil
	}
	return d.write([]transitionLine{{at.part, spec.Transition{From: at.state, Action: at.state, To: at.state}, false, comment}})
}

// addBeginning lets instances begin in a further state, by an internal step from a state before all others. An internal step from the
// old initial state would also allow every instance there to skip ahead.
func (d *Draft) addBeginning(at systemState, comment string) error {
	if Allows(lookup.New(at.system.Proto()), spec.Transition{Action: spec.Initialisation, To: at.state}) {
		return nil
	}
	initial := at.system.InitialState
	internal := func(from, to string) transitionLine {
		return transitionLine{at.part, spec.Transition{From: from, Action: spec.Internal, To: to}, false, comment}
	}
	if onlyBegins(at.system) {
		return d.write([]transitionLine{internal(initial, at.state)})
	}
	start := "start"
	for start == at.state || slices.Contains(at.system.States(), start) {
		start += "_"
	}
	edits, err := d.doc.setField(d.doc.system(at.part), "initial_state", d.doc.scalar(start), "")
	if err != nil {
		return err
	}
	d.Changes = append(d.Changes, fmt.Sprintf("the new initial state %q stands for %q or %q", start, initial, at.state))
	d.Warnf("an instance that begins without naming its state is now in %q, and may go on as from %q too", start, at.state)
	return d.write([]transitionLine{internal(start, initial), internal(start, at.state)}, edits...)
}

// onlyBegins reports whether the initial state only chooses among beginnings: internal steps leave it, and no other move touches it.
func onlyBegins(s *spec.Specification) bool {
	chooses := false
	for _, t := range s.Moves() {
		leaves := t.From == s.InitialState
		if t.To == s.InitialState || leaves && t.Action != spec.Internal {
			return false
		}
		chooses = chooses || leaves
	}
	return chooses
}
