package spec

import (
	"fmt"
	"slices"
	"strings"
)

// Part is one of several transition systems that run side by side. Parts that have the same
// action take it together. Every other action, and each internal step, is taken by one part
// alone.
type Part struct {
	// Name identifies the part in messages.
	Name string
	// InitialState is the state in which the part begins. If it is empty, Normalize sets it to the
	// source of the first transition.
	InitialState string
	// Transitions are in the order of their declaration, without duplicates. The names of
	// their states must not contain ", ", which joins the states of the parts.
	Transitions []Transition
	// Stays are the actions that keep the state of the part. Normalize puts their loops at the end of Transitions.
	Stays []Stay
}

// alone returns the part as a system of its own.
func (p Part) alone() *Specification {
	return &Specification{InitialState: p.InitialState, Transitions: p.Transitions, Stays: p.Stays}
}

// normalizeParts computes the initial state and the transitions that the parts have together. It
// ignores errors in the parts, which Validate reports.
func (s *Specification) normalizeParts() {
	if len(s.Parts) == 0 {
		s.Parts = nil
		return
	}
	s.Parts = slices.Clone(s.Parts) // a copy of the specification may share the parts
	for i := range s.Parts {
		p := &s.Parts[i]
		p.InitialState, p.Transitions = normalizeSystem(p.InitialState, p.Transitions, p.Stays)
	}
	initial, together, err := compose(s.Parts)
	if err != nil {
		return
	}
	if s.InitialState == "" {
		s.InitialState = initial
	}
	if len(s.Transitions) == 0 || differ(s.Transitions, together) == nil {
		s.Transitions = together
	}
}

// validateParts checks the parts, and that the specification has the initial state and the
// transitions of the parts together.
func (s *Specification) validateParts() error {
	if len(s.Parts) == 0 {
		return nil
	}
	if len(s.Stays) > 0 {
		return malformed("stays", "has an element outside of the parts", staysInParts)
	}
	initial, together, err := compose(s.Parts)
	if err != nil {
		return err
	}
	if s.InitialState != initial {
		return &FieldError{Field: "initial_state", Problem: fmt.Sprintf("is %s, but the parts begin in %s", quote(s.InitialState), quote(initial)),
			Hint: "leave it out, and give the parts their initial_state", Kind: Malformed}
	}
	return differ(s.Transitions, together)
}

// differ returns an error that states how the given transitions differ from those of the parts
// together; nil means that at most their order differs.
func differ(given, together []Transition) error {
	if slices.Equal(given, together) {
		return nil
	}
	first := func(list, others []Transition) string {
		have := make(map[Transition]bool, len(others))
		for _, t := range others {
			have[t] = true
		}
		for _, t := range list {
			if !have[t] {
				return t.String()
			}
		}
		return ""
	}
	problem := ""
	if t := first(given, together); t != "" {
		problem = "have " + t + ", which the parts do not allow together"
	} else if t := first(together, given); t != "" {
		problem = "lack " + t + ", which the parts allow together"
	} else if len(given) == len(together) {
		return nil
	} else {
		problem = "repeat some of the transitions that the parts have together"
	}
	return &FieldError{Field: "transitions", Problem: problem, Hint: "give only the parts, from which the transitions are computed", Kind: Malformed}
}

// checkParts checks each part separately.
func checkParts(parts []Part) error {
	if len(parts) > MaxParts {
		return &FieldError{Field: "parts", Problem: fmt.Sprintf("are %d, the limit is %d", len(parts), MaxParts), Hint: "write some of them as specifications of their own", Kind: Limit}
	}
	total := 0
	for i, p := range parts {
		field := fmt.Sprintf("parts[%d]", i)
		if err := checkText(field+".name", p.Name, MaxNameBytes); err != nil {
			return err
		}
		if k := slices.IndexFunc(parts[:i], func(o Part) bool { return o.Name == p.Name }); k >= 0 {
			return &FieldError{Field: field + ".name", Problem: fmt.Sprintf("%s is also the name of parts[%d]", quote(p.Name), k), Hint: "give each part its own name", Kind: Malformed}
		}
		if total += len(p.Transitions); total > MaxTransitions {
			return tooManyInParts()
		}
		if err := checkPart(field, p); err != nil {
			return err
		}
	}
	return nil
}

func tooManyInParts() error {
	return &FieldError{Field: "parts", Problem: fmt.Sprintf("have more than %d transitions, which is the limit", MaxTransitions), Hint: "split the specification", Kind: Limit}
}

func checkPart(field string, p Part) error {
	if err := checkStays(field+".stays", p.InitialState, p.Transitions, p.Stays); err != nil {
		return err
	}
	if len(p.Transitions) == 0 {
		return &FieldError{Field: field, Problem: fmt.Sprintf("(%s) has no transitions", quote(p.Name)), Hint: "add some, or remove the part", Kind: Malformed}
	}
	if err := checkTransitions(field+".transitions", p.Transitions); err != nil {
		return err
	}
	if err := CheckState(field+".initial_state", p.InitialState); err != nil {
		return err
	}
	for _, state := range p.alone().States() {
		if strings.Contains(state, stateSeparator) {
			return &FieldError{Field: field, Problem: fmt.Sprintf("(%s) has the state %s, but %q separates the states of the parts in a combined state", quote(p.Name), quote(state), stateSeparator),
				Hint: "write the state without the separator", Kind: Malformed}
		}
	}
	return nil
}

// Refusal is a part that does not allow an action in its state.
type Refusal struct {
	Part, State string
}

// Takers returns the parts that take a step between two combined states, or nil if the parts do not
// allow the step. The specification need not be able to reach the first state: the states of the
// other parts do not matter, and may even be unknown.
func (s *Specification) Takers(step Transition) []string {
	from, to := strings.Split(step.From, stateSeparator), strings.Split(step.To, stateSeparator)
	if len(s.Parts) == 0 || len(from) != len(s.Parts) || len(to) != len(s.Parts) {
		return nil
	}
	var takers []string
	for i, p := range s.Parts {
		stays, has := from[i] == to[i], slices.ContainsFunc(p.Transitions, func(t Transition) bool { return t.Action == step.Action })
		takes := has && slices.Contains(p.Transitions, Transition{From: from[i], Action: step.Action, To: to[i]})
		switch {
		case !takes && (!stays || has && step.Action != Internal):
			return nil
		case takes && step.Action == Internal && step.From != step.To && stays:
			// Another part takes the internal step.
		case takes:
			takers = append(takers, p.Name)
		}
	}
	if step.Action != Internal {
		return takers
	}
	if len(takers) > 1 && step.From != step.To {
		return nil // no two parts take an internal step together
	}
	return takers[:min(len(takers), 1)]
}

// Refusals returns the parts that forbid a visible action in a combined state: they have the
// action, but cannot take it in their own state, not even after their own internal steps. It
// returns none when no part forbids the action, or when state is not a combined state of the parts.
// The states of parts that do not have the action may be unknown.
func (s *Specification) Refusals(state, action string) []Refusal {
	states := strings.Split(state, stateSeparator)
	if len(s.Parts) == 0 || len(states) != len(s.Parts) || action == Internal {
		return nil
	}
	var out []Refusal
	for i, p := range s.Parts {
		known, refuses := p.refuses(states[i], action)
		switch {
		case !refuses:
		case !known:
			return nil
		default:
			out = append(out, Refusal{Part: p.Name, State: states[i]})
		}
	}
	return out
}

// refuses reports whether the part knows the state, and whether it has the action but
// cannot take it from there.
func (p Part) refuses(state, action string) (known, refuses bool) {
	internal := map[string][]string{}
	able := map[string]bool{}
	known = p.InitialState == state
	for _, t := range p.Transitions {
		known = known || t.From == state || t.To == state
		switch t.Action {
		case Internal:
			internal[t.From] = append(internal[t.From], t.To)
		case action:
			able[t.From] = true
		}
	}
	seen := map[string]bool{state: true}
	for todo := []string{state}; len(todo) > 0; todo = todo[1:] {
		if able[todo[0]] {
			return known, false
		}
		for _, to := range internal[todo[0]] {
			if !seen[to] {
				seen[to] = true
				todo = append(todo, to)
			}
		}
	}
	return known, len(able) > 0
}
