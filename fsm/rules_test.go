package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const loanRules = byName + `cause_timeout: 1h
history_limit: 2
rules:
  - {name: covered, action: take, per: [k], require: sum.take.n + data.n <= sum.put.n}
  - {name: back, action: take, per: [k], expect: put, within: 4m}
`

// loanBook does what loanRules say. It sees each step once.
type loanBook struct {
	seq     int
	balance map[string]int
	loans   map[string]*loan
	news    []string
}

type loan struct {
	seq      int
	due      time.Time
	reported bool
}

type booking struct {
	action, key string
	amount      int
	arrived     time.Time
}

func (l *loanBook) note(kind string, seq int, rule string) {
	l.news = append(l.news, fmt.Sprintf("%s %d %s", kind, seq, rule))
}

func (l *loanBook) pass(now time.Time) {
	for open := range maps.Values(l.loans) {
		if !open.reported && now.After(open.due) {
			open.reported = true
			l.note("RULE_OVERDUE", open.seq, "back")
		}
	}
}

func (l *loanBook) book(b booking, now time.Time) {
	l.seq++
	open := l.loans[b.key]
	inTime := open != nil && !b.arrived.After(open.due)
	if b.action == "put" {
		if inTime && open.reported {
			l.note("WITHDRAWN", open.seq, "back")
		}
		l.balance[b.key] += b.amount
		delete(l.loans, b.key)
		return
	}
	if l.balance[b.key] -= b.amount; l.balance[b.key] < 0 {
		l.note("RULE_BROKEN", l.seq, "covered")
	}
	if !inTime {
		l.loans[b.key] = &loan{seq: l.seq, due: now.Add(4 * time.Minute)}
	}
}

func TestRulesAreExactAcrossDuplicatesHoldsAndSnapshots(t *testing.T) {
	long.Checks(t, 25)
	rapid.Check(t, func(rt *rapid.T) {
		w, want := newTills(t, loanRules), loanBook{seq: 1, balance: map[string]int{}, loans: map[string]*loan{}}
		w.begin("a")
		var sent []*statev1.Command
		var held []booking // each follows from the next
		for range 20 {
			b := booking{oneOf(rt, "put", "take"), oneOf(rt, "a", "b"), rapid.IntRange(1, 3).Draw(rt, "tenths"), w.Now}
			cmd := w.command("a", fmt.Sprintf("%s 0.%d %s", b.action, b.amount, b.key))
			if held = append(held, b); len(held) < 4 && rapid.Bool().Draw(rt, "held") {
				cmd.GetStep().After = []string{machinetest.Numbered("r", w.requests+1)}
			} else {
				for _, b := range slices.Backward(held) {
					want.book(b, w.Now)
				}
				held = nil
			}
			w.Do(cmd)
			if sent = append(sent, cmd); rapid.Bool().Draw(rt, "reload") {
				w.reload()
			}
			w.wait(drawPause(rt))
			want.pass(w.Now)
			w.Do(sent[rapid.IntRange(0, len(sent)-1).Draw(rt, "duplicate")])
			slices.Sort(want.news)
			if got := slices.Sorted(slices.Values(w.news())); !slices.Equal(got, want.news) {
				rt.Fatalf("got %q, want %q", got, want.news)
			}
			want.news = nil
		}
	})
}

func TestRequestIDWithOtherDataIsRefused(t *testing.T) {
	w := newTills(t, loanRules)
	w.begin("a")
	for _, after := range [][]string{nil, {"missing"}} {
		cmd := w.command("a", "put 1 a")
		cmd.GetStep().After = after
		w.Do(cmd)
		for _, other := range []map[string]string{nil, {"n": "2", "k": "a"}} {
			cmd.GetStep().Data = string(rules.DataOf(other))
			w.Refused(typesv1.Reason_REASON_REQUEST_ID_REUSED, cmd)
		}
	}
}

func TestDuplicateOfABrokenStepOutlivesTheHistory(t *testing.T) {
	w := newTills(t, loanRules)
	w.begin("a")
	cmd := w.command("a", "take 1 a")
	w.Do(cmd)
	w.step("a", "put 5 a")
	w.step("a", "put 5 a")
	w.reload()
	res := w.Do(cmd).(*StepResult)
	w.want("the response", []any{res.Duplicate, res.Conformance, res.Rejected}, "[true forbidden true]")
}

func TestPruningWaitsForADeadlineAndDeletionEndsIt(t *testing.T) {
	w := newTills(t, byName+"prune_timeout: 1m\nprunable_states: all\n"+withRules(lockSoon))
	w.begin("pruned", "put")
	w.begin("deleted", "put")
	w.Do(deleteCommand(machine.Key{Namespace: "default", ID: "deleted"}, &statev1.DeleteInstance{RequestId: machinetest.RequestID(w.Now, 1)}))
	w.wait(5 * time.Minute)
	w.want("at the deadline", []any{w.news(), w.view("pruned") != nil}, "[[] true]")
	w.wait(1)
	w.wait(0)
	w.want("after it", []any{w.news(), w.view("pruned") != nil}, "[[RULE_OVERDUE 2 soon] false]")
}

// A replay also imports running instances, which must time out. Whichever clock is first reports that, once.
func TestReplayedInstanceTimesOutByBothClocks(t *testing.T) {
	past := base.AddDate(-1, 0, 0)
	for _, c := range []struct {
		quiet, next time.Duration
		want        string
	}{
		{time.Minute, 2 * time.Minute, "[[] [TIMEOUT 2 ] true [WITHDRAWN 2 ] false]"},
		{time.Minute, time.Hour, "[[] [TIMEOUT 2 ] true [] true]"},
		{time.Hour, 2 * time.Minute, "[[TIMEOUT 2 ] [] true [WITHDRAWN 2 ] false]"},
		{time.Hour, time.Hour, "[[TIMEOUT 2 ] [] true [] true]"},
	} {
		w := newTills(t, byName+"transition_timeout: 5m\n")
		w.Do(initCommand(machine.Key{Namespace: "default", ID: "a"}, &statev1.InitInstance{Spec: "till", SpecVersion: 1, EventClock: true}))
		put := func(at, quiet time.Duration) []string {
			cmd := w.command("a", "put")
			cmd.GetStep().EventTime, cmd.GetStep().QuietUntil = past.Add(at).UnixNano(), past.Add(quiet).UnixNano()
			w.Do(cmd)
			return w.news()
		}
		got := []any{put(0, c.quiet)}
		w.reload()
		w.wait(6 * time.Minute)
		got = append(got, w.news())
		got = append(got, w.view("a").TimedOut)
		got = append(got, put(c.next, c.next))
		st, _ := w.view("a").Step(2)
		w.want(fmt.Sprint(c.quiet, c.next), append(got, st.TimedOut), c.want)
	}
}

func TestFindingsOfRulesAreIndexed(t *testing.T) {
	w := newTills(t, loanRules)
	w.begin("broken", "take 1 a", "put 1 a")
	w.begin("fine", "put 1 a", "take 1 a", "put 1 a")
	w.begin("late", "put 1 a", "take 1 a")
	w.begin("overdue", "put 1 a", "take 1 a")
	w.wait(5 * time.Minute)
	w.step("late", "put 1 a")
	for _, where := range []string{"in the cache", "in the store"} {
		var ids []string
		found, _, _ := w.s.Search("default", "", "", "", Only{Findings: true}, 10)
		for _, c := range found {
			ids = append(ids, c.Key.ID)
		}
		w.want(where, ids, "[broken late overdue]")
		if _, err := w.s.Checkpoint(); err != nil {
			t.Fatal(err)
		}
	}
}

// The following tests have the cases of previous values and of for_every that testdata/order cannot express.

const (
	rises       = "{name: rises, action: take, require: data.n > last.n}"
	risesPerKey = "{name: rises, action: take, per: [k], require: data.n > last.n}"
	allTaken    = "{name: taken, action: lock, for_every: [k], require: count.take >= count.put}"
	allEmpty    = "{name: empty, action: lock, for_every: [k], require: last.n == 0}"
)

// found returns the kinds of the findings of a new step of the instance a.
func (w *tills) found(step string) []string { return kinds(w.step("a", step).Findings.List()) }

// stepForKeys sends a step for each of so many keys, in one entry.
func (w *tills) stepForKeys(step string, keys int) {
	var cmds []*statev1.Command
	for i := range keys {
		cmds = append(cmds, w.command("a", fmt.Sprintf("%s k%04d", step, i)))
	}
	w.Entry(cmds...)
}

func TestFurtherKeysHaveNoPreviousValue(t *testing.T) {
	w := newTills(t, byName+withRules(risesPerKey, allEmpty))
	w.begin("a")
	w.stepForKeys("put 0", spec.MaxKeys+1)
	w.want("a key that has room", w.found("take 0 k0000"), "[rises broken]")
	for range 2 {
		w.want("a further key", w.found("take 0 further"), "[rises limit]")
	}
	w.want("every key", w.found("lock"), "[empty limit]")
}

func TestOneFindingNamesTwentyKeys(t *testing.T) {
	w := newTills(t, byName+withRules(allTaken))
	w.begin("a")
	w.stepForKeys("put 1", 23)
	found := w.step("a", "lock").Findings.List()
	w.want("findings, named keys, more keys", []any{len(found), len(found[0].FailedKeys), found[0].MoreFailedKeys}, "[1 20 3]")
}

func TestADeadlineCannotHaveForEvery(t *testing.T) {
	parse := func(keys string) error {
		_, err := compile.Parse("till", []byte(till+withRules("{name: r, action: put, "+keys+": [k], expect: take, within: 1m}")))
		return err
	}
	if withPer, withEvery := parse("per"), parse("for_every"); withPer != nil || withEvery == nil {
		t.Errorf("with per: %v; with for_every: %v", withPer, withEvery)
	}
}

func TestErasureReachesFailedKeysAndPreviousValues(t *testing.T) {
	const same = "{name: same, action: take, require: data.k == last.k}"
	for name, erase := range map[string]func(*tills){
		"by its identifier": func(w *tills) { w.Do(machinetest.EraseCommand(1, "a")) },
		"after its end": func(w *tills) {
			w.Do(deleteCommand(machine.Key{Namespace: "default", ID: "a"}, &statev1.DeleteInstance{}))
			w.Do(machinetest.EraseEndedCommand(1, "default"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTills(t, byName+"history_limit: 1\n"+withRules(allTaken, allEmpty, same))
			w.begin("other", "put 1 public", "lock")
			w.begin("a", "put 1 secret", "lock", "unlock")
			if recall := w.s.loadRecord(machine.Key{Namespace: "default", ID: "a"}).Live.Rules.GetRecall(); !strings.Contains(recall.String(), "secret") {
				t.Fatal("the rules do not recall the value")
			}
			w.want("before", w.quotes("secret"), "[RULE_BROKEN RULE_BROKEN]")
			kept := w.Mentions("public")
			erase(w)
			w.want("the values that stay", []int{w.Mentions("secret"), w.Mentions("public") - kept}, "[0 0]")
			w.reload()
		})
	}
}

func TestADryRunOfPreviousValuesAndKeys(t *testing.T) {
	for _, c := range []struct {
		name, old, rule string
		steps           []string
		want            string
	}{
		{"a previous value", "", rises, []string{"put 5", "take 6", "take 6", "take 7"}, "[forbidden4]"},
		{"every key", "", allTaken, []string{"put 1 a", "put 1 b", "take 1 a", "take 1 a", "lock"}, "[forbidden6]"},
		{"a history without the value", "history_limit: 2\n", rises, []string{"put 5", "take 4", "take 3"}, "[forbidden4 unchecked3]"},
		{"a history without the key", "history_limit: 2\n", allTaken, []string{"put 1 a", "take 1 b", "lock"}, "[unchecked4]"},
	} {
		w := newTills(t, byName+c.old)
		w.begin("a", c.steps...)
		_, differences := w.try(byName+withRules(c.rule), 100)
		w.want(c.name, differences, c.want)
	}
}

// The history lacks the records that were no step, so its values confirm a step, but do not refute one.
func TestADryRunOfAHistoryOfStates(t *testing.T) {
	w := newTills(t, byName)
	w.begin("a", "put 5", "take 6", "take 6")
	w.Do(seen("a", "locked", &statev1.Observation{}))
	_, differences := w.try(byName+withRules(rises), 100)
	w.want("differences", differences, "[unchecked4]")
}

func TestADryRunKnowsOfAStepThatCouldNotTakeItsPlace(t *testing.T) {
	w := newTills(t, "")
	w.begin("a")
	start := w.Now
	w.Now = start.Add(time.Minute)
	w.stepAt("a", "put 1 x", start.Add(10*time.Second), false)
	w.stepAt("a", "lock", start.Add(40*time.Second), false)
	w.stepAt("a", "unlock", start.Add(50*time.Second), false)
	w.stepAt("a", "take 0 x", start.Add(20*time.Second), false)
	_, differences := w.try(withRules(allTaken, allEmpty), 100)
	w.want("differences", differences, "[unchecked3]")
}

func TestARestoreKeepsPreviousValuesAndKeys(t *testing.T) {
	const opened, asked = "begin; open data=b:10 t=2s; ", "begin; ask data=r:ann t=2s; "
	playRentals(t, feature.Newest, []rentalCase{
		{name: "a right balance", file: "purse", script: opened + "move; put data=n:1,b:11"},
		{name: "a wrong balance", file: "purse", script: opened + "move; put data=n:1,b:99", want: "adds"},
		{name: "a lost step may explain it", file: "purse", script: opened + "restore; put data=n:1,b:99", want: "(lacks) (excused)"},
		{name: "but not the next", file: "purse", script: opened + "restore; note; note data=b:5; put data=n:1,b:99", want: "adds (lacks)"},
		{name: "an open review", file: "review", script: asked + "move; sign", want: "all"},
		{name: "a lost step may have closed it", file: "review", script: asked + "restore; sign", want: "(lacks) (excused)"},
	})
}

// kinds returns the kind of each finding, or why it is unchecked.
func kinds(found []*typesv1.Finding) (list []string) {
	for _, f := range found {
		word := lowerName(f.Kind, "REPORT_KIND_RULE_")
		if f.Reason != 0 {
			word = lowerName(f.Reason, "UNCHECKED_REASON_")
		}
		list = append(list, f.Rule+" "+word)
	}
	return list
}

func TestExistingRowsHaveNoState(t *testing.T) {
	for _, c := range []struct{ when, steps, want string }{
		{"state == 'open'", "put 1,take 2", "[covered past_state]"},
		{"state == 'open'", "put 2,take 2", "[]"},
		{"state == 'open' || data.n > 1", "put 1,take 2", "[covered broken]"},
		{"state == 'open' && data.n > 5", "put 1,take 2", "[]"},
		{"count.put > 0", "put 1,take 2", "[]"}, // the take may have come first
	} {
		w := newTills(t, byName+withRules(strings.Replace(covered, "require", "when: "+c.when+", require", 1)))
		w.want(c.when, kinds(w.tell("a", w.rows(false, strings.Split(c.steps, ",")...), 9)), c.want)
	}
}

func TestWhenSparesAStepInDoubt(t *testing.T) {
	w := newTills(t, "  - {from: open, action: seal, to: locked}\n"+byName+withRules(
		"{name: never, action: lock, when: state == 'open', require: data.n > 0}",
		"{name: maybe, action: lock, when: state == 'locked', require: data.n > 0}",
		"{name: either, action: [lock, seal], when: state == 'locked', require: state == 'open'}"))
	w.begin("a")
	w.want("findings", kinds(w.Do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_SKIP_UNKNOWN})).(*StepResult).Findings.List()),
		"[maybe ambiguous either broken]")
}

func TestOnlyMetadataSparesUnseenSteps(t *testing.T) {
	w := newTills(t, byName+withRules(
		"{name: meta, action: put, when: has(meta.k), expect: unlock, within: 5m}",
		"{name: data, action: put, when: has(data.k), expect: unlock, within: 5m}",
		"{name: state, action: put, when: state == 'open', expect: unlock, within: 5m}"))
	w.Do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_SNAPSHOT, Spec: "till", SpecVersion: 1}))
	_, _, unchecked := w.view("a").Rules()
	w.want("unchecked", unchecked, "[data state]")
}

func TestAChangedWhenIsAChangedRule(t *testing.T) {
	large := func(n string) string {
		return byName + withRules(strings.Replace(lockSoon, "expect", "when: data.n > "+n+", expect", 1))
	}
	w := newTills(t, large("5"))
	w.begin("a", "put 3")
	w.begin("b", "put 7")
	w.migrate(large("1"))
	w.want("a lower limit opens a deadline", len(w.view("a").Expected()), "1")
	w.migrate(large("9"))
	w.wait(time.Hour)
	w.want("a higher one takes them back", w.news(), "[]")
}

func TestTrialChecksAnUnchangedRuleInTheNewState(t *testing.T) {
	rule := byName + withRules("{name: r, action: end, when: state == 'gone', require: count.put > 0}")
	w := newTills(t, tillEnded+rule)
	w.begin("a", "lock", "end")
	_, differences := w.try("  - {from: locked, action: end, to: gone}\n"+rule, 9)
	w.want("differences", differences, "[forbidden3]")
}
