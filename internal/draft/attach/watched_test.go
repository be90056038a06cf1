package attach

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/tables"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A script is the transactions of a watch, with the times of their commits. Each NOW in a transaction is that time.
type script struct {
	text  string
	times []time.Time
	// lacksOldRows is set if an update has only the key of its old row, as without REPLICA IDENTITY FULL.
	lacksOldRows bool
	// earlier, unless it is nil, has the files that the watch will amend.
	earlier *Earlier
	// earlierRules stand for those of such files.
	earlierRules []spec.Rule
}

// each adds a transaction for each of so many ids, which stand for #.
func (s *script) each(first, count int, after time.Duration, transaction string) *script {
	for id := first; id < first+count; id++ {
		s.text += strings.NewReplacer("#", fmt.Sprint(id), "NOW", ago(-after)).Replace(transaction) + "\n"
		s.times = append(s.times, start.Add(after))
	}
	return s
}

func (s *script) recording(db *tables.Database) *Recording {
	w := db.Watch(s.text)
	for _, commit := range w.Commits {
		for i, c := range commit {
			if s.lacksOldRows && c.Before != nil {
				commit[i].Before = schema.Row{"id": c.Before["id"]}
			}
		}
	}
	r := recordingOf(db.Tables, w)
	for i, commit := range r.commits {
		for j := range commit.changes {
			commit.changes[j].Time = s.times[i]
		}
	}
	return r
}

func (s *script) watch(t *testing.T, database string, lasted time.Duration) (Watch, *Result) {
	t.Helper()
	db := tables.New(database)
	plan, err := guess.New(db.Tables[0], db.Tables, guess.Options{}, db.Sample)
	if err != nil {
		t.Fatal(err)
	}
	plan.Nodes[0].KeepDeadlines(s.earlierRules)
	if s.earlier != nil {
		if err := s.earlier.Prepare(plan, guess.Options{}); err != nil {
			t.Fatal(err)
		}
	}
	w := Watch{Plan: plan, Recording: s.recording(db), End: start.Add(lasted), Log: slog.New(slog.DiscardHandler)}
	r, err := w.Draft(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return w, r
}

// oldRows writes rows that are an hour apart. Each @ is the time of a row's creation, plus the next of some durations.
func oldRows(count int, row string, offsets ...time.Duration) (text string) {
	for id := range count {
		line := row
		for _, offset := range offsets {
			line = strings.Replace(line, "@", ago(time.Duration(id+48)*time.Hour-offset), 1)
		}
		text += fmt.Sprintf("+ %d %s\n", id, line)
	}
	return text
}

func named(rules []mine.Rule, name string) (mine.Rule, bool) {
	i := slices.IndexFunc(rules, func(r mine.Rule) bool { return r.Name == name })
	if i < 0 {
		return mine.Rule{}, false
	}
	return rules[i], true
}

// builds has old rows that took a quarter of an hour, and one that has been working for a week. In the watch, each takes 90 seconds.
func builds(stamp string) (string, *script) {
	database := "builds: *id status:text created_at:time " + stamp + ":time?\n" + oldRows(60, "done @ @", 0, 15*time.Minute) +
		fmt.Sprintf("+ 99 working %s %s", ago(170*time.Hour), ago(169*time.Hour))
	s := new(script).each(100, 40, 0, "+builds # waiting NOW -").each(100, 40, time.Second, "builds # status=working "+stamp+"=NOW")
	return database, s.each(100, 40, 91*time.Second, "builds # status=done "+stamp+"=NOW")
}

func TestATimeThatSeveralStatesSetIsTheStampOfNone(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for _, stamp := range []string{"status_changed_at", "phase_timestamp", "moved_on"} {
		database, s := builds(stamp)
		_, r := s.watch(t, database, 2*time.Minute)
		got, _ := named(r.Specs[0].Others, "timeout-working")
		if got.Timeout != 30*time.Minute || got.Waits.Median != 90*time.Second {
			t.Fatalf("%s gives\n%s", stamp, r.Specs[0].Text)
		}
		if got.Broken != 1 || got.Exceptions[0].ID != "build-99" || r.Specs[0].Guard.Since.Column != stamp {
			t.Errorf("with %s, the stuck rows are %v, and count from %v", stamp, got.Exceptions, r.Specs[0].Guard.Since)
		}
	}
}

func TestAnEndThatTwoStatesSetStillEndsAWait(t *testing.T) {
	t.Parallel()
	database := "builds: *id status:text started_at:time? ended_at:time?\n" + oldRows(60, "done @ @", 0, 15*time.Minute)
	s := new(script).each(100, 20, 0, "+builds # waiting - -").each(100, 20, time.Second, "builds # status=working started_at=NOW")
	s.each(100, 10, 2*time.Second, "builds # status=done ended_at=NOW").each(110, 10, 2*time.Second, "builds # status=failed ended_at=NOW")
	_, r := s.watch(t, database, time.Minute)
	if got, _ := named(r.Specs[0].Timeouts, "timeout-working"); got.Timeout != 30*time.Minute {
		t.Errorf("%s", r.Specs[0].Text)
	}
}

// The application writes its times when the work has ended, so the rows say that it took no time.
func TestTheCommitsOfTheWatchRaiseALimit(t *testing.T) {
	t.Parallel()
	database := "builds: *id status:text created_at:time updated_at:time\n" + oldRows(60, "done @ @", 0, time.Second)
	s := new(script).each(100, 40, 0, "+builds # working NOW NOW")
	s.each(100, 40, 3*time.Minute, "builds # status=done created_at=NOW updated_at=NOW")
	_, r := s.watch(t, database, 4*time.Minute)
	if got, _ := named(r.Specs[0].Timeouts, "timeout-working"); got.Timeout != 6*time.Minute || got.Broken > 0 {
		t.Errorf("%s", r.Specs[0].Text)
	}
}

// Some builds still work when the watch ends, long after its last commit. The many old rows must not outvote them.
func TestALimitThatWatchedInstancesBreakIsLeftOut(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for name, due := range map[string]string{"timeout-working": "note_at", "leaves-working": "run_at"} {
		for slow, isKept := range map[int]bool{1: true, 4: false} {
			database := "builds: *id status:text created_at:time updated_at:time " + due + ":time\n" + oldRows(200, "done @ @ @", 0, time.Second, 0)
			s := new(script).each(1000, 110, 0, "+builds # working NOW NOW NOW")
			s.each(1000, 110-slow, time.Second, "builds # status=done updated_at=NOW")
			_, r := s.watch(t, database, 5*time.Minute)
			draft := r.Specs[0]
			got, _ := named(slices.Concat(draft.Timeouts, draft.Rules, draft.Others), name)
			if guess.IsTimed(draft.Spec, "working") != isKept || got.Broken != slow || len(got.Exceptions) != slow {
				t.Errorf("%d slow builds give\n%s", slow, draft.Text)
			}
		}
	}
}

// Two builds have been stuck for a week, and somebody ends one of them during the watch.
func TestRowsThatWereStuckBeforeTheWatchAreNamed(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for name, due := range map[string]string{"timeout-working": "note_at", "leaves-working": "run_at"} {
		database := "builds: *id status:text created_at:time updated_at:time " + due + ":time\n" + oldRows(200, "done @ @ @", 0, time.Second, 0)
		database += fmt.Sprintf("+ 900 working %s %[1]s %[1]s; 901 working %[1]s %[1]s %[1]s", ago(170*time.Hour))
		s := new(script).each(1000, 40, 0, "+builds # working NOW NOW NOW").each(1000, 40, time.Second, "builds # status=done updated_at=NOW")
		_, r := s.each(901, 1, time.Second, "builds # status=done updated_at=NOW").watch(t, database, time.Minute)
		got, _ := named(slices.Concat(r.Specs[0].Timeouts, r.Specs[0].Rules), name)
		isNamed := slices.ContainsFunc(r.Specs[0].Unaccused(), func(l guess.Lingering) bool { return l.Rows[0].ID == "build-900" })
		if got.Slowest != "build-901" || got.Usual != time.Minute || !isNamed {
			t.Errorf("%s", r.Specs[0].Text)
		}
	}
}

// Only the history has times, and it ends where the watch begins.
func TestALimitFromAHistoryIsJudgedByTheWatch(t *testing.T) {
	t.Parallel()
	database := "loans: *id created_at:time\n" + oldRows(60, "@", 0) + "loan_transitions: *id loan_id>loans to_state:text created_at:time\n"
	for id := range 60 {
		created := time.Duration(id+48) * time.Hour
		database += fmt.Sprintf("+ %d1 %[1]d asked %s; %[1]d2 %[1]d granted %[3]s\n", id, ago(created), ago(created-time.Second))
	}
	s := new(script).each(100, 40, 0, "+loans # NOW; +loan_transitions #1 # asked NOW")
	_, r := s.each(100, 40, 2*time.Minute, "+loan_transitions #2 # granted NOW").watch(t, database, 3*time.Minute)
	if got, _ := named(r.Specs[0].Others, "timeout-asked"); got.Broken != 40 || guess.IsTimed(r.Specs[0].Spec, "asked") {
		t.Errorf("%s", r.Specs[0].Text)
	}
}

// Three unpaid shipments are few among all orders, but not among those that were watched.
func TestARuleThatWatchedInstancesBreakIsLeftOut(t *testing.T) {
	t.Parallel()
	database := "orders: *id status:text total amount_paid\n"
	for id := range 300 {
		database += fmt.Sprintf("+ %d shipped %d %[2]d\n", id, 500+id)
	}
	s := new(script).each(1000, 60, 0, "+orders # new # 0").each(1000, 57, 0, "orders # status=shipped amount_paid=#")
	_, r := s.each(1057, 3, 0, "orders # status=shipped").watch(t, database, time.Minute)
	if got, _ := named(r.Specs[0].Others, "paid-before-shipping"); got.Broken != 3 {
		t.Errorf("%s", r.Specs[0].Text)
	}
}

// withoutLastRow takes the stuck row out of a database that ends with one.
func withoutLastRow(database string) string { return database[:strings.LastIndex(database, "+")] }

// amendedTimeout sets the timeout of working builds by hand, and returns what an amendment then says of it.
func amendedTimeout(t *testing.T, database string, s *script, edited string) mine.Rule {
	t.Helper()
	p := &project{T: t, dir: &Dir{Path: t.TempDir()}}
	_, r := s.watch(t, withoutLastRow(database), 2*time.Minute)
	p.must(p.dir.Replace(r, guess.Options{}))
	p.edit(p.dir.Spec("build"), "working: 30m", edited)
	earlier, err := p.dir.Earlier()
	p.must(err)
	w, r := s.watch(t, database, 2*time.Minute)
	_, err = earlier.Amend(t.Context(), w, r, guess.Options{})
	p.must(err)
	got, _ := named(r.Specs[0].Timeouts, "timeout-working")
	return got
}

func TestATimeoutThatAnAmendmentKeepsHasItsExceptions(t *testing.T) {
	t.Parallel()
	database, s := builds("updated_at")
	if got := amendedTimeout(t, database, s, "working: 1m"); got.Timeout != time.Minute || got.Broken != 41 {
		t.Errorf("%d break the limit of %s", got.Broken, got.Timeout)
	}
}

func TestWorkIsNotLateBeforeItIsDue(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for _, c := range []struct{ stamp, due, existing string }{
		{"status_changed_at", "run_at", ""},
		{"queued_at", "not_before", ""},
		{"scheduled_at", "eta", ""},
		{"queued_at", "embargo", fmt.Sprintf("+ 99 scheduled %s %[1]s %s - -", ago(time.Hour), ago(-time.Hour))},
	} {
		database := fmt.Sprintf("posts: *id status:text created_at:time %s:time? %s:time? started_at:time? ended_at:time?\n", c.stamp, c.due) +
			oldRows(60, "done @ @ @ @ @", 0, 3*time.Second, time.Second, 2*time.Second, 3*time.Second) + c.existing
		moved := ""
		if c.stamp == "status_changed_at" {
			moved = " status_changed_at=NOW"
		}
		schedule := func(first, count int, due string) *script {
			return new(script).each(first, count, 0, "+posts # new NOW - - - -").
				each(first, count, time.Second, fmt.Sprintf("posts # status=scheduled %s=NOW %s=%s", c.stamp, c.due, due))
		}
		s := schedule(100, 40, "NOW").each(100, 40, 2*time.Second, "posts # status=working started_at=NOW"+moved)
		w, r := s.each(100, 40, 3*time.Second, "posts # status=done ended_at=NOW"+moved).watch(t, database, time.Minute)
		if r.Specs[0].Spec.Timeouts["working"] == 0 {
			t.Errorf("%v: work that has started has no timeout:\n%s", c, r.Specs[0].Text)
		}
		for due, want := range map[string]int{ago(-24 * time.Hour): 0, "NOW": 1} {
			later := schedule(500, 1, due).each(501, 1, time.Hour, "+posts # new NOW - - - -")
			w.Recording = later.recording(tables.New(strings.SplitN(database, "\n", 2)[0]))
			if got := flaggedUntil(t, w, r, start.Add(time.Hour)); got != want {
				t.Errorf("%v: %d posts for %s are late after an hour:\n%s", c, got, due, r.Specs[0].Text)
			}
		}
	}
}

// flaggedUntil counts the instances of a recording that the first specification flags.
func flaggedUntil(t *testing.T, w Watch, r *Result, end time.Time) int {
	t.Helper()
	m, err := parse(r.Guards)
	if err != nil {
		t.Fatal(err)
	}
	s := r.Specs[0]
	seen := newDiscoveries(m, s.Guard.Name)
	counts, err := w.play(t.Context(), m, w.Log, func(at source.Place, step *spexv1.TransitionRequest) error {
		s.prepare(step)
		return seen.Look(at, step)
	})
	if err != nil || counts.Bad > 0 {
		t.Fatalf("the mapping fails: %v\n%s", err, r.Mapping())
	}
	judged, err := seen[0].Judge(s.Spec, end)
	if err != nil {
		t.Fatal(err)
	}
	return judged.Flagged
}

// An order that was paid a moment ago is not late, although it was made last week. A time of expiry is not waited for.
func TestADeadlineOfAnExistingRowCountsFromItsStamp(t *testing.T) {
	t.Parallel()
	database := "orders: *id status:text created_at:time expires_at:time deliver_after:time? paid_at:time? shipped_at:time?\n" +
		oldRows(60, "shipped @ @ - @ @", 0, 900*time.Hour, time.Hour, time.Hour+time.Minute) +
		fmt.Sprintf("+ 99 paid %s %s - %s -", ago(170*time.Hour), ago(-time.Hour), ago(time.Second))
	s := new(script).each(100, 40, 0, "+orders # new NOW "+ago(-900*time.Hour)+" - - -").each(100, 40, 0, "orders # status=paid paid_at=NOW")
	w, r := s.each(100, 40, time.Second, "orders # status=shipped shipped_at=NOW").watch(t, database, time.Minute)
	if got, _ := named(r.Specs[0].Rules, "leaves-paid"); got.Broken > 0 || !strings.Contains(got.Says, "2m of its deliver_after") {
		t.Errorf("%s", r.Specs[0].Text)
	}
	m, err := parse(r.Guards)
	if err != nil {
		t.Fatal(err)
	}
	var opened time.Time
	_, err = w.play(t.Context(), m, w.Log, func(_ source.Place, step *spexv1.TransitionRequest) error {
		if past := step.Past.GetSteps(); step.Id == "order-99" && len(past) > 0 {
			opened = past[0].EventTime.AsTime()
		}
		return nil
	})
	if err != nil || !opened.Equal(start.Add(-time.Second)) {
		t.Errorf("the deadline counts from %s (%v):\n%s", opened, err, r.Mapping())
	}
}

// The judge sees these rows wait only for the two minutes of the watch.
func TestATimeoutThatAnAmendmentKeepsNamesTheRowsThatWereStuckBefore(t *testing.T) {
	t.Parallel()
	database, s := builds("updated_at")
	if got := amendedTimeout(t, database, s, "working: 1h"); got.Broken != 1 || got.Exceptions[0].ID != "build-99" {
		t.Errorf("%v break the limit of %s", got.Exceptions, got.Timeout)
	}
}

func TestStuckRowsAreNamedIfNoLimitFindsThem(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	stuck := fmt.Sprintf("+ 900 working %s %[1]s ", ago(50*time.Hour))
	for name, c := range map[string]struct {
		due, existing, watched string
		lasted                 time.Duration
		slow                   int
		want                   []string
	}{
		"it breaks the limit":         {"note_at", stuck + "-", "-", time.Second, 0, []string{"build-900"}},
		"old rows took a long time":   {"note_at", stuck + "-", "-", 40 * time.Hour, 0, []string{"build-900"}},
		"the limit is left out":       {"note_at", stuck + "-", "-", time.Second, 20, []string{"build-900"}},
		"watched rows stay there too": {"note_at", stuck + "-", "-", 40 * time.Hour, 40, nil},
		"it is not due":               {"run_at", stuck + ago(-time.Hour), "NOW", time.Second, 0, nil},
		"no row waits until then":     {"run_at", stuck + ago(-time.Hour), ago(-time.Hour), time.Second, 0, []string{"build-900"}},
	} {
		database := "builds: *id status:text created_at:time updated_at:time " + c.due + ":time?\n" + oldRows(600, "done @ @ -", 0, c.lasted)
		s := new(script).each(1000, 110, 0, "+builds # working NOW NOW "+c.watched)
		_, r := s.each(1000, 110-c.slow, time.Second, "builds # status=done updated_at=NOW").watch(t, database+c.existing, 5*time.Minute)
		var got []string
		for _, l := range r.Specs[0].Unaccused() {
			for _, row := range l.Rows {
				got = append(got, row.ID)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v are named, want %v:\n%s", name, got, c.want, r.Specs[0].Text)
		}
	}
}

func TestAWaitThatOldRowsOnlyBoundIsShownAsSuch(t *testing.T) {
	t.Parallel()
	database, s := builds("status_changed_at")
	_, r := s.watch(t, database, 2*time.Minute)
	if text := string(r.Specs[0].Text); !strings.Contains(text, "In the watch, the longest was 1m30s.") {
		t.Error(text)
	}
}

// retriedJobs can go back to scheduled. The watch sees 300 of them done. It finds 900 and 901, which were updated a moment before.
func retriedJobs(lacksOldRows bool) (string, *script) {
	database := "jobs: *id status:text created_at:time updated_at:time run_at:time\n" + oldRows(200, "done @ @ @", 0, time.Second, 0) +
		fmt.Sprintf("+ 900 scheduled %s %s %[1]s; 901 working %[1]s %[2]s %[1]s", ago(time.Hour), ago(0))
	s := &script{lacksOldRows: lacksOldRows}
	s.each(1000, 300, 0, "+jobs # scheduled NOW NOW NOW").each(1000, 300, time.Second, "jobs # status=working updated_at=NOW")
	s.each(1000, 5, 2*time.Second, "jobs # status=scheduled updated_at=NOW")
	s.each(1000, 5, 3*time.Second, "jobs # status=working updated_at=NOW")
	return database, s.each(1000, 300, 4*time.Second, "jobs # status=done updated_at=NOW")
}

// Something updates five jobs every half minute. Three are stuck, 903 is put off each time, and 904 is not due.
func TestAnUpdateDoesNotHideAStuckJob(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for _, lacksOldRows := range []bool{false, true} {
		database, s := retriedJobs(lacksOldRows)
		s.each(902, 2, 5*time.Second, "+jobs # scheduled NOW NOW NOW").each(904, 1, 5*time.Second, "+jobs # scheduled NOW NOW "+ago(-time.Hour))
		for after := 30 * time.Second; after <= 3*time.Minute; after += 30 * time.Second {
			s.each(900, 5, after, "jobs # updated_at=NOW").each(903, 1, after, "jobs # run_at=NOW")
		}
		w, r := s.watch(t, database, 3*time.Minute)
		draft := r.Specs[0]
		for name, want := range map[string][]string{"leaves-scheduled": {"job-900", "job-902"}, "leaves-working": {"job-901"}} {
			rule, _ := named(draft.Others, name)
			var got []string
			for _, e := range rule.Exceptions {
				got = append(got, e.ID)
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Errorf("without old rows: %t. %v break %s, want %v:\n%s", lacksOldRows, got, name, want, draft.Text)
			}
		}
		for _, other := range draft.Others { // as a user does who takes the rows for stuck
			draft.Spec.Rules = append(draft.Spec.Rules, other.Rule)
		}
		draft.Spec.Data = map[string]typesv1.DataType{}
		for _, hint := range draft.Guard.Hints {
			maps.Copy(draft.Spec.Data, hint.Fields)
		}
		if draft.Guard.UpdatesRenew != lacksOldRows || !lacksOldRows && flaggedUntil(t, w, r, w.End) != 3 {
			t.Errorf("without old rows: %t. The mapping is\n%s", lacksOldRows, r.Mapping())
		}
	}
}

// The table has no due time, so its states get timeouts. Build 900 began before the watch, and is updated until its end.
func TestAnUpdateDoesNotHideARowThatBreaksATimeout(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	database := "builds: *id status:text created_at:time updated_at:time\n" + oldRows(200, "done @ @", 0, time.Second) +
		fmt.Sprintf("+ 900 working %s %[1]s", ago(5*time.Second))
	for lasted, want := range map[time.Duration]int{40 * time.Second: 0, 100 * time.Second: 1} {
		for _, lacksOldRows := range []bool{false, true} {
			s := &script{lacksOldRows: lacksOldRows}
			s.each(1000, 110, 0, "+builds # working NOW NOW").each(1000, 110, time.Second, "builds # status=done updated_at=NOW")
			for after := 10 * time.Second; after <= lasted; after += 10 * time.Second {
				s.each(900, 1, after, "builds # updated_at=NOW")
			}
			_, r := s.watch(t, database, lasted)
			if got, found := named(slices.Concat(r.Specs[0].Timeouts, r.Specs[0].Others), "timeout-working"); !found || got.Broken != want {
				t.Errorf("after %s, without old rows: %t. Want %d exceptions:\n%s", lasted, lacksOldRows, want, r.Specs[0].Text)
			}
		}
	}
}

func TestARowThatWasDeletedIsNotStuck(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	database, s := retriedJobs(true)
	s.each(901, 1, 5*time.Second, "jobs # updated_at=NOW").each(900, 2, 6*time.Second, "-jobs #")
	_, r := s.watch(t, database, 3*time.Minute)
	for _, name := range []string{"leaves-scheduled", "leaves-working"} {
		if rule, found := named(r.Specs[0].Rules, name); !found || rule.Broken > 0 {
			t.Errorf("%s", r.Specs[0].Text)
		}
	}
}

// The table logs its old rows only after the first run. In between, a person may have edited the condition of the mapping's step.
func TestAnAmendmentDescribesTheDeadlinesOfItsFiles(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for edit, anyUpdate := range map[string]bool{
		"":                                      true,
		` && e.after.id != 0`:                   true,
		` && e.after.run_at != e.before.run_at`: false,
	} {
		p := &project{T: t, dir: &Dir{Path: t.TempDir()}}
		database, s := retriedJobs(true)
		_, r := s.watch(t, database, time.Minute)
		p.must(p.dir.Replace(r, guess.Options{}))
		if edit != "" {
			p.edit(p.dir.Mapping(), `\|\| e.op == "u"`, "$0"+edit)
		}
		earlier, err := p.dir.Earlier()
		p.must(err)
		s.lacksOldRows = false
		w, r := s.watch(t, database, time.Minute)
		_, err = earlier.Amend(t.Context(), w, r, guess.Options{})
		p.must(err)
		got, _ := named(r.Specs[0].Rules, "leaves-working")
		if got.Says != "A row of jobs leaves working within 1m of its run_at." || r.Specs[0].Guard.UpdatesRenew != anyUpdate {
			t.Errorf("with %q, any update is a step: %t. The rule says: %s", edit, r.Specs[0].Guard.UpdatesRenew, got.Says)
		}
	}
}
