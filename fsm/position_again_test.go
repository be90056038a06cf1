package fsm

import (
	"fmt"
	"testing"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func TestASecondReadingCountsOnce(t *testing.T) {
	// counts reads some states for a specification several times, and returns what the shard has counted.
	counts := func(name string, level uint32, readings int64) string {
		l, s := newShardLog(t)
		l.Level = level
		l.Do(installFile(t, name))
		key := SpecKey{Namespace: "default", Name: name, Version: 1}
		for run := range readings {
			transitions := s.judge.Spec(key).Definition.GetTransitions()
			state := s.judge.Spec(key).Definition.GetInitialState()
			l.Do(readingOf(name, "", state, 0, run))
			for n := range 2 * len(transitions) { // some of these steps are forbidden
				next := transitions[n%len(transitions)]
				l.Do(readingOf(name, next.Action, next.To, uint64(n+1), run))
			}
		}
		found := map[string]int64{}
		for _, d := range s.judge.Spec(key).Deviations.Items() {
			found[fmt.Sprint("deviation ", d.T)] = int64(d.Count + d.Consequences - d.Withdrawn - d.WithdrawnConsequences)
		}
		for e := range s.judge.Ledger.All() {
			if !onlyInAccounts(e) { // each reading is received
				found[fmt.Sprint(e.Key)] = int64(e.Count - e.Withdrawn)
			}
		}
		for _, tally := range s.Tallies(key, false, l.Now) {
			found[fmt.Sprint(machine.TransitionOf(tally.Transition))] = int64(tally.Count - tally.Withdrawn)
		}
		for i, c := range s.judge.Spec(key).RuleCounts {
			found[fmt.Sprint("passed ", i)] = int64(c.Passed - c.PassedWithdrawn)
			found[fmt.Sprint("unchecked ", i)] = int64(c.Unchecked - c.UncheckedWithdrawn)
			found[fmt.Sprint("violated ", i)] = int64(c.Broken + c.Overdue - c.Withdrawn)
		}
		return fmt.Sprint(found)
	}
	for _, name := range []string{"door", "invoice", "job", "noted", "order", "parcel", "payment", "sale", "shop", "taught"} {
		if once, thrice := counts(name, feature.ReadAgain, 1), counts(name, feature.ReadAgain, 3); once != thrice {
			t.Errorf("%s: one reading counts\n%s\nand three count\n%s", name, once, thrice)
		}
	}
	if counts("job", feature.Readings, 1) == counts("job", feature.Readings, 2) {
		t.Error("the result of a released level has changed")
	}
}

// readingOf is a line of a log in a run. Each run but the first reads again.
func readingOf(spec, action, state string, line uint64, run int64) *statev1.Command {
	cmd := ingested("a", state, line, 0, rereading(run))
	step := cmd.GetStep()
	step.Action, step.Data = action, string(rules.DataOf(map[string]string{"n": fmt.Sprint(line % 3)}))
	step.Observation.Spec = spec
	if line == 0 {
		step.Observation.Mode = statev1.Observation_MODE_BEGINS
	}
	return cmd
}
