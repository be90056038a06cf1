package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestWhatAMissingStepExplains(t *testing.T) {
	const excused, marked = "(lacks) (excused)", "(lacks)"
	returns, forget := strings.Repeat("; return>paid t=20s", 12), strings.Repeat("; charge n=1 t=30s", 30)
	cases := []rentalCase{
		{"the next step", "rental", "begin; pay t=10s missing=refused; close t=20s", excused, "close"},
		{"a step that came first", "rental", "begin; close t=20s; pay t=10s missing=dropped", excused, "close"},
		{"not a step before it", "rental", "begin; close t=10s; pay t=20s missing=dropped", "close (lacks)", ""},
		{"not a step before it, without times", "rental", "begin; close; pay missing=refused", "close (lacks)", ""},
		{"a step with a higher version", "rental", "begin; pay t=20s v=1 missing=refused; close t=10s v=2", excused, ""},
		{"not one with a lower version", "rental", "begin; pay t=10s v=2 missing=refused; close t=20s v=1", "close (lacks)", ""},
		{"a step before a migration", "errand", "begin; close t=20s; migrate errand2; pay t=10s", excused, ""},
		{"a step before a migration, by a late one that fits at the end", "rental",
			"begin; pay t=5s; lend t=8s; lend t=20s; migrate rental2; charge n=1; return t=10s; return t=11m", excused, ""},
		{"not another action", "rental", "begin; charge t=10s missing=refused; close t=20s", "close (lacks)", ""},
		{"past a step that keeps the state", "rental", "begin; pay t=10s missing=refused; charge n=1 t=20s; close t=30s", excused, ""},
		{"only once", "rental", "begin; pay t=5s; lend t=10s missing=refused; return t=20s; return t=30s", "return " + excused, ""},
		{"not a double payment", "rental", "begin; pay t=10s missing=refused; pay t=20s; pay t=30s", "pay (lacks)", ""},
		{"not a count that is too high", "rental", "begin; insure t=10s missing=refused; insure t=20s; insure t=30s", "once (lacks)", ""},
		{"nor if it is learned", "sealed", "begin; insure t=20s; insure t=30s; insure t=10s missing=refused", "once (lacks)", ""},
		{"a sum", "rental", "begin; credit n=5 t=20s; charge t=10s missing=refused", marked, "covered"},
		{"not a sum that is too high", "rental", "begin; charge n=4 t=5s; credit t=10s missing=refused; credit n=5 t=20s", "covered (lacks)", ""},
		{"unless it may be lower", "rental", "begin; credit n=-1 t=5s; credit t=10s missing=refused; credit n=5 t=20s", marked, ""},
		{"a deadline", "rental", "begin; pay t=5s; lend t=10s; return t=20s missing=refused; wait", excused, "back"},
		{"a reported deadline", "rental", "begin; pay t=5s; lend t=10s; wait; return t=20s missing=dropped; wait", excused, ""},
		{"not the next deadline", "rental", "begin; pay t=5s; lend t=10s; return t=20s missing=dropped; lend t=30s; wait", "back " + excused, ""},
		{"a late step meets the next one", "rental",
			"begin; pay t=5s; lend t=10s; return t=20s missing=dropped; wait; lend t=30s; close t=50s; wait; return t=40s", excused, ""},
		{"not if it was late itself", "rental", "begin; pay t=5s; lend t=10s; wait; return t=2h missing=dropped", "back (lacks)", ""},
		{"the timeout of a state", "rental", "begin; pay missing=refused; wait", excused, "timeout"},
		{"not if it keeps the state", "rental", "begin; charge missing=refused; wait", "timeout (lacks)", ""},
		{"the transition timeout", "errand", "begin; pay t=5s; close t=9s missing=refused; wait", excused, "timeout"},
		{"a reported transition timeout", "errand", "begin; pay t=5s; wait; close t=9s missing=dropped; wait", excused, ""},
		{"a reused request id", "rental", "begin; charge n=1 id=1 t=5s; pay id=1 t=10s; close t=20s", excused, "close"},
		{"one with the same action", "rental", "begin; charge n=1 id=1 t=5s; charge n=2 id=1 t=10s; credit n=3 t=20s", marked, "covered"},
		{"a step before the beginning", "rental", "pay t=10s missing=dropped; begin; close t=20s", excused, "close"},
		{"a beginning", "rental", "__initialisation__ missing=dropped; pay id=1 after=__initialisation__; wait", "", "lost_step"},
		{"nothing for another team", "rental", "begin; pay t=10s only=loan missing=refused; close t=20s", "close", ""},
		{"nor before the beginning", "rental", "pay t=10s only=loan missing=refused; begin; close t=20s", "close", ""},

		{"it comes in time", "rental", "begin; pay missing=refused; pay; close", "", ""},
		{"it comes late", "rental", "begin; pay t=10s missing=refused; close t=20s; pay t=10s", "", ""},
		{"it comes after its deadline", "rental", "begin; pay t=10s missing=refused; wait; pay t=10s; wait", "", ""},
		{"it comes and explains nothing", "rental", "begin; charge t=10s missing=refused; credit n=5 t=20s; charge n=1 t=10s", "covered", ""},
		{"it comes without a place", "rental", "begin; pay missing=refused; close; pay", excused, ""},
		{"another process has the same time", "rental", "begin; pay t=10s by=a missing=refused; pay t=10s by=b", marked, ""},
		{"another version has the same time", "rental", "begin; charge t=10s v=1 missing=refused; charge n=1 t=10s v=2", marked, ""},
		{"the next step has the same time", "rental", "begin; charge id=1 t=9s missing=refused; charge id=2 n=1 t=9s; credit n=2 t=20s", marked, "covered"},
		{"and the same request id", "rental", "begin; charge id=1 t=9s missing=refused; charge id=1 n=1 t=9s; credit n=2 t=20s", "covered", ""},
		{"one of two comes", "rental", "begin; charge id=1 t=9s missing=dropped; charge id=2 t=9s missing=dropped; charge id=1 t=9s", marked, ""},
		{"one without an action comes", "rental", "begin; - id=1 t=5s missing=dropped; charge n=1 id=1 t=5s; close t=20s", "close", ""},
		{"and another one comes", "rental", "begin; - id=1 t=5s missing=dropped; charge n=1 id=2 t=5s; close t=20s", excused, "close"},
		{"it comes twice", "rental", "begin; pay missing=refused; close; pay; pay", "pay " + excused, ""},
		{"it overtakes the news", "rental", "begin; pay id=1 t=10s; pay id=1 t=10s missing=dropped", "", ""},

		{"late for a learning model", "rental_learned", "begin; close t=20s; pay t=10s", excused, "close"},
		{"late for a sealed model", "sealed", "begin; close t=20s; judge; pay t=10s", excused, "close"},
		{"late for a pending step", "sealed", "begin; close t=20s; pay t=10s", excused, "close"},
		{"late and taken at the end", "sealed", "begin; credit n=5 t=20s; charge n=5 t=10s; credit n=1 t=30s", "covered " + excused, "covered covered"},
		{"late and right only at the end", "sealed", "begin; pay t=20s; close t=10s", marked, "-"},
		{"overtaken by a step without a time", "rental", "begin; close; pay t=10s", excused, "close pay"},
		{"a close step of a sealed model", "sealed", "begin; close t=10.1s by=b; pay t=10.102s by=a", excused, "close pay"},
		{"beyond the history", "rental", "begin" + strings.Repeat("; credit n=1 t=20s", 40) + "; charge n=40 t=10s", excused, ""},
		{"beyond the history and a migration", "rental", "begin; close t=20s" + forget + "; migrate rental2; pay t=10s missing=dropped", excused, ""},
		{"beyond the history in two versions", "rental",
			"begin" + returns + "; migrate rental2" + returns + forget + "; - t=10s missing=dropped", excused, ""},
		{"in a retired version", "rental", "begin; close t=20s; migrate rental2; retire; pay t=10s missing=dropped", excused, ""},
		{"beyond the history in a retired version", "rental",
			"begin; close t=20s" + forget + "; migrate rental2; retire; pay t=10s missing=dropped", excused, ""},
		{"beyond the history in a retired version and the next", "rental",
			"begin" + returns + "; migrate rental2; retire" + returns + forget + "; - t=10s missing=dropped", excused, ""},
		{"not a fault of a retired version that has another cause", "rental",
			"begin; close t=20s" + forget + "; migrate rental2; retire; insure t=10s missing=dropped", "deviation " + marked, ""},

		{"a restore", "rental", "begin; restore; close t=11m", excused, "close"},
		{"a timeout after a restore", "rental", "begin; restore; wait", excused, "timeout"},
		{"an instance that the backup lacks", "rental", "restore; pay id=1 after=__initialisation__; wait", "", "lost_step"},
		{"not a fault after the restore", "rental", "begin; restore; pay; pay; insure; insure; lend; wait", "back once pay (lacks)", ""},
		{"not a finding from before", "rental", "begin; lend t=10s; wait; restore; charge n=1 t=5s; wait", "back lend (lacks)", ""},
		{"not a finished instance", "errand", "begin; pay; close; restore", "", ""},
		{"not a planned move", "rental", "begin; move; close", "close", ""},
	}
	playRentals(t, feature.MissingSteps, cases)
	for _, tt := range cases {
		r := newRental(t, tt.file, FeatureLevel)
		r.play(strings.ReplaceAll(tt.script, "- t=10s missing=dropped", "- t=10s missing=dropped several=yes")) // these cases need two steps
		accused := func(outcome string) string { return strings.TrimSpace(strings.Split(outcome, "(")[0]) }
		if got := r.outcome(); accused(got) != accused(tt.want) {
			t.Errorf("%s, at the newest level: got %q, want the accusations of %q", tt.name, got, tt.want)
		}
	}
}

// The program calls the states new and paid "fresh" and "settled". It loses a step, reports another, and then does nothing.
func TestAStateWithItsOwnNameTimesOutAfterAMark(t *testing.T) {
	for _, tt := range []struct {
		name                string
		level               uint32
		lost, action, state string
		timesOut            bool
	}{
		{"a step that keeps the state", feature.OwnNames, "note", "pay", "settled", true},
		{"an action that the specification lacks", feature.OwnNames, "sing", "note", "fresh", true},
		{"a step that may have led elsewhere", feature.OwnNames, "pay", "note", "fresh", false},
		{"the level before", feature.OwnNames - 1, "note", "pay", "settled", false},
	} {
		l, s := newShardLog(t)
		l.Level = tt.level
		d := machinetest.Order()
		d.Transitions = append(d.Transitions, &typesv1.Transition{From: "new", Action: "note", To: "new"}, &typesv1.Transition{From: "paid", Action: "note", To: "paid"})
		d.TransitionTimeout = durationpb.New(time.Hour)
		learned := []model.Transition{model.Init("fresh"), {From: "fresh", Action: "note", To: "fresh"}, {From: "fresh", Action: "pay", To: "settled"}}
		l.Do(installCommand(orderKey, machinetest.Inline(t, content(d, learned...)), sealed, 1))
		l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, InitialState: "fresh"}))
		lost := stepCommand(key1, tt.lost, "", &statev1.Step{}).GetStep()
		l.Do(&statev1.Command{Kind: &statev1.Command_RefuseStep{RefuseStep: &statev1.RefuseStep{Step: lost, Missing: missingstep.Dropped}}})
		l.Now = l.Now.Add(time.Minute)
		last := l.Do(stepCommand(key1, tt.action, tt.state, &statev1.Step{})).(*StepResult)
		l.Now = l.Now.Add(2 * time.Hour)
		l.Do(Due{Ref: last.Ref}.Command())

		v, _ := s.Instance(key1)
		excused := len(v.PossibleDeviations()) > 0
		if v.TimedOut != tt.timesOut || excused == tt.timesOut {
			t.Errorf("%s: timed out %t with the possible deviations %v, want %t", tt.name, v.TimedOut, v.PossibleDeviations(), tt.timesOut)
		}
	}
}

func TestMarksAreBounded(t *testing.T) {
	r := newRental(t, "rental", FeatureLevel)
	r.play("begin")
	for i := range 3 * missingstep.MaxSteps {
		r.play(fmt.Sprintf("charge t=%ds missing=dropped", 2+i))
	}
	r.play("pay t=200s missing=dropped; close t=300s")
	v, _ := r.shard.Instance(rentalKey)
	if got := r.outcome(); len(v.MissingSteps()) != missingstep.MaxSteps || got != "(lacks) (excused)" {
		t.Errorf("%d marks, and %q", len(v.MissingSteps()), got)
	}
}

// rentalIsCorrect is what the author of rental.yaml means, without the deadlines. All amounts are 1.
func rentalIsCorrect(actions []string) bool {
	moves := map[string][2]string{"pay": {"new", "paid"}, "lend": {"paid", "lent"}, "return": {"lent", "paid"}, "close": {"paid", "closed"}}
	state, count := "new", map[string]int{}
	for _, action := range actions {
		count[action]++
		if count["credit"] > count["charge"] || count["insure"] > 1 {
			return false
		}
		if move, moving := moves[action]; moving {
			if move[0] != state {
				return false
			}
			state = move[1]
		}
	}
	return true
}

var rentalActions = []string{"pay", "lend", "return", "charge", "credit", "insure"}

// correctRental returns a finished rental with at least some steps.
func correctRental(dice *rand.Rand, steps int) (actions []string) {
	take := func(action string) {
		if rentalIsCorrect(append(actions, action)) {
			actions = append(actions, action)
		}
	}
	for len(actions) < steps {
		take(rentalActions[dice.IntN(len(rentalActions))])
	}
	take("pay")
	take("return")
	take("close")
	return actions
}

// This test loses steps, sends some of them after all, and lets one sender fall behind. The reference in test/order does that for
// 'model: specification', and knows no learned model.
func TestALearnedModelAccusesNoCorrectInstance(t *testing.T) {
	dice := rand.New(rand.NewPCG(seed.First(), 1))
	for round := range long.Pick(400, 4000) {
		file := []string{"rental_learned", "sealed"}[round%2]
		var queues [2][]string
		var again []string
		whole := true
		for i, action := range correctRental(dice, dice.IntN(9)) {
			line := fmt.Sprintf("%s n=1 id=%d t=%ds", action, i+1, 10+5*i)
			switch dice.IntN(8) {
			case 0:
				whole = false
				line += " missing=dropped"
			case 1:
				again = append(again, line)
				line += " missing=refused"
			}
			sender := dice.IntN(2)
			queues[sender] = append(queues[sender], line)
		}
		r := newRental(t, file, FeatureLevel)
		r.play("begin")
		for len(queues[0])+len(queues[1]) > 0 {
			switch n := dice.IntN(20); {
			case n == 19:
				r.play("wait")
			case n > 15:
				r.play("judge")
			case len(queues[n/12]) > 0:
				r.play(queues[n/12][0])
				queues[n/12] = queues[n/12][1:]
			}
		}
		r.play(strings.Join(slices.Concat(again, []string{"wait"}), ";"))
		got := r.outcome()
		if len(r.accusations()) > 0 || !whole && !strings.Contains(got, "(lacks)") {
			t.Errorf("%s: %q after %s", file, got, r)
		}
	}
}

func TestADryRunKnowsWhatIsMissing(t *testing.T) {
	w := newTills(t, byName)
	w.begin("a")
	dropped := &statev1.RefuseStep{Step: w.command("a", "lock").GetStep(), Missing: missingstep.Dropped}
	w.Do(&statev1.Command{Kind: &statev1.Command_RefuseStep{RefuseStep: dropped}})
	w.Do(w.command("a", "unlock"))
	w.want("excused", w.view("a").history.At(2).Excused(), "true")
	_, changes := w.try(byName+"history_limit: 50\n", 10)
	w.want("changes", changes, "[]")
}

// A drill relies on this: its steps keep the state of the specification, change that of the model, and have times in any order.
func TestALateStepThatMovesNothingIsStored(t *testing.T) {
	r := newRental(t, "rental_learned", feature.MissingSteps)
	r.play("begin; charge>x n=1 t=10s; charge>y n=1 t=11s; charge>x n=1 t=20s; insure t=21s missing=refused; charge>y n=1 t=15s")
	if v, _ := r.shard.Instance(rentalKey); v.Seq != 5 {
		t.Errorf("%d of 5 steps are stored", v.Seq)
	}
}

func TestAMissingStepExplainsAForgottenStepDuringAFlood(t *testing.T) {
	r := newRental(t, "rental", feature.MissingSteps)
	other := func(line string) {
		r.apply(timedLine(args{Scenario: &scenario{T: t, Now: r.now}, At: line, Words: strings.Fields(line)}, r.shard))
	}
	for i := range judge.FloodFrom {
		other(fmt.Sprintf("init b%d rental:1 t=1s", i))
		other(fmt.Sprintf("see b%d unknown%d - t=2s", i, i))
	}
	r.play("begin; close t=20s" + strings.Repeat("; charge n=1 t=30s", 30))
	if n := len(r.accusations()); n != judge.FloodFrom+1 {
		t.Fatalf("%d accusations before the mark, want %d", n, judge.FloodFrom+1)
	}

	r.play("pay t=10s missing=dropped")
	if got := r.accusations(); len(got) != judge.FloodFrom || slices.Contains(got, "close") {
		t.Errorf("got %v, want only the steps of the other instances", got)
	}
}

// At some lengths, the history begins right after a saved state, so that a replay of all kept steps is possible.
func TestAMissingStepExplainsAFindingAtEveryDistance(t *testing.T) {
	findings := []struct{ name, steps, missing string }{
		{"a step", "; close t=20s", "pay"},
		{"a rule", "; credit n=1 t=20s", "charge"},
		{"a repeated rule", strings.Repeat("; credit n=1 t=20s", 10), "charge"},
	}
	for _, f := range findings {
		for distance := range 42 {
			r := newRental(t, "rental", feature.MissingSteps)
			r.play("begin" + f.steps + strings.Repeat("; charge n=0 t=30s", distance))
			if len(r.accusations()) == 0 {
				t.Fatalf("%s is not accused before the mark", f.name)
			}
			r.play(f.missing + " t=10s missing=dropped")
			if got := r.outcome(); !strings.HasPrefix(got, "(lacks)") {
				t.Errorf("%s, and %d more steps: got %q, want the mark and no accusation", f.name, distance, got)
			}
		}
	}
}
