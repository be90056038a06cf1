package attach

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/attach/guess"
	"github.com/spexio/spex/internal/testkit/tables"
	"github.com/spexio/spex/spec"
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
	t.Parallel()
	app := trips("cancelled")
	r := app.attach(t, app.traffic(t, 60)+app.life(t, "book cancel try decline"))
	if app.flagged(t, r, app.life(t, "book cancel try decline")) > 0 || len(r.Specs[0].Others) > 0 {
		t.Errorf("%s", r.Specs[0].Text)
	}
}

// The earlier files have no rule against late rows, and somebody has removed their other rules about charges.
func TestAnAmendmentDoesNotForbidLateRowsOfAChildWhoseRulesWereEdited(t *testing.T) {
	t.Parallel()
	p := &project{T: t, app: trips("cancelled"), dir: &Dir{Path: t.TempDir()}}
	lives := p.app.lists["healthy"]
	p.attach(append([]string{"book cancel try decline"}, lives...)...)
	p.edit(p.dir.Spec("trip"), `(?ms)^rules:.*`, "")
	p.attach(lives...)
	p.expectChange(Declined, "charge-too-late")
}

func TestGapsNameTheStatesInWhichNoRuleLooksAtAChild(t *testing.T) {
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
