package spec

import (
	"fmt"
	"slices"

	"github.com/spexio/spex/internal/text/wording"
)

func (l *linter) timeouts() {
	if len(l.s.Timeouts) == 0 {
		return
	}
	if unknown := l.s.unknownTimed(); len(unknown) > 0 {
		hint := wording.DidYouMean(unknown[0], l.s.States())
		if hint == "" {
			hint = "such a timeout applies only if programs report a state with this name"
		}
		l.add(Warning, "UNKNOWN_STATE", fmt.Sprintf("timeouts has %s, which the specification does not have", wording.List(unknown, "and")), hint)
	}
	for _, state := range l.s.Terminal() {
		if l.s.Timeouts[state] > 0 && !l.s.TimeoutInTerminalStates {
			l.add(Warning, "TIMEOUT_IN_FINAL_STATE", fmt.Sprintf("no transition leaves state %s, so every instance times out there", quote(state)), "remove it from timeouts")
		}
	}
}

// star reports a state that was probably meant as anyState: no other state leads to it.
func (l *linter) star() {
	if l.s.mentions(anyState) && !slices.ContainsFunc(l.s.Transitions, func(t Transition) bool { return t.To == anyState && t.From != anyState }) {
		l.add(Warning, "STAR_IS_A_STATE", `"*" is the name of one state here`,
			`for any state, write it alone in from, and neither in to nor in the first transition`)
	}
}
