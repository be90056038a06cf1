package fsm

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func retained(timeout, states string) string {
	return "prune_timeout: " + timeout + "\nprunable_states: " + states + "\n"
}

func TestAFinishedInstanceGetsAnotherRetention(t *testing.T) {
	const ends = tillEnded + byName
	for _, c := range []struct {
		name, before, after string
		// outcome is that of the migration two hours after the last step. lives is for how many further hours, up to 10.
		outcome string
		lives   int
	}{
		{"added and over", ends, ends + retained("1h", "terminal"), "expired", 0},
		{"added", ends, ends + retained("5h", "[ended]"), "moved", 3},
		{"shorter", ends + retained("9h", "terminal"), ends + retained("4h", "all"), "moved", 2},
		{"longer", ends + retained("3h", "terminal"), ends + retained("6h", "terminal"), "moved", 4},
		{"removed", ends + retained("3h", "terminal"), ends, "moved", 10},
		{"for other states", ends + retained("3h", "[ended]"), ends + retained("3h", "[locked]"), "moved", 10},
		{"the same", ends + retained("3h", "terminal"), ends + retained("3h", "terminal") + withRules(covered), staysFinished, 1},
		{"none", ends, ends + withRules(covered), staysFinished, 10},
		{"without the state", ends, byName + retained("1h", "terminal"), staysNoState, 10},
		{"without the state, and not for it", ends, byName + retained("1h", "[locked]"), staysFinished, 10},
		{"a new rule expects a step", ends, ends + retained("1h", "terminal") + withRules("{name: again, action: end, expect: put, within: 4h}"), "blocked", 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newTills(t, c.before)
			w.begin("a", "lock", "end")
			w.wait(2 * time.Hour)
			trial, err := w.c.Try("default", w.introduction(c.after))
			if err != nil {
				t.Fatal(err)
			}
			trial.Stop = func() bool { return false }
			trial.Judge = func(*Shard, Case) (*typesv1.Judgement, error) { return nil, fmt.Errorf("no step needs a judge") }
			var tried Tried
			if _, err := trial.Run(w.s, "", 1, w.Now, func(got Tried) bool { tried = got; return true }); err != nil || !tried.ExpiryKnown || tried.Expired != (c.outcome == "expired") {
				t.Errorf("the dry run: %+v, %v", tried, err)
			}

			w.apply(c.after)
			moves, cmd := w.plan()
			if cmd != nil {
				moves = w.Do(cmd).([]Move)
			}
			w.want("the outcome", outcomeOf(moves[0]), c.outcome)
			w.reload()
			lives := 0
			for ; lives < 10; lives++ {
				w.wait(time.Second)
				if w.wait(time.Second); w.view("a") == nil { // the first round may only report a deadline
					break
				}
				w.Now = w.Now.Add(time.Hour)
			}
			w.want("further hours", lives, fmt.Sprint(c.lives))
		})
	}
}

func outcomeOf(m Move) string {
	switch {
	case m.Stays != "":
		return m.Stays
	case m.Expired:
		return "expired"
	case m.PruneBlocked:
		return "blocked"
	}
	return "moved"
}

// The plan is made while the last entry of the shard still has the old level.
func TestFinishedInstancesMoveOnlyAtTheirLevel(t *testing.T) {
	w := &tills{}
	w.log, w.s = newShardLog(t)
	w.catalog, w.c = newFormed(t, 1)
	w.Level = feature.MigrateFinished - 1
	w.apply(tillEnded + byName)
	w.begin("a", "lock", "end")
	w.apply(tillEnded + byName + retained("1h", "terminal"))
	_, cmd := w.plan()

	untouched := &log{&machinetest.EntryLog{TB: t, Machine: NewShard(), Index: w.Index, Now: w.Now, Level: w.Level}}
	if err := untouched.Machine.Restore(bytes.NewReader(machinetest.Dump(t, w.s))); err != nil {
		t.Fatal(err)
	}
	untouched.Do(&statev1.Command{Kind: &statev1.Command_Lead{Lead: &statev1.Lead{}}})
	if got := w.Do(cmd).([]Move)[0]; got.Stays != staysLevel || machinetest.Hash(t, w.s) != machinetest.Hash(t, untouched.Machine) {
		t.Errorf("the entry of an earlier level has changed the state: %+v", got)
	}
	w.Level = 0
	w.want("at the new level", outcomeOf(w.Do(cmd).([]Move)[0]), "moved")
}
