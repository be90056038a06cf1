package fsm

import (
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// playStates applies the records of a mapping that has only states. "-" deletes the row, a duration lets the timers act after that time,
// and "!" before a record means that the mapping has asked for its effect.
func (r *rental) playStates(script string) {
	for i, word := range strings.Fields(script) {
		if pause, err := time.ParseDuration(word); err == nil {
			r.now = r.now.Add(pause)
			r.fireDue()
			continue
		}
		r.now = r.now.Add(time.Second)
		state, asked := strings.CutPrefix(word, "!")
		o := &statev1.Observation{
			Mode: statev1.Observation_MODE_ADOPT, Spec: "rental", SpecVersion: 1,
			Position: &typesv1.Position{Source: "db", Major: uint64(i + 1), Global: true}, Reading: &typesv1.Reading{Mapping: 1, Unasked: !asked},
		}
		switch {
		case state == "-":
			o.Mode, state = statev1.Observation_MODE_FORGET, ""
		case state == "new":
			o.Mode, state = statev1.Observation_MODE_BEGINS, "open"
		case !asked:
			o.Reading.Loops = r.shard.judge.Spec(rentalSpec).Table().Loops(state, false)
		}
		c := &statev1.Step{Key: rentalKey.Proto(), ToState: state, Observation: o, EventTime: r.now.UnixNano()}
		r.apply(&statev1.Command{Kind: &statev1.Command_Step{Step: c}})
	}
}

// listedDrops names what the ledger counts as faults, and as not checked for want of a step.
func (r *rental) listedDrops() string {
	var names []string
	entries, _ := r.shard.Ledger("default", "rental")
	for _, e := range entries {
		switch outcome, _ := e.Outcome(); {
		case e.Count == e.Withdrawn:
		case e.Kind == ledger.Broken, e.Kind == ledger.Timeout:
			names = append(names, "fault")
		case e.Kind == ledger.Possible:
			names = append(names, "possible")
		case outcome == ledger.DeletedEarly, outcome == ledger.SameState, outcome == ledger.AdoptedUnasked:
			names = append(names, outcome.String())
		}
	}
	return strings.Join(names, " ")
}

func TestRecordsWithoutAStepAreListedIfACheckNeedsThem(t *testing.T) {
	for _, c := range []struct{ name, script, before, want string }{
		{"deleted with a timeout", "!taken -", "", "deleted_early"},
		{"deleted on purpose", "!taken !-", "", ""},
		{"deleted without a timeout", "new -", "", ""},
		{"deleted when finished", "!taken closed -", "", ""},
		{"deleted when overdue", "!taken 61m -", "fault", "fault"},
		{"pruned with a timeout", "!taken 11m", "", "deleted_early"},
		{"pruned when finished", "!taken closed 11m", "", ""},
		{"a loop that a rule counts", "new open", "", "same_state"},
		{"a loop after pruning", "new 11m open", "", "same_state"},
		{"a loop that may have kept a rule", "new open taken", "fault", "same_state possible"},
		{"a loop that the mapping rules out", "new !open taken", "fault", "fault"},
		{"a loop without a rule", "!taken taken closed closed", "", ""},
		{"adopted by default", "taken", "", "adopted_unasked"},
		{"adopted in the initial state", "open", "", ""},
	} {
		for level, want := range map[uint32]string{feature.ListedDrops - 1: c.before, feature.ListedDrops: c.want} {
			r := newRental(t, "deposit", level)
			r.playStates(c.script)
			if got := r.listedDrops(); got != want {
				t.Errorf("%s, level %d: %q, want %q", c.name, level, got, want)
			}
		}
	}
}

func TestAProgramThatRepeatsAStateWithDataMayHaveTakenAStep(t *testing.T) {
	for script, want := range map[string]string{
		"begin; ->paid t=10s; ->paid n=5 t=20s": "same_state",
		"begin; ->paid t=10s; ->paid t=20s":     "",
		"begin; ->paid n=5 t=20s; pay t=10s":    "same_state",
		"begin; ->paid t=20s; pay t=10s":        "",
	} {
		r := newRental(t, "rental", feature.ListedDrops)
		r.play(script)
		if got := r.listedDrops(); got != want {
			t.Errorf("%s: %q, want %q", script, got, want)
		}
	}
}
