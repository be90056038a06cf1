package fsm

import (
	"fmt"
	rand "math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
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
		r := newRental(t, tt.file, feature.Newest)
		r.play(strings.ReplaceAll(tt.script, "- t=10s missing=dropped", "- t=10s missing=dropped several=yes")) // these cases need two steps
		accused := func(outcome string) string { return strings.TrimSpace(strings.Split(outcome, "(")[0]) }
		if got := r.outcome(); accused(got) != accused(tt.want) {
			t.Errorf("%s, at the newest level: got %q, want the accusations of %q", tt.name, got, tt.want)
		}
	}
}

func TestAProgramsStepIsMissingIfItOvertakesItsBeginning(t *testing.T) {
	const early = "charge n=5 t=10s mode=adopt spec=rental; begin; "
	playRentals(t, feature.AdoptionRaces, []rentalCase{
		{"a rule that needs it", "rental", early + "credit n=5 t=20s", "(lacks) (excused)", "covered"},
		{"a fault that it does not explain", "rental", early + "lend t=20s", "lend (lacks)", "lend"},
	})
}

func TestARestoreMayLoseALateStep(t *testing.T) {
	playRentals(t, feature.UnsettledRestored, []rentalCase{
		{"a finding that had not settled", "rental", "begin; lend t=20s thread=2; restore_with_feed", "(lacks) (excused)", "lend (lacks)"},
		{"one thread", "rental", "begin; insure t=5s; minutes_later; lend t=20s; restore_with_feed", "lend (lacks)", "lend (lacks)"},
		{"a finding that had settled", "rental", "begin; lend t=20s thread=2; minutes_later; restore_with_feed", "lend (lacks)", "lend (lacks)"},
		{"a fault that no late step explains", "rental", "begin; insure t=10s; insure t=20s thread=2; restore_with_feed", "once (lacks)", "once (lacks)"},
	})
}

func TestAnInstanceMayBeginASecondTimeAfterARestore(t *testing.T) {
	const excused, again = "(lacks) (excused)", "- mode=begins spec=rental t=10m10s; "
	week := strings.Repeat("wait; ", 8*7)
	playRentals(t, feature.SecondBeginnings, []rentalCase{
		{"a step that needs lost ones", "rental", "restore; " + again + "return t=10m11s", excused, "return"},
		{"a rule", "rental", "restore; " + again + "credit n=5 t=10m11s", excused, "covered"},
		{"a beginning well before its step", "rental", "restore; " + again + "close t=10m15s", "close", "close"},
		{"after a recovery", "rental", "recover; " + again + "close t=10m11s", excused, "close"},
		{"a learned model", "sealed", "restore; " + again + "close t=10m11s", excused, "close"},
		{"a correct instance", "rental", "restore; " + again + "pay t=10m11s; close t=10m12s", "", "-"},
		{"a fault that no lost step explains", "rental", "restore; " + again + "pay t=10m11s; pay t=10m12s", "pay (lacks)", "pay"},
		{"a planned move", "rental", "move; " + again + "close t=10m11s", "close", ""},
		{"a source is read again", "rental", "restore; close t=10m10s at=log/1 mode=begins log=whole spec=rental", "close", ""},
		{"a week later", "rental", "restore; " + week + again + "close t=10m11s", "close", ""},
	})
}

func TestAMissingStepWithAnUnreadableTime(t *testing.T) {
	const excused, marked = "(lacks) (excused)", "(lacks)"
	// The scripts play three hours after the steps that they date in seconds.
	const lent, unknown = "wait; begin; pay t=5s; lend t=10s; ", " id=1 missing=dropped time=unknown"
	playRentals(t, feature.UnknownTimes, []rentalCase{
		{"it may have met a deadline", "rental", lent + "return" + unknown + "; wait", excused, "back (lacks)"},
		{"or one that is reported", "rental", lent + "wait; return" + unknown, excused, "back (lacks)"},
		{"or the transition timeout", "errand", "wait; begin; pay t=5s; close" + unknown + "; wait", excused, "timeout (lacks)"},
		{"it may precede a stored step", "rental", "begin; close t=20s; pay" + unknown, excused, "close (lacks)"},
		{"also for a learned model", "sealed", "begin; close t=20s; judge; pay" + unknown, excused, "close (lacks)"},
		{"it may precede an old step", "rental", "wait; pay" + unknown + "; begin; close t=20s", excused, ""},
		{"it may precede a new step", "rental", lent + "return" + unknown + "; close t=190m", excused, ""},
		{"its repair leaves nothing", "rental", lent + "return" + unknown + "; close t=30s; wait; return id=1 t=20s; wait", "", ""},
		{"nor before a new step", "rental", lent + "return" + unknown + "; close t=190m; wait; return id=1 t=20s; wait", "", ""},
		{"nor after a stored step", "rental", "begin; close t=20s; pay" + unknown + "; pay id=1 t=10s", "", ""},
		{"its repair shows that it was late", "rental", lent + "return" + unknown + "; wait; return id=1 t=2h; wait", "back", ""},
		{"it explains no other deadline", "rental", lent + "charge" + unknown + "; wait", "back " + marked, ""},
		{"nor one that begins later", "rental", "begin; pay t=5s; return" + unknown + "; wait; lend t=3h; wait", "back " + marked, ""},
		{"it explains one step", "rental", "begin; pay t=5s; return t=20s; return t=30s; lend" + unknown, "return " + excused, ""},
		{"a step without a time is dated by its arrival", "rental", lent + "return missing=refused; wait", "back " + marked, ""},

		{"a bad record is overtaken by a program", "rental", "begin; close t=20s; pay at=log/1 record=bad", excused, "close (lacks)"},
		{"after a good record", "rental", "begin; charge n=1 at=log/1 db=1 t=5s; close t=20s; pay at=log/2 record=bad", excused, "close (lacks)"},
		{"it follows the records before it", "rental", "begin; close at=log/1 db=1 t=20s; pay at=log/2 record=bad", "close " + marked, ""},
		{"its source has no times", "rental", "begin; pay at=log/1; lend at=log/2; wait; return at=log/3 record=bad", "back " + marked, ""},
		{"a bad record may have met a deadline", "rental", lent + "charge n=1 t=2h; return at=log/1 record=bad; wait", excused, "back (lacks)"},
	})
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
	r := newRental(t, "rental", feature.Newest)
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
	for round := range long.Pick(100, 4000) {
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
		r := newRental(t, file, feature.Newest)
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
	for i := range judge.FloodThreshold {
		other(fmt.Sprintf("init b%d rental:1 t=1s", i))
		other(fmt.Sprintf("see b%d unknown%d - t=2s", i, i))
	}
	r.play("begin; close t=20s" + strings.Repeat("; charge n=1 t=30s", 30))
	if n := len(r.accusations()); n != judge.FloodThreshold+1 {
		t.Fatalf("%d accusations before the mark, want %d", n, judge.FloodThreshold+1)
	}

	r.play("pay t=10s missing=dropped")
	if got := r.accusations(); len(got) != judge.FloodThreshold || slices.Contains(got, "close") {
		t.Errorf("got %v, want only the steps of the other instances", got)
	}
}

// At some lengths, the history begins right after a saved state, so that a replay of all kept steps is possible.
func TestAMissingStepExplainsAFindingAtEveryDistance(t *testing.T) {
	long.InGate(t)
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
	r := newRental(t, "payroll", feature.Newest)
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
	for i := range 2 * settings.MinRemembered {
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
	for level, want := range map[uint32]string{feature.OneStep - 1: "eyes", feature.Newest: ""} {
		r := newRental(t, "payroll", level)
		r.play(hired + "; claim n=1 v=1 t=3s; claim n=2 v=4 t=10s")
		for i := range 2 * judge.MaxReplayed {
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
	for key, want := range map[machine.Key]bool{rentalKey: false, {Namespace: "default", ID: "b"}: true} {
		r.apply(stepCommand(key, "hire", "", &statev1.Step{}))
		if marked := r.shard.records.Peek(key) != nil; marked != want {
			t.Errorf("%s has a mark: %v", key.ID, marked)
		}
	}
}

// A forbidden promote without a state would stay in new too, so only the request tells the two apart.
func TestAStepAfterAMissingStepKeepsTheStateThatItNames(t *testing.T) {
	for _, tt := range []struct {
		step, want string
		level      uint32
	}{
		{"promote", "senior ok", feature.NamedStates},
		{"promote>senior", "senior ok", feature.NamedStates},
		{"promote>new", "new forbidden", feature.NamedStates},
		{"promote>new", "senior ok", feature.NamedStates - 1},
	} {
		r := newRental(t, "payroll", tt.level)
		r.play("begin; hire missing=refused; " + tt.step)
		if v, _ := r.shard.Instance(rentalKey); v.State+" "+v.Conformance != tt.want {
			t.Errorf("level %d: got %s %s, want %s after %s", tt.level, v.State, v.Conformance, tt.want, r)
		}
	}
}

// The missing reopen excuses the first sale, so the kiosk is taken to be open from then on.
func TestStepsThatOnlyAnAssumedStateAllowsAreNamedIfALaterStepDeviates(t *testing.T) {
	const excused = "begin; reopen t=2s missing=refused; sell t=3s; sweep t=4s; sell t=5s"
	for _, tt := range []struct {
		rest  string
		level uint32
		want  []uint64
	}{
		{"; reopen t=9s", feature.EarlierSuspects, []uint64{2, 4}},
		{"; reopen t=9s", feature.EarlierSuspects - 1, []uint64{2}},
		{"; reopen t=9s; sweep t=6s", feature.EarlierSuspects, []uint64{2, 4}},
		{"; close t=9s", feature.EarlierSuspects, []uint64{2}},
		{"; close t=8s; sell t=9s", feature.EarlierSuspects, []uint64{2}},
		{"; reopen t=9s; close t=8s", feature.EarlierSuspects, []uint64{2}},
		{"; reopen t=9s; reopen t=2s", feature.EarlierSuspects, nil},
	} {
		r := newRental(t, "kiosk", tt.level)
		r.play(excused + tt.rest)
		r.outcome()
		v, _ := r.shard.Instance(rentalKey)
		var got []uint64
		for _, d := range v.PossibleDeviations() {
			got = append(got, d.Seqs...)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("level %d: the steps %v are named, want %v after %s", tt.level, got, tt.want, r)
		}
	}
}

func TestAReplayKeepsAnExcusedTimeout(t *testing.T) {
	r := newRental(t, "kiln", feature.Newest)
	r.play("begin; bake t=2s; bake t=9s; bake t=12s missing=refused; wait; bake t=5s")
	if got := r.verdicts(); got != "?refused" {
		t.Errorf("got %q", got)
	}
}

// Otherwise the timers and the search would hand that deadline to each other without an end.
func TestAReplayKeepsAnExcusedDeadlineThatHasNoName(t *testing.T) {
	r := newRental(t, "reminders", feature.Newest)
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

// doubtedRules returns the rules that missing steps leave unchecked in the history, each as "name@seq".
func (r *rental) doubtedRules() string {
	r.outcome()
	h := &r.shard.loadRecord(rentalKey).Live.History
	var list []string
	for seq := h.First; h.Has(seq); seq++ {
		for _, f := range h.At(seq).Findings.List() {
			if judge.IsForMissingStep(f) && f.Rule != "" {
				list = append(list, fmt.Sprintf("%s@%d", f.Rule, seq))
			}
		}
	}
	return strings.Join(list, " ")
}

// listedAsUnchecked returns the rules that the gates see as unchecked.
func (r *rental) listedAsUnchecked() string {
	entries, _ := r.shard.Ledger("default", "")
	var list []string
	for _, e := range entries {
		if e.Kind == rules.Unchecked && e.Rule != "" {
			list = append(list, e.Rule)
		}
	}
	return strings.Join(list, " ")
}

// A learned model judges no step again, so no replay finds these doubts.
func TestLateNewsOfAMissingStepPutsAPassInDoubt(t *testing.T) {
	for _, tt := range []struct{ name, before, missing, after, want string }{
		{"a count", "wave", "pay", "pay n=1 t=20s", "once@4"},
		{"another action", "wave", "claim", "pay n=1 t=20s", ""},
		{"an unknown action", "wave", "- id=1", "pay n=1 t=20s", ""},
		{"an exempt step", "wave", "pay", "pay n=0 t=20s", ""},
		{"an earlier step", "pay n=1", "pay", "wave t=20s", ""},
		{"a step that breaks the rule anyway", "pay n=1", "pay", "pay n=1 t=20s", ""},
		{"a last value", "claim n=1", "claim", "approve n=2 t=20s", "eyes@4"},
		{"a last value that was replaced", "wave", "claim", "claim n=1 t=20s; approve n=2 t=30s", ""},
		{"a previous value", "wave n=1", "wave", "weigh n=2 t=20s; weigh n=3 t=30s", "grows@4"},
		{"a key that no other step has", "wave", "ask", "sign t=20s", "answered@4"},
		{"a key that needs no answer", "wave", "claim", "sign t=20s", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			news := tt.missing + " t=9s missing=dropped"
			expect := func(level uint32, script, want string) {
				r := newRental(t, "vault_learned", level)
				r.play(hired + "; " + tt.before + " t=3s; " + script)
				if got := r.doubtedRules(); got != want {
					t.Errorf("level %d: got %q, want %q after %s", level, got, want, r)
				}
				rule, _, _ := strings.Cut(want, "@")
				if got := r.listedAsUnchecked(); got != rule {
					t.Errorf("level %d: the list has %q, want %q after %s", level, got, rule, r)
				}
			}
			expect(feature.Newest, news+"; "+tt.after, tt.want)
			expect(feature.Newest, tt.after+"; "+news, tt.want)
			expect(feature.MissingSteps, tt.after+"; "+news, "")
		})
	}
}

// A replay does not reach the steps before a migration.
func TestLateNewsOfAMissingStepBeforeAMigration(t *testing.T) {
	const (
		row        = "begin; ->employed t=200s at=one/1 db=1"
		earlierRow = "; ->employed t=5s at=two/1 db=1"
	)
	for _, tt := range []struct{ name, file, steps, next, missing, doubted, listed string }{
		{"a rule that stays", "payroll", hired + "; pay n=1 t=200s", "payroll", "pay", "monthly@3", "monthly"},
		{"a rule that is removed", "payroll", hired + "; pay n=1 t=200s", "vault", "pay", "monthly@3", ""},
		{"a step of a row", "vault", row, "vault", "leave", "first@2", "first"},
		{"a step that did not happen", "vault", row + earlierRow, "vault", "leave", "", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRental(t, tt.file, feature.Newest)
			r.play(tt.steps + "; migrate " + tt.next + "; " + tt.missing + " t=100s missing=dropped")
			if got := r.doubtedRules(); got != tt.doubted {
				t.Errorf("got %q, want %q after %s", got, tt.doubted, r)
			}
			if got := r.listedAsUnchecked(); got != tt.listed {
				t.Errorf("the list has %q, want %q after %s", got, tt.listed, r)
			}
		})
	}
}

// playRows applies the changes of a database, a minute apart. A word is an action, a pause, or forget with the finished states, as in
// forget:lent. A minus before it marks a deletion.
func (r *rental) playRows(script string) {
	for i, word := range strings.Fields(script) {
		if pause, err := time.ParseDuration(word); err == nil {
			r.now = r.now.Add(pause)
			continue
		}
		r.outcome() // each step meets a shard that was restored from a snapshot
		r.now = r.now.Add(time.Minute)
		word, deletes := strings.CutPrefix(word, "-")
		names := strings.Split(word, ":")
		o := &statev1.Observation{
			Spec: "rental", SpecVersion: 1, Position: &typesv1.Position{Source: "db", Major: uint64(i + 1), Global: true},
			Reading: &typesv1.Reading{Mapping: 1, Database: 1, Deletion: deletes, FinishedIn: names[1:]},
		}
		c := &statev1.Step{Key: rentalKey.Proto(), Observation: o, EventTime: r.now.UnixNano()}
		switch names[0] {
		case "begin":
			o.Mode = statev1.Observation_MODE_BEGINS
		case "forget":
			o.Mode = statev1.Observation_MODE_FORGET
		default:
			c.Action = word
		}
		r.apply(&statev1.Command{Kind: &statev1.Command_Step{Step: c}})
	}
}

func TestAPurgeWithdrawsOnlyItsOwnFindings(t *testing.T) {
	const closed, batch = "begin lend close ", "-drop_fee -commit "
	for _, tt := range []struct{ name, script, want string }{
		{"a purge", closed + batch + "-forget", ""},
		{"many batches", closed + strings.Repeat(batch, 40) + "-forget", ""},
		{"a forbidden deletion", closed + "-drop_note -commit -forget", ""},
		{"a slow purge", closed + batch + "5h58m -forget", ""},
		{"a listed state", "begin lend " + batch + "-forget:new:lent", ""},
		{"the instance stays", closed + batch + "-drop_note", "drop_note fees"},
		{"unfinished", "begin lend " + batch + "-forget", "fees"},
		{"a state that is not listed", closed + batch + "-forget:lent", "fees"},
		{"before it has finished", "begin lend " + batch + "close " + batch + "-forget", "fees"},
		{"finished by a deletion", "begin lend " + batch + "-close -forget", "fees"},
		{"an update before it", closed + "drop_fee commit " + batch + "-forget", "fees"},
		{"a deletion long before it", closed + batch + "6h " + batch + "-forget", "fees"},
		{"forgotten for another reason", closed + batch + "forget", "fees"},
	} {
		r := newRental(t, "rental_purged", feature.Newest)
		r.playRows(tt.script)
		if got := r.outcome(); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
	r := newRental(t, "rental_purged", feature.Purges-1)
	r.playRows(closed + batch + "-forget")
	if got := r.outcome(); got != "fees" {
		t.Errorf("the level before has %q", got)
	}
}

const (
	// In a handover, the process that has placed the order takes its time after the next process.
	handover = "; activate t=10.101s by=b; order t=10.103s by=a"
	inOrder  = "; order t=5s; activate t=7s"
	// In the race, a worker charges although another process has just cancelled.
	race = "; cancel t=20.101s by=a; charge t=20.161s by=b"

	activatedEarly = "new --[activate]-> active"
	chargedLate    = "cancelled --[charge]-> cancelled"
)
