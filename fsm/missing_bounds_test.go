package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// verdicts returns the accusations, and then each possible deviation as "name?reason".
func (r *rental) verdicts() string {
	r.outcome()
	list := r.accusations()
	v, _ := r.shard.Instance(rentalKey)
	for _, d := range v.PossibleDeviations() {
		list = append(list, d.Rule+d.GetTransition().GetAction()+"?"+d.Reason)
	}
	return strings.Join(list, " ")
}

// playPayroll plays a script from the last released level on if it has an upgrade.
func playPayroll(t *testing.T, script string) *rental {
	r := newRental(t, "payroll", FeatureLevel)
	if strings.Contains(script, "upgrade") {
		r = newRental(t, "payroll", feature.MissingSteps)
	}
	r.play(script)
	return r
}

const (
	hired   = "begin; hire t=2s"
	adopted = "->employed mode=snapshot spec=rental t=2s"
)

func TestEachHoleLeavesTheSameKnown(t *testing.T) {
	holes := []struct{ reason, script string }{
		{missingstep.Adoption, adopted},
		{missingstep.Gap, hired + "; claim n=1 t=3s; ->employed mode=resync spec=rental t=5s"},
		{missingstep.Refused, hired + "; claim n=1 t=3s; pay missing=refused; claim missing=refused; lend missing=refused"},
		{missingstep.Restore, hired + "; claim n=1 t=3s; restore"},
	}
	forget := strings.Repeat("; grant", 210)
	for _, hole := range holes {
		for steps, want := range map[string]string{
			"pay n=3; pay n=4":                        "",
			"pay n=3; pay n=3":                        "monthly",
			"pay n=3; upgrade; pay n=3":               "monthly",
			"claim n=1; approve n=2":                  "",
			"claim n=2; approve n=2":                  "eyes",
			"claim n=2; upgrade; approve n=2":         "eyes",
			"claim n=2" + forget + "; approve n=2":    "eyes",
			"lend n=5; repay n=5":                     "",
			"lend n=5; repay n=6":                     "owed?" + hole.reason,
			"lend n=5; upgrade; repay n=5":            "",
			"lend n=5; upgrade; repay n=6":            "owed?" + hole.reason,
			"pay n=3; migrate payroll; pay n=3":       "monthly",
			"claim n=2; migrate payroll; approve n=2": "eyes",
		} {
			if got := playPayroll(t, hole.script+"; "+steps).verdicts(); got != want {
				t.Errorf("%s, and %.60s: got %q, want %q", hole.reason, steps, got, want)
			}
		}
	}
	for _, hole := range holes[1:] {
		for _, steps := range []string{"approve n=1", "upgrade; approve n=1"} {
			if got := playPayroll(t, hole.script+"; "+steps).verdicts(); got != "eyes?"+hole.reason {
				t.Errorf("a value from before the %s, and %s: got %q", hole.reason, steps, got)
			}
		}
	}
}

func TestAHoleExcusesNoMoreThanItExplains(t *testing.T) {
	const takeTwice = "; take t=20s; take t=30s"
	var manyRequests string
	for i := range 2 * requests.MinRemembered {
		manyRequests += fmt.Sprintf("; claim n=1 id=%d", 10+i)
	}
	for _, tt := range []struct{ name, script, want string }{
		{"one step counts once", hired + "; grant t=9s missing=dropped" + takeTwice, "granted granted?dropped"},
		{"also if the news comes late", hired + takeTwice + "; pay n=1; grant t=9s missing=dropped", "granted granted?dropped"},
		{"two steps with one time", hired + "; grant id=1 t=9s missing=refused; grant id=2 t=9s missing=refused" + takeTwice, "granted?refused"},
		{"one step that is refused twice", hired + "; grant id=1 t=9s missing=refused; grant id=1 t=9s missing=refused" + takeTwice, "granted granted?refused"},
		{"one of two with one time comes", hired + "; grant id=1 t=9s missing=refused; grant id=2 t=9s missing=refused; grant id=1 t=9s" + takeTwice, "granted?refused"},
		{"equal steps that are named once", hired + "; grant t=9s missing=dropped several=yes" + takeTwice, "granted?dropped"},
		{"any steps from a time on", hired + "; pay n=1 t=15s; leave t=20s; - t=9s missing=dropped several=yes", "leave?dropped"},
		{"also after a later step", hired + "; claim n=1 t=15s; approve n=1 t=20s; - t=9s missing=dropped several=yes", "eyes?dropped"},
		{"an id that is reused twice", hired + "; pay n=1 id=1 t=5s; grant n=1 id=1 t=8s; grant n=2 id=1 t=9s" + takeTwice, "granted?refused"},
		{"an older mark stands for any number", hired + "; grant t=9s missing=dropped; upgrade" + takeTwice, "granted?dropped"},
		{"one step moves once", hired + "; promote t=9s missing=dropped; leave t=20s", "leave"},
		{"also past a close step", hired + "; promote t=9s missing=dropped; grant t=9.5s; leave t=20s", "leave"},
		{"also without an action", hired + "; - id=1 t=9s missing=skipped; leave t=20s", "leave"},
		{"two steps move twice", hired + "; promote t=8s missing=dropped; promote t=9s missing=dropped; leave t=20s", "leave?dropped"},
		{"a rule that reads a state in doubt", hired + "; promote t=9s missing=dropped; audit n=7 t=20s", "rank?dropped"},
		{"and the news comes late", hired + "; audit n=7 t=20s; grant; promote t=9s missing=dropped", "rank?dropped"},
		{"not if the state is certain", hired + "; grant t=9s missing=dropped; audit n=7 t=20s", "rank"},
		{"late news of a value that was replaced", hired + "; claim n=1 t=20s; approve n=1 t=30s; grant; claim t=9s missing=dropped", "eyes"},
		{"the same with versions", hired + "; claim n=1 v=2 t=20s; approve n=1 v=3 t=30s; claim v=1 t=9s missing=refused", "eyes"},
		{"unless its version is the higher", hired + "; claim n=1 v=1 t=20s; approve n=1 v=3 t=30s; claim v=2 t=9s missing=refused", "eyes?refused"},
		{"news that overtakes a backlog", hired + "; claim v=1 t=9s missing=dropped; claim n=1 v=2 t=20s; approve n=1 v=3 t=30s", "eyes"},
		{"in which a lower version has a fast clock", hired + "; claim v=2 t=9s missing=dropped; grant v=3 t=12s; grant v=4 t=13s; claim n=1 v=1 t=20s; approve n=1 v=5 t=30s", "eyes?dropped"},
		{"a step without a key", hired + "; pay n=3; pay; pay n=3", "monthly"},
		{"steps before a gap count", hired + "; pay n=3; ->senior mode=resync spec=rental; pay n=3", "monthly"},
		{"unless the instance has gone back", hired + "; pay n=3; ->new mode=resync spec=rental; hire; pay n=3", ""},
		{"a late step finds what an older level has not", adopted + "; pay n=3 t=10s; pay n=3 t=20s; upgrade; grant t=15s", "monthly"},

		{"a cause that never comes", "begin; grant id=2 after=1 t=20s; wait", "grant?cause"},
		{"without times", "begin; grant id=2 after=1; wait", "grant?cause"},
		{"long before the step that names it", "begin; grant t=20s; grant t=30s; wait; grant id=2 after=1; wait", "grant?cause"},
		{"not before the ids that are forgotten", hired + "; take t=5s" + manyRequests + "; wait; grant id=2; grant id=3 after=1; wait", "granted"},
		{"after a step with a fast clock", hired + "; claim n=1 v=1 t=25s; approve n=1 v=3 id=2 after=1 t=20s; wait", "eyes?cause"},
		{"not a later step", hired + "; grant id=2 after=1 t=20s; wait; hire t=1h", "hire"},
		{"it comes after all", "begin; grant id=2 after=1 t=20s; wait; hire id=1 t=10s", ""},
		{"and explains nothing", hired + "; take id=2 after=1 t=20s; wait; pay n=1 id=1 t=10s", "granted"},
		{"its action is known", hired + "; pay id=1 t=10s missing=dropped; take id=2 after=1 t=20s; wait", "granted"},
		{"a step before its beginning", "hire t=2s; begin; grant t=20s", "grant?refused"},
		{"that is sent again", "hire id=1 t=2s; begin; grant t=20s; hire id=1 t=2s", ""},
		{"that explains nothing", "promote t=2s; begin; grant t=20s", "grant"},
	} {
		if got := playPayroll(t, tt.script).verdicts(); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

// A fault lies between any two marks, so each merged mark spans one. The late steps have the steps replayed.
func TestManyMarksWithdrawNoProvedFinding(t *testing.T) {
	const rounds = missingstep.MaxSteps + 8
	for name, end := range map[string]string{
		"in order":       "grant t=590s",
		"a late step":    "grant t=4s",
		"a late mark":    "claim t=4s missing=dropped",
		"with no replay": "grant; claim t=4s missing=dropped",
	} {
		r := playPayroll(t, hired)
		for at := 10; at <= 10*rounds; at += 10 {
			r.play(fmt.Sprintf("claim t=%ds missing=dropped; claim n=1 t=%ds; approve n=1 t=%ds", at, at+3, at+6))
		}
		r.play(end)
		if got := strings.Fields(r.verdicts()); !slices.Equal(got, slices.Repeat([]string{"eyes"}, rounds)) {
			t.Errorf("%s: got %d of %d findings: %v", name, len(r.accusations()), rounds, got)
		}
	}
}

// The first of two steps that are out of reach is taken at the end. The second follows it, and is late all the same.
func TestAStepAfterOneWithoutAPlaceIsLateToo(t *testing.T) {
	for level, want := range map[uint32]string{feature.OneStep - 1: "eyes", FeatureLevel: ""} {
		r := newRental(t, "payroll", level)
		r.play(hired + "; claim n=1 v=1 t=3s; claim n=2 v=4 t=10s")
		for i := range 2 * MaxReplayed {
			r.play(fmt.Sprintf("grant v=%d t=%dms", i+5, 20_000+100*i))
		}
		r.play("lend n=1 v=2 t=4s; approve n=2 v=3 t=5s")
		if got := r.verdicts(); got != want {
			t.Errorf("level %d: got %q, want %q", level, got, want)
		}
	}
}

func TestLateMarksWithdrawAlikeInAnyOrder(t *testing.T) {
	const (
		early = "; claim t=15s missing=dropped"
		late  = "; claim t=505s missing=dropped"
	)
	life := hired + "; claim n=1 t=10s; approve n=1 t=20s" + strings.Repeat("; grant t=30s", 210) + "; claim n=1 t=500s; approve n=1 t=510s"
	for marks, stillBroken := range map[string]bool{early + late: false, late + early: false, early: true, late: true} {
		v, _ := playPayroll(t, life+marks).shard.Instance(rentalKey)
		if broken, _, _ := v.Rules(); len(broken) > 0 != stillBroken || v.FirstKept < 5 {
			t.Errorf("%s: broken %v, and the history begins at %d", marks, broken, v.FirstKept)
		}
	}
}

func TestMergedMarksKeepTheirNumber(t *testing.T) {
	r := playPayroll(t, hired)
	for i := range 2 * missingstep.MaxSteps {
		r.play(fmt.Sprintf("grant t=%ds missing=dropped; lend t=%ds missing=dropped", 10+i, 10+i))
	}
	r.play("take" + strings.Repeat("; take", 2*missingstep.MaxSteps))
	if got := r.verdicts(); got != "granted granted?dropped" {
		t.Errorf("got %q, want only the last step accused", got)
	}
}

func TestAnUncheckedRuleNamesItsCauseAndCure(t *testing.T) {
	for script, reason := range map[string]string{
		adopted:                  missingstep.Adoption,
		adopted + "; upgrade":    missingstep.Adoption,
		hired + "; pay":          missingstep.NoKey,
		hired + "; pay; upgrade": missingstep.NoKey,
		hired + "; ->senior mode=resync spec=rental": missingstep.Gap,
	} {
		v, _ := playPayroll(t, script+"; pay n=1").shard.Instance(rentalKey)
		st, _ := v.Step(v.Seq)
		if got := st.Findings.List()[0].CauseAndCure; !strings.Contains(got, missingstep.Why(reason)+". To check the rule, "+missingstep.Cure(reason)) {
			t.Errorf("%s: %s", script, got)
		}
	}
}

func TestOnlyAnErasedIdentifierGetsNoMark(t *testing.T) {
	r := playPayroll(t, hired)
	r.apply(&statev1.Command{Kind: &statev1.Command_Erase{Erase: &statev1.Erasure{
		Number: 1, Namespace: rentalKey.Namespace, Instances: []*statev1.ErasedInstance{{Id: rentalKey.ID}},
	}}})
	for key, want := range map[Key]bool{rentalKey: false, {Namespace: "default", ID: "b"}: true} {
		r.apply(stepCommand(key, "hire", "", &statev1.Step{}))
		if marked := r.shard.records.Peek(key) != nil; marked != want {
			t.Errorf("%s has a mark: %v", key.ID, marked)
		}
	}
}

func TestAReplayKeepsAnExcusedTimeout(t *testing.T) {
	r := newRental(t, "kiln", FeatureLevel)
	r.play("begin; bake t=2s; bake t=9s; bake t=12s missing=refused; wait; bake t=5s")
	if got := r.verdicts(); got != "?refused" {
		t.Errorf("got %q", got)
	}
}

// Otherwise the timers and the search would hand that deadline to each other without an end.
func TestAReplayKeepsAnExcusedDeadlineThatHasNoName(t *testing.T) {
	r := newRental(t, "reminders", FeatureLevel)
	r.play("begin; lend t=2s; note t=9s; return t=12s missing=refused; wait")
	before := r.verdicts()
	if !strings.HasSuffix(before, " ?refused") {
		t.Fatalf("all possible deviations have a name: %s", before)
	}
	r.play("note t=5s")
	if due, _ := r.shard.Due(r.now, 1); len(due) > 0 {
		t.Errorf("%v is due again", due)
	}
	if got := r.verdicts(); got != before {
		t.Errorf("got %q, want %q", got, before)
	}
}
