package fsm

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// This file has the cases of previous values and of for_every that testdata/order cannot express.

const (
	rises       = "{name: rises, action: take, require: data.n > last.n}"
	risesPerKey = "{name: rises, action: take, per: [k], require: data.n > last.n}"
	allTaken    = "{name: taken, action: lock, for_every: [k], require: count.take >= count.put}"
	allEmpty    = "{name: empty, action: lock, for_every: [k], require: last.n == 0}"
)

// found returns the kinds of the findings of a new step of the instance a.
func (w *tills) found(step string) []string { return kinds(w.step("a", step).Findings.List()) }

// stepForKeys sends a step for each of so many keys, in one entry.
func (w *tills) stepForKeys(step string, keys int) {
	var cmds []*statev1.Command
	for i := range keys {
		cmds = append(cmds, w.command("a", fmt.Sprintf("%s k%04d", step, i)))
	}
	w.Entry(cmds...)
}

func TestFurtherKeysHaveNoPreviousValue(t *testing.T) {
	w := newTills(t, byName+withRules(risesPerKey, allEmpty))
	w.begin("a")
	w.stepForKeys("put 0", spec.MaxKeys+1)
	w.want("a key that has room", w.found("take 0 k0000"), "[rises broken]")
	for range 2 {
		w.want("a further key", w.found("take 0 further"), "[rises limit]")
	}
	w.want("every key", w.found("lock"), "[empty limit]")
}

func TestOneFindingNamesTwentyKeys(t *testing.T) {
	w := newTills(t, byName+withRules(allTaken))
	w.begin("a")
	w.stepForKeys("put 1", 23)
	found := w.step("a", "lock").Findings.List()
	w.want("findings, named keys, more keys", []any{len(found), len(found[0].FailedKeys), found[0].MoreFailedKeys}, "[1 20 3]")
}

func TestADeadlineCannotHaveForEvery(t *testing.T) {
	parse := func(keys string) error {
		_, err := compile.Parse("till", []byte(till+withRules("{name: r, action: put, "+keys+": [k], expect: take, within: 1m}")))
		return err
	}
	if withPer, withEvery := parse("per"), parse("for_every"); withPer != nil || withEvery == nil {
		t.Errorf("with per: %v; with for_every: %v", withPer, withEvery)
	}
}

func TestErasureReachesFailedKeysAndPreviousValues(t *testing.T) {
	const same = "{name: same, action: take, require: data.k == last.k}"
	for name, erase := range map[string]func(*tills){
		"by its identifier": func(w *tills) { w.Do(machinetest.EraseCommand(1, "a")) },
		"after its end": func(w *tills) {
			w.Do(deleteCommand(Key{Namespace: "default", ID: "a"}, &statev1.DeleteInstance{}))
			w.Do(machinetest.EraseEndedCommand(1, "default"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTills(t, byName+"history_limit: 1\n"+withRules(allTaken, allEmpty, same))
			w.begin("other", "put 1 public", "lock")
			w.begin("a", "put 1 secret", "lock", "unlock")
			if recall := w.s.loadRecord(Key{Namespace: "default", ID: "a"}).Live.Rules.GetRecall(); !strings.Contains(recall.String(), "secret") {
				t.Fatal("the rules do not recall the value")
			}
			w.want("before", w.quotes("secret"), "[RULE_BROKEN RULE_BROKEN]")
			kept := w.Mentions("public")
			erase(w)
			w.want("the values that stay", []int{w.Mentions("secret"), w.Mentions("public") - kept}, "[0 0]")
			w.reload()
		})
	}
}

func TestADryRunOfPreviousValuesAndKeys(t *testing.T) {
	for _, c := range []struct {
		name, old, rule string
		steps           []string
		want            string
	}{
		{"a previous value", "", rises, []string{"put 5", "take 6", "take 6", "take 7"}, "[forbidden4]"},
		{"every key", "", allTaken, []string{"put 1 a", "put 1 b", "take 1 a", "take 1 a", "lock"}, "[forbidden6]"},
		{"a history without the value", "history_limit: 2\n", rises, []string{"put 5", "take 4", "take 3"}, "[forbidden4 unchecked3]"},
		{"a history without the key", "history_limit: 2\n", allTaken, []string{"put 1 a", "take 1 b", "lock"}, "[unchecked4]"},
	} {
		w := newTills(t, byName+c.old)
		w.begin("a", c.steps...)
		_, differences := w.try(byName+withRules(c.rule), 100)
		w.want(c.name, differences, c.want)
	}
}

// The history lacks the records that were no step, so its values confirm a step, but do not refute one.
func TestADryRunOfAHistoryOfStates(t *testing.T) {
	w := newTills(t, byName)
	w.begin("a", "put 5", "take 6", "take 6")
	w.Do(seen("a", "locked", &statev1.Observation{}))
	_, differences := w.try(byName+withRules(rises), 100)
	w.want("differences", differences, "[unchecked4]")
}

func TestADryRunKnowsOfAStepThatCouldNotTakeItsPlace(t *testing.T) {
	w := newTills(t, "")
	w.begin("a")
	start := w.Now
	w.Now = start.Add(time.Minute)
	w.stepAt("a", "put 1 x", start.Add(10*time.Second), false)
	w.stepAt("a", "lock", start.Add(40*time.Second), false)
	w.stepAt("a", "unlock", start.Add(50*time.Second), false)
	w.stepAt("a", "take 0 x", start.Add(20*time.Second), false)
	_, differences := w.try(withRules(allTaken, allEmpty), 100)
	w.want("differences", differences, "[unchecked3]")
}

func TestARestoreKeepsPreviousValuesAndKeys(t *testing.T) {
	const opened, asked = "begin; open data=b:10 t=2s; ", "begin; ask data=r:ann t=2s; "
	playRentals(t, FeatureLevel, []rentalCase{
		{name: "a right balance", file: "purse", script: opened + "move; put data=n:1,b:11"},
		{name: "a wrong balance", file: "purse", script: opened + "move; put data=n:1,b:99", want: "adds"},
		{name: "a lost step may explain it", file: "purse", script: opened + "restore; put data=n:1,b:99", want: "(lacks) (excused)"},
		{name: "but not the next", file: "purse", script: opened + "restore; note; note data=b:5; put data=n:1,b:99", want: "adds (lacks)"},
		{name: "an open review", file: "review", script: asked + "move; sign", want: "all"},
		{name: "a lost step may have closed it", file: "review", script: asked + "restore; sign", want: "(lacks) (excused)"},
	})
}
