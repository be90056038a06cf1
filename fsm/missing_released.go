package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// legacyMissingBefore is missingBefore below feature.Bounds. A mark that names the action comes first.
func (x faultExcuser) legacyMissingBefore(seq uint64) *rules.LegacyMissingSteps {
	missing, mayHave := x.missingStepsBefore(seq, x.in.history.at(seq)), x.in.possible.GetActions()
	since := func(earlier uint64) (unnamed *statev1.MissingStep) {
		for _, m := range slices.Backward(missing.After(x.since(earlier))) {
			if len(m.Actions) > 0 {
				return m
			}
			unnamed = m
		}
		return unnamed
	}
	withAction := func(action string) (unnamed *statev1.MissingStep) {
		for _, m := range slices.Backward(missing) {
			if slices.Contains(m.Actions, action) {
				return m
			}
			if len(m.Actions) == 0 && slices.Contains(mayHave, action) {
				unnamed = m
			}
		}
		return unnamed
	}
	return &rules.LegacyMissingSteps{Action: withAction, Since: since}
}
