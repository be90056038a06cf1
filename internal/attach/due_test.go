package attach

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/attach/guess"
	"github.com/spexio/spex/internal/testkit/tables"
	"github.com/spexio/spex/spec"
)

// flaggedIn counts the instances that a draft flags if a script runs on the empty table of a database. The last transaction is the end.
func flaggedIn(t *testing.T, w Watch, r *Result, database string, s *script) int {
	t.Helper()
	table, _, _ := strings.Cut(database, "\n")
	w.Recording = s.recording(tables.New(table))
	return flaggedUntil(t, w, r, s.times[len(s.times)-1])
}

// beatingJobs are due at once, so nothing shows in which state they would wait. They get a heartbeat when a worker takes them.
func beatingJobs(taken string) (string, *script) {
	database := "jobs: *id status:text created_at:time updated_at:time run_at:time beat_at:time?\n" +
		oldRows(200, "done @ @ @ @", 0, time.Second, 0, 0)
	s := new(script).each(1000, 120, 0, "+jobs # queued NOW NOW NOW -")
	s.each(1000, 120, time.Second, "jobs # status="+taken+" updated_at=NOW beat_at=NOW")
	s.each(1000, 120, 2*time.Second, "jobs # beat_at=NOW")
	return database, s.each(1000, 120, 3*time.Second, "jobs # status=done updated_at=NOW")
}

func TestAColumnThatAnotherRuleReadsRestartsNoDeadline(t *testing.T) {
	t.Parallel()
	database, s := beatingJobs("working")
	w, r := s.watch(t, database, time.Minute)
	if _, found := named(r.Specs[0].Rules, "leaves-working"); !found || !strings.Contains(string(r.Mapping()), "has_beat_at") {
		t.Fatalf("the draft lacks the deadline or the heartbeat:\n%s\n%s", r.Specs[0].Text, r.Mapping())
	}
	for update, want := range map[string]int{"beat_at=NOW": 1, "run_at=NOW": 0} {
		job := new(script).each(1, 1, 0, "+jobs # queued NOW NOW NOW -").each(1, 1, time.Second, "jobs # status=working beat_at=NOW")
		for after := 30 * time.Second; after <= 3*time.Minute; after += 30 * time.Second {
			job.each(1, 1, after, "jobs # "+update)
		}
		if got := flaggedIn(t, w, r, database, job); got != want {
			t.Errorf("with %s, %d jobs are late, want %d", update, got, want)
		}
	}
}

func TestOnlyAPlainNameSaysThatWorkHasStarted(t *testing.T) {
	t.Parallel()
	for state, want := range map[string]time.Duration{"running": time.Minute, "not_started": 0, "processing": 0} {
		database, s := beatingJobs(state)
		_, r := s.watch(t, database, time.Minute)
		if draft := r.Specs[0]; draft.Spec.Timeouts[state] != want || !guess.IsTimed(draft.Spec, state) {
			t.Errorf("%s", draft.Text)
		}
	}
}

// visits are pending for a second, wait in confirmed until they are due, and are then open for a second. The old ones were booked some
// time ahead. Ten are confirmed for tomorrow.
func visits(bookedAhead time.Duration) (string, *script) {
	database := "visits: *id status:text created_at:time updated_at:time run_at:time\n" +
		oldRows(200, "done @ @ @", -bookedAhead, time.Second, 0)
	for id := 900; id < 910; id++ {
		database += fmt.Sprintf("+ %d confirmed %s %[2]s %s\n", id, ago(time.Hour), ago(-24*time.Hour))
	}
	s := new(script).each(1000, 120, 0, "+visits # pending NOW NOW "+ago(-10*time.Second))
	s.each(1000, 120, time.Second, "visits # status=confirmed updated_at=NOW")
	s.each(1000, 120, 10*time.Second, "visits # status=open updated_at=NOW")
	return database, s.each(1000, 120, 11*time.Second, "visits # status=done updated_at=NOW")
}

func TestADueTimeExcusesOnlyTheStateThatWaitsForIt(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		bookedAhead, due, lasted time.Duration
		moves                    string
		want                     int
	}{
		"stuck before the wait":       {0, 3 * day, time.Hour, "", 1},
		"waiting":                     {0, 3 * day, time.Hour, "confirmed", 0},
		"opened early, and stuck":     {0, 3 * day, time.Hour, "confirmed open", 1},
		"old rows allow it":           {day, 9 * day, day, "", 0},
		"beyond what old rows allow":  {day, 9 * day, 4 * day, "", 1},
		"due before old rows' limit":  {day, time.Minute, time.Hour, "", 1},
		"old rows waited before open": {day, 3 * day, time.Hour, "confirmed open", 1},
	} {
		database, s := visits(c.bookedAhead)
		w, r := s.watch(t, database, time.Minute)
		visit := new(script).each(1, 1, 0, "+visits # pending NOW NOW "+ago(-c.due))
		for _, state := range strings.Fields(c.moves) {
			visit.each(1, 1, time.Second, "visits # status="+state)
		}
		visit.each(2, 1, c.lasted, "+visits # pending NOW NOW NOW")
		if got := flaggedIn(t, w, r, database, visit); got != c.want {
			t.Errorf("%s: %d visits are late, want %d:\n%s", name, got, c.want, r.Specs[0].Text)
		}
	}
}

func TestAStateKeepsItsDueTimeIfRowsMayWaitThere(t *testing.T) {
	t.Parallel()
	database, s := visits(0)
	s.each(2000, 1, 12*time.Second, "+visits # pending NOW NOW "+ago(-time.Hour))
	if _, r := s.watch(t, database, 30*time.Second); r.Specs[0].Spec.Timeouts["pending"] > 0 {
		t.Errorf("one visit still waits in pending:\n%s", r.Specs[0].Text)
	}

	// A test suite runs its jobs at once, whenever they are due.
	database = "jobs: *id status:text created_at:time updated_at:time run_at:time\n" + oldRows(200, "done @ @ @", 0, time.Second, 0)
	s = new(script).each(1000, 120, 0, "+jobs # queued NOW NOW "+ago(-time.Hour))
	s.each(1000, 120, time.Second, "jobs # status=done updated_at=NOW")
	if _, r := s.watch(t, database, time.Minute); r.Specs[0].Spec.Timeouts["queued"] > 0 {
		t.Errorf("no other state has the wait:\n%s", r.Specs[0].Text)
	}
}

// The database is new, so no visit has been due yet. Some were opened early.
func TestAStateThatRowsOnlyPassNeedsNoRowThatWasDue(t *testing.T) {
	t.Parallel()
	s := new(script).each(1000, 120, 0, "+visits # pending NOW NOW "+ago(-24*time.Hour))
	s.each(1000, 120, time.Second, "visits # status=confirmed updated_at=NOW")
	s.each(1000, 5, 2*time.Second, "visits # status=open updated_at=NOW")
	_, r := s.watch(t, "visits: *id status:text created_at:time updated_at:time run_at:time\n", 2*time.Minute)
	if draft := r.Specs[0]; draft.Spec.Timeouts["pending"] != time.Minute || guess.IsTimed(draft.Spec, "confirmed") {
		t.Errorf("%s", draft.Text)
	}
}

// amendAfter drafts files from one watch, lets a function edit them, and amends them with a second watch.
func amendAfter(t *testing.T, first *Result, edit func(*project), database string, second *script) (*Result, *Amendment) {
	t.Helper()
	p := &project{T: t, dir: &Dir{Path: t.TempDir()}}
	p.must(p.dir.Replace(first, guess.Options{}))
	edit(p)
	var err error
	second.earlier, err = p.dir.Earlier()
	p.must(err)
	w, r := second.watch(t, database, time.Minute)
	a, err := second.earlier.Amend(t.Context(), w, r, guess.Options{})
	p.must(err)
	return r, a
}

// The first run finds no due time, so confirmed gets a timeout. At the second, ten visits have waited there for an hour.
func TestAnAmendmentDropsATimeoutThatAccusesScheduledWork(t *testing.T) {
	t.Parallel()
	for edited, want := range map[string]time.Duration{"": 0, "confirmed: 5m": 5 * time.Minute} {
		database, s := visits(0)
		unscheduled, _, _ := strings.Cut(strings.Replace(database, "run_at", "note_at", 1), "+ 900 ")
		_, first := s.watch(t, unscheduled, time.Minute)
		if first.Specs[0].Spec.Timeouts["confirmed"] != time.Minute {
			t.Fatalf("%s", first.Specs[0].Text)
		}
		r, _ := amendAfter(t, first, func(p *project) {
			if edited != "" {
				p.edit(p.dir.Spec("visit"), "confirmed: 1m", edited)
			}
		}, database, s)
		draft := r.Specs[0]
		_, hasDeadline := named(draft.Rules, "leaves-confirmed")
		kept, _ := named(draft.Timeouts, "timeout-confirmed")
		if !hasDeadline || draft.Spec.Timeouts["confirmed"] != want || want > 0 && kept.Broken != 10 {
			t.Errorf("with %q, %d break the timeout:\n%s", edited, kept.Broken, draft.Text)
		}
	}
}

// In files of v0.7.0, one step has the fields of the deadlines and of the other rules.
func TestAnAmendmentKeepsDeadlinesThatStartWithTheRow(t *testing.T) {
	t.Parallel()
	database, s := beatingJobs("working")
	s.earlierRules = []spec.Rule{{Actions: []string{"row"}, Expect: []string{"row"}}}
	_, first := s.watch(t, database, time.Minute)
	s.earlierRules = nil
	r, a := amendAfter(t, first, func(*project) {}, database, s)
	if len(a.Changes) > 0 || strings.Contains(string(a.Mapping()), "set_due") {
		t.Errorf("the changes are %v:\n%s", a.Changes, a.Mapping())
	}
	if !r.Specs[0].Guard.UpdatesRenew {
		t.Errorf("nothing says that a heartbeat restarts the deadline:\n%s", a.Mapping())
	}
}
