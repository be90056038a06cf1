package fsm

import (
	"testing"
	"time"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// See also testdata/observe/stays.txt.

const tillNotes = "  - {action: note, in: any}\n"

func TestStaysInAGapLeaveTheTimeRunning(t *testing.T) {
	w := newTills(t, "  - {from: locked, action: jam, to: jammed}\n  - {from: jammed, action: scrap, to: gone}\n"+tillNotes+byName+
		"transition_timeout: 5m\n"+withRules("{name: few, action: note, require: count.note < 9}"))
	w.begin("a", "lock", "jam")
	w.wait(4 * time.Minute)
	w.Do(seen("a", "jammed", &statev1.Observation{Mode: statev1.Observation_MODE_RESYNC, Spec: "till", SpecVersion: 1}))
	w.want("the steps", w.view("a").Seq, "4")
	w.wait(2 * time.Minute)
	w.want("the reports", w.news(), "[TIMEOUT 3 ]")
}

func TestFinishedInstancesThatMayStayAreMigrated(t *testing.T) {
	w := newTills(t, tillEnded+tillNotes+byName)
	w.begin("a", "lock", "end", "note")
	w.migrate(tillEnded + tillNotes + byName + withRules("{name: once, action: note, require: count.note == 0}"))
	w.step("a", "note")
	w.want("the reports", w.news(), "[RULE_BROKEN 5 once]")
}

func TestMigrationChangesWhatRestartsTheTime(t *testing.T) {
	const loop, rest = "  - {from: locked, action: note, to: locked}\n", byName + "transition_timeout: 5m\n"
	for _, c := range []struct{ name, from, to, at6, at10 string }{
		{"to a stay", loop, tillNotes, "[TIMEOUT 2 ]", "[]"},
		{"to a loop", tillNotes, loop, "[]", "[TIMEOUT 3 ]"},
		{"to a loop beside a stay", tillNotes, loop + "  - {action: look, in: any}\n", "[]", "[TIMEOUT 3 ]"},
		{"with the same stay", tillNotes, tillNotes + tillEnded, "[TIMEOUT 2 ]", "[]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newTills(t, c.from+rest)
			w.begin("a", "lock")
			w.wait(4 * time.Minute)
			w.step("a", "note")
			w.migrate(c.to + rest)
			w.reload()
			w.wait(2 * time.Minute)
			w.want("after 6 minutes", w.news(), c.at6)
			w.wait(4 * time.Minute)
			w.want("after 10 minutes", w.news(), c.at10)
		})
	}
}

func TestPruningDoesNotWaitForTheTransitionTimeout(t *testing.T) {
	w := newTills(t, tillNotes+byName+"transition_timeout: 5m\nprune_timeout: 1m\nprunable_states: all\n")
	w.begin("a", "note")
	if w.wait(2 * time.Minute); w.view("a") != nil {
		t.Error("the instance is still there")
	}
}

func TestLateStepWithdrawsTheTimeoutFromBeforeAStay(t *testing.T) {
	w := newTills(t, tillNotes+byName+"transition_timeout: 5m\n")
	at := w.Now
	w.begin("a", "lock")
	w.stepAt("a", "unlock", at, false)
	w.lead(6 * time.Minute)
	w.stepAt("a", "note", at.Add(time.Minute), false)
	w.want("after the stay", w.news(), "[TIMEOUT 3 ]")
	w.stepAt("a", "lock", at.Add(2*time.Minute), false)
	w.want("after the move", w.news(), "[WITHDRAWN 3 ]")
}
