package spec

import (
	"fmt"
	"strings"
)

// parts checks each part like a separate specification, and then how the parts wait for each
// other.
func (l *linter) parts() {
	together := l.together()
	var all []Transition
	for i, p := range l.s.Parts {
		all = append(all, p.Transitions...)
		alone := &linter{s: p.alone()}
		alone.initial()
		alone.star()
		alone.nondeterminism()
		alone.loops()
		alone.similarStates()
		for _, f := range alone.findings {
			l.add(f.Severity, f.Code, fmt.Sprintf("in part %s: %s", quote(p.Name), f.Message), f.Hint)
		}
		for _, state := range alone.s.States() {
			if !together[i][state] {
				l.add(Warning, "UNREACHABLE_STATE", fmt.Sprintf("part %s never reaches state %s", quote(p.Name), quote(state)),
					"add the missing transition, or find the action on the way that waits for another part forever")
			}
		}
	}
	l.deadlocks()
	names := &linter{s: &Specification{Transitions: all}, findings: l.findings}
	names.looksInternal()
	names.similarActions()
	names.spaces()
	l.findings = names.findings
}

// together returns the states that each part reaches when all parts run side by side.
func (l *linter) together() []map[string]bool {
	seen := make([]map[string]bool, len(l.s.Parts))
	for i := range seen {
		seen[i] = map[string]bool{}
	}
	for _, combined := range l.s.States() {
		for i, state := range strings.Split(combined, stateSeparator) {
			seen[i][state] = true
		}
	}
	return seen
}

// deadlocks reports combined states that no step leaves, although a part still waits there for an
// action.
func (l *linter) deadlocks() {
	leaving := make([]map[string]string, len(l.s.Parts)) // for each part: one action of each state that has any
	for i, p := range l.s.Parts {
		leaving[i] = map[string]string{}
		for _, t := range p.alone().Moves() {
			leaving[i][t.From] = t.Action
		}
	}
	first, count := "", 0
	for _, end := range l.s.Terminal() {
		for i, state := range strings.Split(end, stateSeparator) {
			if action, ok := leaving[i][state]; ok {
				if count++; count == 1 {
					first = fmt.Sprintf("in state %s nothing can happen any more, and part %s waits there for others to take %s", quote(end), quote(l.s.Parts[i].Name), quote(action))
				}
				break
			}
		}
	}
	if count > 1 {
		first += fmt.Sprintf("; there are %d such states", count)
	}
	if count > 0 {
		l.add(Warning, "DEADLOCK", first, "lead every part that has the action to it, or rename it where it means something else")
	}
}
