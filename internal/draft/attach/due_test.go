package attach

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/tables"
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
	long.InGate(t)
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
	long.InGate(t)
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
		database += fmt.Sprintf("+ %d confirmed %s %s %s\n", id, ago(time.Hour+time.Second), ago(time.Hour), ago(-24*time.Hour))
	}
	s := new(script).each(1000, 120, 0, "+visits # pending NOW NOW "+ago(-10*time.Second))
	s.each(1000, 120, time.Second, "visits # status=confirmed updated_at=NOW")
	s.each(1000, 120, 10*time.Second, "visits # status=open updated_at=NOW")
	return database, s.each(1000, 120, 11*time.Second, "visits # status=done updated_at=NOW")
}

// dueIn returns a script of visits that are booked for another time.
func dueIn(ahead time.Duration, s *script) *script {
	return &script{text: strings.ReplaceAll(s.text, " "+ago(-10*time.Second), " "+ago(-ahead)), times: s.times}
}

// renamed returns a database of visits with another name for the due time, and without the visits of tomorrow.
func renamed(database, column string) string {
	old, _, _ := strings.Cut(strings.Replace(database, "run_at", column, 1), "+ 900 ")
	return old
}

// A test suite books seconds ahead, so no time lies ahead when the watch ends. A time that most rows finish before, or that is named so,
// is one of expiry. The summary names it, since rows may wait for it all the same.
func TestTheWatchShowsADueTimeWhateverItsName(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for name, c := range map[string]struct {
		column        string
		ahead, lasted time.Duration
		early, want   int
		isNamed       bool
	}{
		"waiting":               {"starts_at", 10 * time.Second, time.Hour, 0, 0, false},
		"stuck after the wait":  {"starts_at", 10 * time.Second, 25 * time.Hour, 0, 1, false},
		"some finish earlier":   {"starts_at", 10 * time.Second, time.Hour, 12, 0, false},
		"many finish earlier":   {"starts_at", 10 * time.Second, time.Hour, 40, 1, true},
		"visits finish earlier": {"starts_at", 20 * time.Second, time.Hour, 0, 1, true},
		"barely ahead":          {"starts_at", time.Second, time.Hour, 0, 1, true},
		"nothing lay ahead":     {"starts_at", 0, time.Hour, 0, 1, false},
		"a short lease":         {"expires_at", 10 * time.Second, time.Hour, 0, 1, true},
		"a long lease":          {"expires_at", time.Hour, time.Hour, 0, 1, false},
	} {
		database, s := visits(0)
		database, s = renamed(database, c.column), dueIn(c.ahead, s)
		s.each(2000, c.early, 12*time.Second, "+visits # pending NOW NOW "+ago(-30*time.Second))
		for i, state := range []string{"confirmed", "open", "done"} {
			s.each(2000, c.early, time.Duration(13+i)*time.Second, "visits # status="+state+" updated_at=NOW")
		}
		w, r := s.watch(t, database, time.Minute)
		visit := new(script).each(1, 1, 0, "+visits # pending NOW NOW "+ago(-24*time.Hour))
		visit.each(1, 1, time.Second, "visits # status=confirmed")
		visit.each(2, 1, c.lasted, "+visits # pending NOW NOW NOW")
		if got := flaggedIn(t, w, r, database, visit); got != c.want {
			t.Errorf("%s: %d visits are late, want %d:\n%s", name, got, c.want, r.Specs[0].Text)
		}
		if got := r.Specs[0].Guard.OtherDueTimes; slices.Contains(got, c.column) != c.isNamed {
			t.Errorf("%s: rows may also wait for %v", name, got)
		}
	}
}

// watchWithSkew watches a script of an application whose clock is ahead of the database's, or behind if the skew is negative.
func watchWithSkew(t *testing.T, database string, s *script, skew time.Duration) (Watch, *Result) {
	t.Helper()
	skewed := &script{text: s.text}
	for _, at := range s.times {
		skewed.times = append(skewed.times, at.Add(-skew))
	}
	return skewed.watch(t, database, time.Minute-skew)
}

func TestAClockThatIsAheadHidesNoDueTime(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	database, booked := visits(0)
	for name, c := range map[string]struct {
		database string
		script   *script
	}{
		"only the watch shows the due time": {renamed(database, "starts_at"), booked},
		"all are due at once":               {renamed(database, "run_at"), dueIn(0, booked)},
		"no time of creation":               {strings.Replace(renamed(database, "starts_at"), "created_at", "booked_at", 1), booked},
	} {
		for _, skew := range []time.Duration{3 * time.Second, 30 * time.Second} {
			w, r := watchWithSkew(t, c.database, c.script, skew)
			for lasted, want := range map[time.Duration]int{time.Hour: 0, 25 * time.Hour: 1} {
				visit := new(script).each(1, 1, 0, "+visits # pending NOW NOW "+ago(-24*time.Hour))
				visit.each(1, 1, time.Second, "visits # status=confirmed")
				visit.each(2, 1, lasted, "+visits # pending NOW NOW NOW")
				if got := flaggedIn(t, w, r, c.database, visit); got != want {
					t.Errorf("%s, %v ahead: after %v, %d visits are late, want %d:\n%s", name, skew, lasted, got, want, r.Specs[0].Text)
				}
			}
		}
	}
}

func TestAClockThatIsBehindHidesNoDueTime(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for ahead, want := range map[time.Duration]int{10 * time.Second: 0, 0: 1} {
		database, s := visits(0)
		database = renamed(database, "starts_at")
		w, r := watchWithSkew(t, database, dueIn(ahead, s), -30*time.Second)
		visit := new(script).each(1, 1, 0, "+visits # pending NOW NOW "+ago(-24*time.Hour))
		visit.each(1, 1, time.Second, "visits # status=confirmed").each(2, 1, time.Hour, "+visits # pending NOW NOW NOW")
		if got := flaggedIn(t, w, r, database, visit); got != want {
			t.Errorf("booked %v ahead: %d visits are late, want %d:\n%s", ahead, got, want, r.Specs[0].Text)
		}
	}
}

// The application dates its rows, and is 3 s ahead. The database's clock gives the due times.
func TestADueTimeIsNamedIfItIsAheadOnlyByTheDatabase(t *testing.T) {
	t.Parallel()
	database, s := visits(0)
	_, r := watchWithSkew(t, renamed(database, "starts_at"), dueIn(-time.Second, s), 3*time.Second)
	if got := r.Specs[0].Guard.OtherDueTimes; !slices.Contains(got, "starts_at") {
		t.Errorf("rows may also wait for %v", got)
	}
}

// These jobs are due at once, by a clock that is 4 s ahead and writes no other column. They finish shortly before that time.
func TestWorkThatEndsJustBeforeItIsDueHasNotWaited(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	database := "jobs: *id status:text created_at:time updated_at:time run_at:time\n" + oldRows(200, "done @ @ @", 0, time.Second, 0)
	s := new(script).each(1000, 120, 0, "+jobs # queued NOW NOW "+ago(-4*time.Second))
	s.each(1000, 120, time.Second, "jobs # status=running updated_at=NOW")
	s.each(1000, 120, 3*time.Second, "jobs # status=done updated_at=NOW")
	w, r := s.watch(t, database, time.Minute)
	for lasted, want := range map[time.Duration]int{time.Hour: 0, 25 * time.Hour: 1} {
		job := new(script).each(1, 1, 0, "+jobs # queued NOW NOW "+ago(-24*time.Hour))
		job.each(2, 1, lasted, "+jobs # queued NOW NOW NOW")
		if got := flaggedIn(t, w, r, database, job); got != want {
			t.Errorf("after %v, %d jobs are late, want %d:\n%s", lasted, got, want, r.Specs[0].Text)
		}
	}
}

func TestTheDueTimeOfAKeptDeadlineCountsAsRead(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	database, s := visits(0)
	database = renamed(database, "starts_at")
	_, first := s.watch(t, database, time.Minute)
	r, _ := amendAfter(t, first, database, dueIn(0, s))
	if !slices.ContainsFunc(r.Specs[0].Spec.Rules, guess.IsRenewed) || strings.Contains(gapsOf(r), "starts_at") {
		t.Errorf("%s\n%s", gapsOf(r), r.Specs[0].Text)
	}
}

func TestADueTimeExcusesOnlyTheStateThatWaitsForIt(t *testing.T) {
	long.InGate(t)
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
	long.InGate(t)
	t.Parallel()
	database, s := visits(0)
	s.each(2000, 3, 12*time.Second, "+visits # pending NOW NOW "+ago(-time.Hour))
	if _, r := s.watch(t, database, 30*time.Second); r.Specs[0].Spec.Timeouts["pending"] > 0 {
		t.Errorf("three visits still wait in pending:\n%s", r.Specs[0].Text)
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

func TestOneStuckRowIsNotTakenToWaitUntilItIsDue(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	database, s := visits(0)
	database += fmt.Sprintf("+ 950 pending %s %[1]s %s", ago(5*time.Minute), ago(-24*time.Hour))
	_, r := s.watch(t, database, time.Minute)
	if got, _ := named(r.Specs[0].Others, "timeout-pending"); got.Broken != 1 || got.Exceptions[0].ID != "visit-950" {
		t.Errorf("%s", r.Specs[0].Text)
	}
}

// Each job works for five seconds. Ten start three seconds early, so they become due while they work.
func TestWorkThatOutlastsItsDueTimeDoesNotWaitForIt(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	database := "jobs: *id status:text created_at:time updated_at:time run_at:time\n" + oldRows(200, "done @ @ @", 0, time.Second, 0)
	s := new(script).each(1000, 120, 0, "+jobs # queued NOW NOW "+ago(-10*time.Second))
	s.each(1000, 10, 7*time.Second, "jobs # status=working updated_at=NOW")
	s.each(1010, 110, 10*time.Second, "jobs # status=working updated_at=NOW")
	s.each(1000, 10, 12*time.Second, "jobs # status=done updated_at=NOW")
	s.each(1010, 110, 15*time.Second, "jobs # status=done updated_at=NOW")
	_, r := s.watch(t, database, time.Minute)
	if timeouts := r.Specs[0].Spec.Timeouts; timeouts["working"] != time.Minute || timeouts["queued"] > 0 {
		t.Errorf("%s", r.Specs[0].Text)
	}
}

// Each job is retried once, and at once. A second retry would wait.
func TestAStateBesideTheOneThatWaitsKeepsItsDueTime(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	database := "jobs: *id status:text created_at:time updated_at:time run_at:time\n" + oldRows(200, "done @ @ @", 0, time.Second, 0)
	s := new(script).each(1000, 120, 0, "+jobs # queued NOW NOW "+ago(-10*time.Second))
	for i, state := range []string{"working", "retrying", "working", "done"} {
		s.each(1000, 120, time.Duration(10+i)*time.Second, "jobs # status="+state+" updated_at=NOW")
	}
	_, r := s.watch(t, database, time.Minute)
	draft := r.Specs[0]
	_, hasDeadline := named(draft.Rules, "leaves-retrying")
	if !hasDeadline || draft.Spec.Timeouts["retrying"] > 0 || draft.Spec.Timeouts["working"] == 0 {
		t.Errorf("%s", draft.Text)
	}
}

// An edit replaces a pattern in a specification.
type edit struct{ pattern, replacement string }

// amendAfter writes the files of a first run, edits them, and amends them with a second watch.
func amendAfter(t *testing.T, first *Result, database string, second *script, edits ...edit) (*Result, *Amendment) {
	t.Helper()
	p := &project{T: t, dir: &Dir{Path: t.TempDir()}}
	p.must(p.dir.Replace(first, guess.Options{}))
	for _, e := range edits {
		p.edit(p.dir.Spec(first.Specs[0].Guard.Name), e.pattern, e.replacement)
	}
	var err error
	second.earlier, err = p.dir.Earlier()
	p.must(err)
	w, r := second.watch(t, database, time.Minute)
	a, err := second.earlier.Amend(t.Context(), w, r, guess.Options{})
	p.must(err)
	return r, a
}

// The first run finds no due time, so each state gets a timeout. At the second, ten visits have waited in confirmed for an hour. The
// timeout stays, since the new deadline does not run for the visits that Spex has already.
func TestAnAmendmentNamesATimeoutThatAccusesScheduledWork(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	database, s := visits(0)
	_, first := dueIn(0, s).watch(t, renamed(database, "note_at"), time.Minute)
	r, _ := amendAfter(t, first, database, s)
	draft := r.Specs[0]
	_, hasDeadline := named(draft.Rules, "leaves-confirmed")
	if kept, _ := named(draft.Timeouts, "timeout-confirmed"); !hasDeadline || kept.Broken != 10 {
		t.Errorf("%d break the timeout:\n%s", kept.Broken, draft.Text)
	}
	if got := draft.Guard.EarlyTimeouts; !slices.Equal(got, []string{"confirmed"}) {
		t.Errorf("the timeouts of %v are named", got)
	}
	if got := draft.Guard.NewDeadlines; !slices.Contains(got, "leaves-confirmed") {
		t.Errorf("the new deadlines are %v", got)
	}
}

func TestAnAmendmentAddsNoDeadlineBesideAnEditedTimeout(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for _, e := range []edit{{"confirmed: 1m", "confirmed: 30d"}, {"  confirmed: 1m.*\n", ""}} {
		database, s := visits(0)
		_, first := dueIn(0, s).watch(t, renamed(database, "note_at"), time.Minute)
		r, _ := amendAfter(t, first, database, s, e)
		if _, found := named(r.Specs[0].Rules, "leaves-confirmed"); found {
			t.Errorf("after %q:\n%s", e, r.Specs[0].Text)
		}
	}
}

// The first watch does not show where rows wait, so each state gets a deadline. The second would give pending a timeout.
func TestAnAmendmentAddsNoTimeoutBesideAnEditedDeadline(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	const deadline = `(?m)^  - name: leaves-pending\n(?:    .*\n)+`
	for _, e := range []edit{{`duration\(\\"1m`, `duration(\"1h`}, {deadline, ""}} {
		database, s := visits(0)
		_, first := dueIn(0, s).watch(t, database, time.Minute)
		r, a := amendAfter(t, first, database, s, e)
		if r.Specs[0].Spec.Timeouts["pending"] > 0 {
			t.Errorf("after %q:\n%s", e, r.Specs[0].Text)
		}
		if !strings.Contains(fmt.Sprint(a.Changes), "timeout of 1m for pending") {
			t.Errorf("after %q, the timeout is not named: %v", e, a.Changes)
		}
	}
}

// In files of v0.7.0, one step has the fields of the deadlines and of the other rules.
func TestAnAmendmentKeepsDeadlinesThatStartWithTheRow(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	database, s := beatingJobs("working")
	s.earlierRules = []spec.Rule{{Actions: []string{"row"}, Expect: []string{"row"}}}
	_, first := s.watch(t, database, time.Minute)
	s.earlierRules = nil
	r, a := amendAfter(t, first, database, s)
	if len(a.Changes) > 0 || strings.Contains(string(a.Mapping()), "set_due") {
		t.Errorf("the changes are %v:\n%s", a.Changes, a.Mapping())
	}
	if !r.Specs[0].Guard.UpdatesRenew {
		t.Errorf("nothing says that a heartbeat restarts the deadline:\n%s", a.Mapping())
	}
}
