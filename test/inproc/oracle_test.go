package inproc

import (
	"slices"
	"strings"
	"time"
)

// This file is a second opinion on "model: specification". It follows the manual, searches lists instead of building
// tables, and must import nothing of Spex.

const (
	internalAction = "__internal__"
	initAction     = "__initialisation__"
)

type move struct{ from, action, to string }

// rulebook is one version of a specification.
type rulebook struct {
	// parts has one element if the specification has no parts. Each begins in the source of its first move.
	parts [][]move
	// accepted has the end of each acceptance, or the zero time.
	accepted map[move]time.Time
	// seen is nil until the model is sealed. Then it has the allowed steps of this version before the seal.
	seen map[move]bool
	// perhapsSeen has the actions of steps before the seal that were judged in another version or state.
	perhapsSeen []string
}

func distinct(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

func (r *rulebook) initial() string {
	var names []string
	for _, p := range r.parts {
		names = append(names, p[0].from)
	}
	return strings.Join(names, ", ")
}

func (r *rulebook) knows(state string) bool {
	return slices.EqualFunc(r.parts, strings.Split(state, ", "), func(p []move, name string) bool {
		return slices.ContainsFunc(p, func(m move) bool { return m.from == name || m.to == name })
	})
}

func (r *rulebook) actions() (list []string) {
	for _, m := range slices.Concat(r.parts...) {
		list = append(list, m.action)
	}
	return distinct(list)
}

func hasAction(part []move, action string) bool {
	return slices.ContainsFunc(part, func(m move) bool { return m.action == action })
}

// movePart returns where an action of one part leads from some states of the whole.
func (r *rulebook) movePart(part int, action string, states ...string) (next []string) {
	for _, state := range states {
		for _, m := range r.parts[part] {
			if names := strings.Split(state, ", "); m.action == action && m.from == names[part] {
				names[part] = m.to
				next = append(next, strings.Join(names, ", "))
			}
		}
	}
	return next
}

// direct returns the targets of an action without unreported steps.
func (r *rulebook) direct(state, action string) []string {
	if !r.knows(state) {
		return nil
	}
	var targets []string
	together := []string{state}
	for i, p := range r.parts {
		if action == internalAction {
			targets = append(targets, r.movePart(i, action, state)...)
		} else if hasAction(p, action) {
			together = r.movePart(i, action, together...)
			targets = together
		}
	}
	return distinct(targets)
}

// reach returns the states, and all that any number of these actions leads to.
func (r *rulebook) reach(states []string, actions ...string) []string {
	states = distinct(states)
	for i := 0; i < len(states); i++ {
		for _, action := range actions {
			for _, to := range r.direct(states[i], action) {
				if !slices.Contains(states, to) {
					states = append(states, to)
				}
			}
		}
	}
	return states
}

// delayed returns the targets of an action that may follow unreported steps.
func (r *rulebook) delayed(state, action string) (targets []string) {
	for _, from := range r.reach([]string{state}, internalAction) {
		targets = append(targets, r.direct(from, action)...)
	}
	return distinct(targets)
}

// targets returns all states that a program may report with an action.
func (r *rulebook) targets(state, action string) []string {
	switch {
	case action == initAction:
		return r.reach([]string{r.initial()}, internalAction)
	case action == internalAction && r.knows(state):
		return r.reach([]string{state}, internalAction)
	}
	return r.reach(r.delayed(state, action), internalAction)
}

func (r *rulebook) acceptedTargets(state, action string) (targets []string) {
	for m := range r.accepted {
		if m.from == state && m.action == action {
			targets = append(targets, m.to)
		}
	}
	return distinct(targets)
}

func (r *rulebook) enables(state, action string) bool {
	return len(r.delayed(state, action))+len(r.acceptedTargets(state, action)) > 0
}

// resemblesSeen reports whether unreported steps or other versions leave it open if a step was seen before the seal.
func (r *rulebook) resemblesSeen(m move) bool {
	if slices.Contains(r.perhapsSeen, m.action) {
		return true
	}
	for seen := range r.seen {
		for _, from := range r.reach([]string{seen.from}, internalAction) {
			if seen.action != m.action || !slices.Contains(r.reach([]string{m.from}, internalAction), from) {
				continue
			}
			if targets := r.targets(from, m.action); slices.Contains(targets, m.to) && slices.Contains(targets, seen.to) {
				return slices.Contains(r.actions(), internalAction)
			}
		}
	}
	return m.action == internalAction
}

// judge returns the conformance of a step, and the name of the rule that decides it.
func (r *rulebook) judge(m move) (conformance, rule string) {
	_, accepted := r.accepted[m]
	targets, begins := r.targets(m.from, m.action), m.action == initAction
	specified := slices.Contains(r.direct(m.from, m.action), m.to) || begins && m.to == r.initial()
	switch {
	case accepted:
		return "ok", "accepted"
	case begins && !slices.Contains(targets, m.to):
		return "forbidden", "wrong initial state"
	case !begins && !r.knows(m.from):
		return "forbidden", "unknown source"
	case len(targets) == 0 && !slices.Contains(r.actions(), m.action):
		return "forbidden", "unknown action"
	case len(targets) == 0:
		return "forbidden", "wrong action"
	case !r.knows(m.to):
		return "forbidden", "misspelled target"
	case !slices.Contains(targets, m.to):
		return "forbidden", "wrong target"
	case m.action == internalAction && m.from == m.to && !specified:
		return "new", "internal step in place"
	case !begins && len(r.parts) > 1 && !slices.Contains(r.reach([]string{r.initial()}, r.actions()...), m.from):
		return "new", "unreachable combination"
	case r.seen != nil && !r.seen[m] && r.resemblesSeen(m):
		return "ok or new", "perhaps seen before the seal"
	case r.seen != nil && !r.seen[m]:
		return "new", "not seen before the seal"
	case !specified:
		return "ok", "unreported internal step"
	}
	return "ok", "specified"
}

// choices returns where a step without a state may go.
func (r *rulebook) choices(state, action string) []string {
	names, delayed := strings.Split(state, ", "), r.delayed(state, action)
	for i, p := range r.parts {
		if !hasAction(p, action) { // such a part stays where it is
			delayed = slices.DeleteFunc(delayed, func(to string) bool { return strings.Split(to, ", ")[i] != names[i] })
		}
	}
	for _, list := range [][]string{r.direct(state, action), delayed, r.acceptedTargets(state, action)} {
		if len(list) > 0 {
			return list
		}
	}
	if !r.knows(state) || action == internalAction {
		return []string{state}
	}
	return []string{r.strayTarget(state, action)}
}

// strayTarget returns where a forbidden step without a state goes. The parts that can take the action do so. If none
// can, each goes where the action always leads, if that lies ahead of it. Nothing moves if a part has a choice.
func (r *rulebook) strayTarget(state, action string) string {
	names, possible := strings.Split(state, ", "), false
	for i := range r.parts {
		possible = possible || len(r.movePart(i, action, state)) > 0
	}
	for i, p := range r.parts {
		var targets []string
		changes := false
		for _, m := range p {
			if m.action == action && (!possible || m.from == names[i]) {
				targets, changes = append(targets, m.to), changes || m.from != m.to
			}
		}
		if changes && len(distinct(targets)) > 1 {
			return state
		} else if changes && liesAhead(p, move{names[i], action, targets[0]}) {
			names[i] = targets[0]
		}
	}
	return strings.Join(names, ", ")
}

// liesAhead reports whether a part could still reach the target of a step. In a cycle, it must be able to reach a move with that action.
func liesAhead(part []move, step move) bool {
	alone := &rulebook{parts: [][]move{part}}
	after := func(state string) []string { return alone.reach([]string{state}, alone.actions()...) }
	if !slices.Contains(after(step.to), step.from) {
		return slices.Contains(after(step.from), step.to)
	}
	return slices.ContainsFunc(part, func(m move) bool {
		return m.action == step.action && m.from != m.to && slices.Contains(after(step.from), m.from)
	})
}

// sentStep is a request. Its state and its cause may be empty.
type sentStep struct{ request, action, state, cause string }

// ruling is what the oracle expects of a stored step.
type ruling struct {
	move
	request, conformance, rule string
	// origin is the number of the step that explains this one, or 0. With consequence, this one counts under it.
	origin      int
	consequence bool
}

// oracleRun is what the oracle expects of an instance.
type oracleRun struct {
	id    string
	rules *rulebook
	steps []ruling
	held  []sentStep
	lost  []string
	// lacks is set once a step was refused or lost, and undecided once a forbidden or new step has followed, which that step might explain.
	lacks, undecided bool
}

// decides reports whether the oracle knows the results of some further requests. Missing steps have an oracle in package fsm.
func (o oracleRun) decides(list []sentStep) bool {
	o.steps, o.held, o.lost = slices.Clone(o.steps), slices.Clone(o.held), nil
	for _, s := range list {
		o.receive(s)
	}
	o.endHolds()
	return !o.undecided
}

func (o *oracleRun) state() string {
	if len(o.steps) == 0 {
		return ""
	}
	return o.steps[len(o.steps)-1].to
}

// seq returns the number of the step of a request, or 0.
func (o *oracleRun) seq(request string) int {
	return 1 + slices.IndexFunc(o.steps, func(s ruling) bool { return s.request == request })
}

func (o *oracleRun) heldAt(request string) int {
	return slices.IndexFunc(o.held, func(s sentStep) bool { return s.request == request })
}

// receive returns "stored", "held" or "refused".
func (o *oracleRun) receive(s sentStep) string {
	switch {
	case o.heldAt(s.request) >= 0:
		return "held"
	case o.seq(s.request) > 0:
		return "stored"
	case s.cause != "" && o.seq(s.cause) == 0:
		o.held = append(o.held, s)
		return "held"
	case o.store(s):
		return "stored"
	}
	return "refused"
}

func (o *oracleRun) store(s sentStep) bool {
	r := ruling{move: move{o.state(), s.action, s.state}, request: s.request}
	if r.to == "" {
		choices := o.rules.choices(r.from, r.action)
		if len(choices) > 1 {
			o.lacks = true
			return false
		}
		r.to = choices[0]
	}
	r.conformance, r.rule = o.rules.judge(r.move)
	o.undecided = o.undecided || o.lacks && r.conformance != "ok"
	idle := r.action == internalAction && r.from == r.to
	if seq := o.seq(s.cause); seq > 0 && !idle && r.conformance != "forbidden" {
		if then := o.steps[seq-1].to; o.rules.knows(then) && !o.rules.enables(then, r.action) {
			r.conformance, r.rule = "forbidden", "not enabled after its cause"
		}
	}
	if r.rule == "unknown source" {
		r.origin = len(o.steps)
		if last := o.steps[r.origin-1]; last.consequence || last.origin > 0 && last.from == last.to {
			r.origin = last.origin
		}
		_, accepted := o.rules.accepted[o.steps[r.origin-1].move]
		r.consequence = o.steps[r.origin-1].conformance == "forbidden" && !accepted
	}
	o.steps = append(o.steps, r)
	if i := slices.IndexFunc(o.held, func(h sentStep) bool { return h.cause == s.request }); i >= 0 {
		o.release(i)
	}
	return true
}

func (o *oracleRun) release(i int) {
	s := o.held[i]
	o.held = slices.Delete(o.held, i, i+1)
	if !o.store(s) {
		o.lost = append(o.lost, s.request)
	}
}

// endHolds releases all held steps, causes first.
func (o *oracleRun) endHolds() {
	for len(o.held) > 0 {
		i := 0
		for o.heldAt(o.held[i].cause) >= 0 {
			i = o.heldAt(o.held[i].cause)
		}
		o.release(i)
	}
}
