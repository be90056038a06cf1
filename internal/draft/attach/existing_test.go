package attach

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/tables"
)

const plainRide = "request start charge complete"

// rides have no times, unless they are stamped. Then start sets started_at.
func rides(isStamped bool) *application {
	stamp := ""
	if isStamped {
		stamp = " started_at=" + ago(time.Hour)
	}
	return &application{
		db: tables.New("rides: *id status:text review_status:text total started_at:time?\ncharges: *id ride_id>rides amount"),
		transactions: map[string]string{
			"request":  "+rides # requested unrated {a} -",
			"reject":   "+rides # cancelled unrated {a} -",
			"start":    "rides # status=started" + stamp,
			"complete": "rides # status=completed",
			"close":    "+charges #1 # {a}; rides # status=completed",
			"cancel":   "rides # status=cancelled",
			"hold":     "rides # status=on_hold",
			"reset":    "rides # status=requested",
			"rate":     "rides # review_status=rated",
			"hide":     "rides # review_status=hidden",
			"unrate":   "rides # review_status=unrated",
			"charge":   "+charges #1 # {a}",
			"halves":   "+charges #1 # {a/2}; +charges #3 # {a/2}",
			"tip":      "+charges #2 # {b}",
			"uncharge": "-charges #1",
		},
		lists:  map[string][]string{"healthy": {plainRide}},
		random: rand.New(rand.NewPCG(1, 1)),
	}
}

// Each case has old rows with a life that the watch does not see.
func TestADraftForbidsNothingThatExistingRowsShow(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		old                string
		count              int
		watched            []string
		isStamped          bool
		allowed, forbidden []string
		// told is a part of what is left open or left out.
		told string
	}{
		"a state": {
			old: "request cancel", count: 20, told: "into cancelled for ride-1",
			allowed:   []string{"reject", "request start cancel"},
			forbidden: []string{"request complete", "request cancel start", "request start reset", "request hold", "request start complete"},
		},
		"a state of one row": {old: "request cancel", count: 1, told: "into cancelled", forbidden: []string{"request cancel reset"}},
		"a state that is no end": {
			old: "request hold", count: 3, told: "out of on_hold",
			allowed: []string{"request hold start charge complete"}, forbidden: []string{"request start reset", "request cancel"},
		},
		"a state with a fee": {old: "request cancel tip", count: 20, told: "into cancelled"},
		"a state that the times place": {
			old: "request cancel", count: 20, isStamped: true, told: "into cancelled", forbidden: []string{"request start cancel"},
		},
		"a way that only a time shows": {
			old: "request start cancel", count: 4, watched: []string{plainRide, "request cancel"}, isStamped: true, told: "into cancelled",
			forbidden: []string{"request cancel start"},
		},
		"a state that was skipped": {
			old: "request close", count: 4, isStamped: true, told: "into completed", forbidden: []string{"request start reset"},
		},
		"a second status": {
			old: plainRide + " rate hide", count: 5, watched: []string{plainRide + " rate"}, told: "hidden",
			forbidden: []string{plainRide + " rate unrate"},
		},
		"a tip": {
			old: plainRide + " tip", count: 20, told: "charge-too-late 20", forbidden: []string{"request complete", plainRide + " uncharge"},
		},
		"a rare tip": {old: plainRide + " tip", count: 1, told: "charge-within-total 1", forbidden: []string{plainRide + " uncharge"}},
		"a tip among split charges": {
			old: plainRide + " tip", count: 1, watched: []string{plainRide, "request start halves complete"}, told: "charge-too-late 1",
		},
		"a free ride":  {old: "request start complete", count: 1, told: "total-equals-charge 1"},
		"a free offer": {old: "request start complete", count: 20},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "a state" && name != "a tip" {
				long.InGate(t)
			}
			t.Parallel()
			app := rides(c.isStamped)
			if c.watched != nil {
				app.lists["healthy"] = c.watched
			}
			app.db.Watch(app.repeat(t, c.count, c.old) + app.traffic(t, 40))
			r := app.attach(t, app.traffic(t, 60))
			for _, life := range slices.Concat([]string{c.old}, c.allowed, app.lists["healthy"], c.forbidden) {
				if isFlagged := app.flagged(t, r, app.life(t, life)) > 0; isFlagged != slices.Contains(c.forbidden, life) {
					t.Errorf("%s: flagged is %t", life, isFlagged)
				}
			}
			if told := fmt.Sprint(r.Specs[0].Open(), leftOut(r)); !strings.Contains(told, c.told) {
				t.Errorf("%q is not in %q", c.told, told)
			}
			if t.Failed() {
				t.Logf("%s", r.Specs[0].Text)
			}
		})
	}
}

// No old order rests in paid, but those that were shipped for free have been there.
func TestWhatAnExistingRowLacksItHasLackedBefore(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for old, isFlagged := range map[string]bool{"place waive ship": false, "place pay ship": true} {
		app := &application{
			db: tables.New("orders: *id status:text total\npayments: *id order_id>orders amount"),
			transactions: map[string]string{
				"place": "+orders # new {a}", "pay": "+payments #1 # {a}; orders # status=paid",
				"waive": "orders # status=paid", "ship": "orders # status=shipped",
			},
			lists:  map[string][]string{"healthy": {"place pay ship"}},
			random: rand.New(rand.NewPCG(1, 1)),
		}
		app.db.Watch(app.repeat(t, 20, old))
		r := app.attach(t, app.traffic(t, 60))
		if app.flagged(t, r, app.life(t, "place waive ship")) > 0 != isFlagged {
			t.Errorf("after %s:\n%s", old, r.Specs[0].Text)
		}
	}
}

// The watch sees no payment voided, so nothing says that a settled one cannot be.
func TestAChildMayStopCountingInAStateThatOnlyExistingRowsHave(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	app := trips("cancelled")
	app.allRules = true
	app.transactions["void"] = "charges #2 status=voided"
	const life = "book charge settle confirm travel void"
	app.db.Watch(app.repeat(t, 5, life))
	if r := app.attach(t, app.traffic(t, 60)); app.flagged(t, r, app.life(t, life)) > 0 {
		t.Errorf("%s%s", r.Specs[0].Text, r.Specs[1].Text)
	}
}

func TestATimeLimitForbidsNoWaitOfExistingRows(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	waiting := fmt.Sprintf("working %s %[1]s\n", ago(170*time.Hour))
	for rows, want := range map[string]time.Duration{
		"": time.Minute,
		fmt.Sprintf("+ 900 done %s %s", ago(9*time.Hour), ago(8*time.Hour)): 2 * time.Hour,
		"+ 900 " + waiting:                      0,
		"+ 900 " + waiting + "+ 901 " + waiting: 0,
	} {
		database := "builds: *id status:text created_at:time updated_at:time\n" + oldRows(300, "done @ @", 0, time.Second) + rows
		s := new(script).each(1000, 40, 0, "+builds # working NOW NOW").each(1000, 40, time.Second, "builds # status=done updated_at=NOW")
		_, r := s.watch(t, database, time.Minute)
		draft := r.Specs[0]
		limit, _ := named(slices.Concat(draft.Timeouts, draft.Others), "timeout-working")
		isNamed := limit.HasException("build-900") || limit.Usual == time.Minute && limit.Slowest == "build-900"
		if draft.Spec.Timeouts["working"] != want || isNamed != (rows != "") {
			t.Errorf("with %s:\n%s", rows, draft.Text)
		}
	}
}

// A mail is due at run_at. After a failure, it waits until retry_at.
func TestAStateInWhichRowsWaitForASecondTimeGetsNoLimit(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for retry, isTimed := range map[string]bool{"NOW": true, ago(-10 * time.Second): false} {
		database := "mails: *id status:text created_at:time updated_at:time run_at:time retry_at:time?\n" +
			oldRows(200, "sent @ @ @ @", 0, time.Second, 0, 0) + fmt.Sprintf("+ 900 queued %s %[1]s %s -", ago(0), ago(-time.Hour))
		s := new(script).each(1000, 60, 0, "+mails # queued NOW NOW NOW -")
		s.each(1000, 60, time.Second, "mails # status=bounced updated_at=NOW retry_at="+retry)
		_, r := s.each(1000, 60, 11*time.Second, "mails # status=sent updated_at=NOW").watch(t, database, time.Minute)
		if draft := r.Specs[0]; guess.IsTimed(draft.Spec, "bounced") != isTimed || !guess.IsTimed(draft.Spec, "queued") {
			t.Errorf("with a retry at %s:\n%s", retry, draft.Text)
		}
	}
}

// Ingest lists the deletion of a row under a time limit, unless the mapping expects it.
func TestAChildMayBeDeletedWhereTheWatchSawThat(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	database := "builds: *id status:text\n" + oldRows(60, "done") + "tasks: *id build_id>builds status:text created_at:time updated_at:time\n"
	for id := range 60 {
		database += fmt.Sprintf("+ %d %[1]d done %s %s\n", id, ago(time.Hour+time.Second), ago(time.Hour))
	}
	for deleted, want := range map[int]string{0: "[]", 5: "[done queued]"} {
		s := new(script).each(100, 45, 0, "+builds # working; +tasks # # queued NOW NOW").each(100, deleted, time.Second, "-tasks #")
		s.each(100+deleted, 45-deleted, time.Second, "tasks # status=done updated_at=NOW; builds # status=done")
		_, r := s.watch(t, database, time.Minute)
		if task := r.Specs[1]; fmt.Sprint(task.Guard.DeletedIn) != want || !guess.IsTimed(task.Spec, "queued") {
			t.Errorf("%d deletions give %v:\n%s", deleted, task.Guard.DeletedIn, task.Text)
		}
	}
}

func TestAnAmendmentNamesTheRowThatRaisesATimeout(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	p := &project{T: t, dir: &Dir{Path: t.TempDir()}}
	database, s := builds("updated_at")
	_, r := s.watch(t, withoutLastRow(database), 2*time.Minute)
	p.must(p.dir.Replace(r, guess.Options{}))
	earlier, err := p.dir.Earlier()
	p.must(err)
	w, r := s.watch(t, database+fmt.Sprintf("\n+ 98 done %s %s", ago(9*time.Hour), ago(6*time.Hour)), 2*time.Minute)
	a, err := earlier.Amend(t.Context(), w, r, guess.Options{})
	p.must(err)
	p.changes = a.Changes
	p.expectChange(Added, "leaves working within 6h. The limit was 30m. The slowest row was build-98")
}

func TestAnAmendmentOpensOnlyAStateThatNoWatchHasSeen(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	p := &project{T: t, app: rides(false), dir: &Dir{Path: t.TempDir()}}
	p.attach(plainRide, "request cancel")
	p.app.db.Watch(p.app.life(t, "request hold"))
	for range 2 {
		p.attach(plainRide)
		if open := p.result.Specs[0].Open(); !slices.Contains(open, "into on_hold for ride-81") {
			t.Errorf("open are %q:\n%s", open, p.result.Specs[0].Text)
		}
	}
	p.expect(false, "request hold start charge complete", "request cancel")
	p.expect(true, "request start cancel")
	gaps := p.result.Gaps(map[*guess.Guard]*spec.Specification{p.result.Specs[0].Guard: p.result.Specs[0].Spec})
	if slices.Contains(gaps[0].Untimed, "completed") {
		t.Errorf("a row may be stuck in %v", gaps[0].Untimed)
	}
}

func TestAnAmendmentOpensANewValueOfASecondStatus(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	const rated = plainRide + " rate"
	p := &project{T: t, app: rides(false), dir: &Dir{Path: t.TempDir()}}
	p.attach(plainRide)
	p.app.db.Watch(p.app.life(t, rated+" hide"))
	for range 2 {
		p.attach(rated)
		if open := fmt.Sprint(p.result.Specs[0].Open()); !strings.Contains(open, "hidden") {
			t.Errorf("open are %s:\n%s", open, p.result.Specs[0].Text)
		}
	}
	p.expect(false, rated+" hide")
	p.expect(true, rated+" unrate")
}
