package attach

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/tables"
)

// trips are called off with a state of the caller's choice, with a charge or without one.
func trips(cancelled string) *application {
	return &application{
		db: tables.New("trips: *id status:text ended_at:time?\ncharges: *id trip_id>trips status:text amount"),
		transactions: map[string]string{
			"book":    "+trips # booked -",
			"try":     "+charges #1 # pending {a}",
			"decline": "charges #1 status=declined",
			"charge":  "+charges #2 # pending {a}",
			"settle":  "charges #2 status=settled",
			"confirm": "trips # status=confirmed",
			"travel":  "trips # status=done",
			"cancel":  "trips # status=" + cancelled + " ended_at=" + ago(0),
		},
		lists: map[string][]string{"healthy": {
			"book charge settle confirm travel", "book try decline charge settle confirm travel", "book charge settle confirm travel",
			"book cancel", "book try decline cancel", "book charge settle confirm cancel",
		}},
		random: rand.New(rand.NewPCG(1, 1)),
	}
}

func TestTheShortDraftForbidsNewRowsAfterACancellation(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for _, cancelled := range []string{"cancelled", "WITHDRAWN", "storniert"} {
		app := trips(cancelled)
		r := app.attach(t, app.traffic(t, 60))
		for life, want := range map[string]int{
			"book cancel charge settle": 1, "book cancel charge": 1, "book cancel try decline": 1, "book try decline cancel": 0,
		} {
			if got := app.flagged(t, r, app.life(t, life)); got != want {
				t.Errorf("%s is flagged %d times:\n%s", life, got, rulesOf(r))
			}
		}
	}
}

func TestARowThatCameAfterACancellationIsAllowed(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	app := trips("cancelled")
	r := app.attach(t, app.traffic(t, 60)+app.life(t, "book cancel try decline"))
	if app.flagged(t, r, app.life(t, "book cancel try decline")) > 0 || leftOut(r) != "charge-too-late 1" {
		t.Errorf("%s", r.Specs[0].Text)
	}
}

// leftOut returns the rules that are only comments, each with the number of instances that break it.
func leftOut(r *Result) string {
	var names []string
	for _, other := range r.Specs[0].Others {
		names = append(names, fmt.Sprint(other.Name, " ", other.Broken))
	}
	return strings.Join(names, ", ")
}

// rentals have payments of two kinds, and payouts. Only the name of a column says whether it dates the state, or the creation of a row.
func rentals(since, created string) *application {
	before, during, after := ago(9*time.Hour), ago(8*time.Hour), ago(7*time.Hour)
	return &application{
		db: tables.New(fmt.Sprintf(`rentals: *id status:text total %s:time
			payments: *id rental_id>rentals kind:text amount %[2]s:time
			payouts: *id rental_id>rentals amount %[2]s:time`, since, created)),
		transactions: map[string]string{
			"book":        "+rentals # booked {a} " + before,
			"charge":      "+payments #1 # charge {a} " + before,
			"charge_late": "+payments #2 # charge {a} " + after,
			"refund":      "+payments #3 # refund {a} " + after,
			"discount":    "+payouts #1 # {b} " + before,
			"pay_out":     "+payouts #2 # {a} " + after,
			"finish":      "rentals # status=done " + since + "=" + during,
			"cancel":      "rentals # status=cancelled " + since + "=" + during,
		},
		lists:  map[string][]string{"healthy": {"book charge finish", "book charge discount finish", "book cancel", "book charge cancel"}},
		random: rand.New(rand.NewPCG(1, 1)),
	}
}

func (app *application) repeat(t *testing.T, times int, life string) (text string) {
	for range times {
		text += app.life(t, life)
	}
	return text
}

func TestExistingRowsShowWhatComesLongAfterACancellation(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for _, c := range [][2]string{{"status_changed_at", "created_at"}, {"updated_at", "created_at"}, {"status_changed_at", "value_date"}} {
		app := rentals(c[0], c[1])
		app.allRules = true
		app.db.Watch(app.repeat(t, 15, "book charge cancel pay_out"))
		r := app.attach(t, app.traffic(t, 140))
		if app.flagged(t, r, app.life(t, "book charge cancel pay_out")) > 0 || leftOut(r) != "" {
			t.Errorf("%v: %s", c, r.Specs[0].Text)
		}
		if app.flagged(t, r, app.life(t, "book cancel charge_late")) == 0 {
			t.Errorf("%v: a late charge passes:\n%s", c, rulesOf(r))
		}
	}
}

func TestAKindThatNeverFollowedACancellationIsForbidden(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	app := rentals("status_changed_at", "created_at")
	app.lists["healthy"][3] = "book charge cancel refund"
	r := app.attach(t, app.traffic(t, 60))
	if app.flagged(t, r, app.traffic(t, 30)) > 0 || app.flagged(t, r, app.life(t, "book cancel charge_late")) == 0 || leftOut(r) != "" {
		t.Errorf("%s", r.Specs[0].Text)
	}
}

func TestAFewLateRowsLeaveTheRuleOutAndNameIt(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for _, c := range []struct{ existing, watched int }{{0, 4}, {3, 0}, {3, 4}} {
		app := rentals("status_changed_at", "created_at")
		app.db.Watch(app.repeat(t, c.existing, "book cancel charge_late"))
		r := app.attach(t, app.traffic(t, 60)+app.repeat(t, c.watched, "book cancel charge_late"))
		want := fmt.Sprint("payment-too-late ", c.existing+c.watched)
		if leftOut(r) != want || app.flagged(t, r, app.life(t, "book cancel charge_late")) > 0 {
			t.Errorf("%v: %s", c, r.Specs[0].Text)
		}
	}
}

// The old rows may be bugs, so the rule stands ready as a comment.
func TestRareOldLateRowsAreNamedAndTheirRuleCanBeSwitchedOn(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for _, c := range []struct {
		life    string
		late    int
		leftOut string
	}{
		{"book cancel charge_late", 1, "payment-too-late 1"},
		{"book cancel charge_late", 6, "payment-too-late 6"},
		{"book finish charge_late", 2, "paid-before-shipping 2, payment-too-late-2 2"},
	} {
		app := rentals("updated_at", "created_at")
		app.db.Watch(app.repeat(t, 200, "book cancel") + app.repeat(t, 200, "book charge finish") + app.repeat(t, c.late, c.life))
		p := &project{T: t, app: app, dir: &Dir{Path: t.TempDir()}}
		r := app.attach(t, app.traffic(t, 140))
		if leftOut(r) != c.leftOut {
			t.Errorf("%+v:\n%s", c, r.Specs[0].Text)
		}
		p.must(p.dir.Replace(r, guess.Options{}))
		p.expect(false, c.life)
		p.edit(p.dir.Spec("rental"), `(?m)^  # (- name:|  )`, "  $1")
		p.expect(true, c.life)
		p.expect(false, app.lists["healthy"]...)
	}
}

// Nearly all payments belong to rentals that are done, and no time tells whether they came before. The watch sees rentals end with one.
func TestAnEndIsOpenOnlyToRowsThatTheWatchCannotExplain(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for old, want := range map[string]bool{"book charge finish": true, "book charge finish charge_late": false} {
		app := rentals("updated_at", "value_date")
		app.allRules = true
		app.lists["healthy"] = []string{"book charge finish", "book cancel"}
		app.db.Watch(app.repeat(t, 200, old))
		r := app.attach(t, app.traffic(t, 140))
		limit, _ := named(r.Specs[0].Rules, "payment-added")
		if isClosed := limit.Require != "" && !strings.Contains(limit.Require, `"done"`); isClosed != want {
			t.Errorf("after %s:\n%s", old, r.Specs[0].Text)
		}
	}
}

// The earlier files have no rule against late rows, and somebody has removed their other rules about charges.
func TestAnAmendmentDoesNotForbidLateRowsOfAChildWhoseRulesWereEdited(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	p := &project{T: t, app: trips("cancelled"), dir: &Dir{Path: t.TempDir()}}
	lives := p.app.lists["healthy"]
	p.attach(append([]string{"book cancel try decline"}, lives...)...)
	p.edit(p.dir.Spec("trip"), `(?ms)^rules:.*`, "")
	p.attach(lives...)
	p.expectChange(Declined, "charge-too-late")
}

func TestGapsNameTheStatesInWhichNoRuleLooksAtAChild(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	app := trips("cancelled")
	r := app.attach(t, app.traffic(t, 60))
	s := r.Specs[0].Spec
	late := s.Rules[slices.IndexFunc(s.Rules, func(r spec.Rule) bool { return r.Name == "charge-too-late" })]
	atCommit := func(when, require string) spec.Rule {
		return spec.Rule{Actions: []string{"commit"}, When: when, Require: require}
	}
	const some = "count.add_charge - count.remove_charge != 0"
	for want, rule := range map[string]spec.Rule{
		"booked confirmed done":           late,
		"booked cancelled":                atCommit(`state in ["confirmed", "done"] && count.row > 0`, some),
		"booked":                          atCommit(`state != "booked"`, some),
		"":                                atCommit("", "sum.add_charge.amount <= 9"),
		"booked confirmed":                {Actions: []string{"add_charge"}, Require: `state in ["booked", "confirmed"]`},
		"cancelled done":                  atCommit(`state in ["booked", "confirmed"] && `+some, "sum.add_charge.amount == 9"),
		"booked cancelled confirmed done": atCommit("", "count.remove_charge == 0"),
	} {
		s.Rules = []spec.Rule{rule}
		got := r.Gaps(map[*guess.Guard]*spec.Specification{r.Specs[0].Guard: s})[1].UncheckedIn
		if strings.Join(slices.Sorted(slices.Values(got)), " ") != want {
			t.Errorf("%v leaves %v", rule, got)
		}
	}
}

// Each flow has one step of either kind, and only the second was retried in the watch.
func TestAKindTakesNoPartInRulesAboutStates(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for _, c := range []struct{ column, first, second string }{
		{"digest:text", "x71cf", "x6e74"}, {"step_type", "1", "2"}, {"lane", "0", "1"}, {"lane:pull|push", "pull", "push"},
	} {
		app := &application{
			db: tables.New("flows: *id status:text\nsteps: *id flow_id>flows " + c.column + " status:text millis"),
			transactions: map[string]string{
				"begin":  "+flows # running",
				"first":  "+steps #1 # " + c.first + " running {a}",
				"second": "+steps #2 # " + c.second + " running {b*36}",
				"retry1": "steps #1 status=retrying", "end1": "steps #1 status=completed",
				"retry2": "steps #2 status=retrying", "end2": "steps #2 status=completed",
				"end": "flows # status=completed",
			},
			lists:    map[string][]string{"healthy": {"begin first end1 second end2 end", "begin first end1 second retry2 end2 end"}},
			random:   rand.New(rand.NewPCG(1, 1)),
			allRules: true,
		}
		r := app.attach(t, app.traffic(t, 60))
		namesKind := regexp.MustCompile(`(?m)^  In .*(\(` + c.first + `|\(` + c.second + `|(digest|step_type|lane) is)`)
		rules := strings.ReplaceAll(rulesOf(r), "In every", "Always")
		if namesKind.MatchString(rules) || app.flagged(t, r, app.life(t, "begin first retry1 end1 second end2 end")) > 0 {
			t.Errorf("%s gives\n%s", c.column, rulesOf(r))
		}
	}
}
