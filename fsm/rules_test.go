package fsm

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/verdict/rules"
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
	w.Do(deleteCommand(Key{Namespace: "default", ID: "deleted"}, &statev1.DeleteInstance{RequestId: machinetest.RequestID(w.Now, 1)}))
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
		w.Do(initCommand(Key{Namespace: "default", ID: "a"}, &statev1.InitInstance{Spec: "till", SpecVersion: 1, EventClock: true}))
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
