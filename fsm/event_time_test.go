package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// limits give a till five minutes between unlock and lock, each in its own way. The reports are about step 3.
var limits = []struct{ text, reported, withdrawn string }{
	{withRules("{name: soon, action: unlock, expect: lock, within: 5m}"), "RULE_OVERDUE 3 soon", "WITHDRAWN 3 soon"},
	{"timeouts: {open: 5m}\n", "TIMEOUT 3 ", "WITHDRAWN 3 "},
	{"transition_timeout: 5m\n", "TIMEOUT 3 ", "WITHDRAWN 3 "},
}

// stepAt sends a step that happened at a time. With sourced, it has a position.
func (w *tills) stepAt(id, text string, at time.Time, sourced bool) {
	cmd := w.command(id, text)
	if cmd.GetStep().EventTime = at.UnixNano(); sourced {
		cmd.GetStep().Observation = &statev1.Observation{Position: &typesv1.Position{Source: "log", Major: uint64(w.requests), Global: true}}
	}
	w.Do(cmd)
}

// lead does what the timers of a leader do after some time.
func (w *tills) lead(d time.Duration) {
	w.Now = w.Now.Add(d)
	due, _ := w.s.DueBehind(w.Now, 100, w.c.Horizon())
	for _, d := range due {
		w.Do(d.Command())
	}
}

// mark sets the watermark of a source. With the zero time, it catches up.
func (w *tills) mark(source string, until time.Time) {
	m := &statev1.Watermark{Namespace: "default", Spec: "till", Source: source, Until: until.UnixNano(), CatchingUp: until.IsZero()}
	w.catalog.Now = w.Now
	w.catalog.Do(&statev1.Command{Kind: &statev1.Command_SetWatermarks{SetWatermarks: &statev1.SetWatermarks{Set: []*statev1.Watermark{m}}}})
}

// waitingTill returns a till whose step 3 has opened a limit at a time.
func waitingTill(t *testing.T, limit string, opened time.Duration, sourced bool) (w *tills, at time.Time) {
	w = newTills(t, byName+limit)
	at = w.Now.Add(opened)
	w.begin("a", "lock")
	w.stepAt("a", "unlock", at, sourced)
	return w, at
}

func (w *tills) impossibleTimes() (n uint64) {
	entries, _ := w.s.Ledger("default", "till")
	for _, e := range entries {
		if e.Reason == int32(rules.ImpossibleTime) {
			n += e.Count
		}
	}
	return n
}

func TestDeadlinesGoByEventTimes(t *testing.T) {
	const month, minute = 30 * 24 * time.Hour, time.Minute
	for _, c := range []struct {
		name string
		// The first step happens at opened and arrives at 0. The second happens at closed and arrives at arrives.
		opened, closed, arrives time.Duration
		// passes is set if the timers run before the second step.
		passes     bool
		want       string
		impossible bool
	}{
		{name: "a backlog in time", opened: -month, closed: -month + 5*minute},
		{name: "a backlog with a late step", opened: -month, closed: -month + 6*minute, want: "reported"},
		{name: "a forgotten one whose step comes after all", opened: -month, closed: -month + minute, arrives: 3 * time.Second, passes: true, want: "reported withdrawn"},
		{name: "the timers wait for a backlog", opened: -month, closed: -month + minute, arrives: time.Second, passes: true},
		{name: "a part of the time is over", opened: -4 * minute, closed: 2 * minute, arrives: 2 * minute, passes: true, want: "reported"},
		{name: "a time before its cause", closed: -month, arrives: time.Hour, passes: true, want: "reported", impossible: true},
		{name: "a time before its cause that arrives in time", closed: -month, arrives: minute, impossible: true},
		{name: "clocks that differ a little", closed: -30 * time.Second, arrives: time.Hour, passes: true, want: "reported withdrawn"},
		{name: "a fast clock that closes", closed: time.Hour, arrives: minute, impossible: true},
		{name: "one fast clock for both, late", opened: time.Hour, closed: time.Hour + 6*minute, want: "reported", impossible: true},
		{name: "one fast clock for both, in time", opened: time.Hour, closed: time.Hour + minute, impossible: true},
		{name: "a fast clock that opens gains no time", opened: time.Hour, closed: 6 * minute, arrives: 6 * minute, passes: true, want: "reported", impossible: true},
	} {
		for _, limit := range limits {
			t.Run(c.name+"/"+limit.text[:8], func(t *testing.T) {
				w, at := waitingTill(t, limit.text, c.opened, false)
				if w.reload(); !c.passes {
					w.Now = w.Now.Add(c.arrives)
				} else {
					in := w.s.loadRecord(Key{Namespace: "default", ID: "a"}).Live
					w.s.judge.Backlogs.Observe(in, in.Seq, w.Now.UnixNano()) // a snapshot does not have that
					w.lead(c.arrives)
				}
				w.stepAt("a", "lock", at.Add(c.closed-c.opened), false)
				want := strings.NewReplacer("reported", limit.reported, "withdrawn", limit.withdrawn).Replace(c.want)
				w.want("the reports", w.news(), "["+want+"]")
				if got := w.impossibleTimes(); (got > 0) != c.impossible {
					t.Errorf("%d impossible times", got)
				}
			})
		}
	}
}

func TestDeadlinesPassBehindEveryWatermark(t *testing.T) {
	for _, limit := range limits {
		w, at := waitingTill(t, limit.text+"prune_timeout: 1m\nprunable_states: all\n", -time.Hour, true)
		w.mark("orders", time.Time{})
		w.mark("payments", at.Add(5*time.Minute))
		next := NewCatalog()
		if err := next.Restore(bytes.NewReader(machinetest.Dump(w, w.c))); err != nil {
			t.Fatal(err)
		}
		w.c, w.catalog.Machine = next, next
		w.lead(time.Hour)
		w.mark("orders", w.Now)
		w.lead(time.Hour)
		w.want("while a source is behind", fmt.Sprint(w.news(), w.s.Unreported(w.Now, w.c.Horizon()), w.view("a") != nil), "[] false true")
		w.mark("payments", at.Add(6*time.Minute))
		w.want("before the timers", w.s.Unreported(w.Now, w.c.Horizon()), "true")
		w.lead(0)
		w.want("behind both", fmt.Sprint(w.news(), w.s.Unreported(w.Now, w.c.Horizon())), "["+limit.reported+"] false")
	}
}

func TestABacklogHoldsDeadlinesOnlyForAWhile(t *testing.T) {
	w, at := waitingTill(t, limits[0].text, -time.Hour, false)
	w.begin("b")
	for waited := time.Duration(0); len(w.news()) == 0; waited += time.Second {
		if waited > 6*time.Minute {
			t.Fatal("a slow clock keeps the deadline from passing")
		}
		w.stepAt("b", "take 0", at, false)
		w.stepAt("a", "take 0", at, false)
		w.lead(time.Second)
	}
	if waited := w.Now.Sub(at) - time.Hour; waited < 5*time.Minute {
		t.Errorf("it has passed after %v", waited)
	}
}

func TestADeletionHidesNoDeadline(t *testing.T) {
	for _, limit := range limits {
		for after, want := range map[time.Duration]string{time.Minute: "[]", time.Hour: "[" + limit.reported + "]"} {
			w, at := waitingTill(t, limit.text, -2*time.Hour, true)
			gone := seen("a", "", &statev1.Observation{Mode: statev1.Observation_MODE_FORGET})
			gone.GetStep().EventTime = at.Add(after).UnixNano()
			w.Do(gone)
			w.want("the reports", w.news(), want)
		}
	}
}

func TestALateStepWithdrawsWhatAnEarlierVersionFound(t *testing.T) {
	for _, limit := range limits {
		for after, want := range map[time.Duration]string{time.Minute: "[" + limit.withdrawn + "]", 10 * time.Minute: "[]"} {
			w, at := waitingTill(t, limit.text, 0, false)
			w.lead(time.Hour)
			w.want("the outage", w.news(), "["+limit.reported+"]")
			w.migrate(byName + strings.ReplaceAll(limit.text, "5m", "2h"))
			w.migrate(byName + strings.ReplaceAll(limit.text, "5m", "3h"))
			w.reload()
			w.stepAt("a", "lock", at.Add(after), false)
			w.want(limit.text, w.news(), want)
		}
	}
}

func TestAStepWithoutItsKeyWithdrawsWhatItMayHaveMet(t *testing.T) {
	for after, want := range map[time.Duration]string{time.Minute: "[WITHDRAWN 2 soon]", time.Hour: "[]"} {
		w := newTills(t, byName+withRules("{name: soon, action: put, per: [k], expect: lock, within: 5m}"))
		at := w.Now
		w.begin("a", "put 1 x")
		w.lead(2 * time.Hour)
		w.news()
		w.stepAt("a", "lock", at.Add(after), false)
		w.want("the reports", w.news(), want)
	}
}

func TestAReplayedInstanceGoesOnLive(t *testing.T) {
	for _, limit := range limits {
		for name, c := range map[string]struct {
			age           time.Duration
			sourced, goes bool
		}{"a program": {goes: true}, "a source": {time.Hour, true, true}, "the next export": {age: time.Hour}} {
			w := newTills(t, byName+limit.text)
			old := w.Now.Add(-c.age)
			w.Do(initCommand(Key{Namespace: "default", ID: "a"}, &statev1.InitInstance{Spec: "till", SpecVersion: 1, EventClock: true, EventTime: old.UnixNano()}))
			last := w.command("a", "lock")
			last.GetStep().EventTime, last.GetStep().QuietUntil = old.UnixNano(), old.UnixNano()
			w.Do(last)
			w.stepAt("a", "unlock", old, c.sourced)
			w.lead(4 * time.Minute)
			if c.goes {
				w.lead(2 * time.Minute)
			}
			w.want(name, w.news(), map[bool]string{true: "[" + limit.reported + "]", false: "[]"}[c.goes])
		}
	}
}

func TestTotalsOfAnActionThatAVersionLackedAreUnknown(t *testing.T) {
	const tips = "  - {from: open, action: tip, to: open}\n"
	for before, want := range map[string]string{"": "[] [tipped]", tips: "[tipped] []"} {
		w := newTills(t, before+byName)
		w.begin("a", "put 1")
		w.migrate(tips + byName + withRules("{name: tipped, action: take, require: data.n <= sum.tip.n}"))
		found := w.step("a", "take 1").Findings
		w.want("broken and unchecked", fmt.Sprint(found.Rules(rules.Broken), found.Rules(rules.Unchecked)), want)
	}
}

func TestALateStepDoesNotRepeatWhatAMigrationFound(t *testing.T) {
	for _, limit := range limits {
		w, _ := waitingTill(t, strings.ReplaceAll(limit.text, "5m", "2h"), 0, false)
		w.lead(time.Hour)
		w.migrate(byName + limit.text)
		w.want("the migration", w.news(), "["+limit.reported+"]")
		w.step("a", "lock")
		w.want(limit.text, w.news(), "[]")
	}
}

func TestARecordWithoutATimeAmongOldOnesIsCounted(t *testing.T) {
	for _, limit := range limits {
		w := newTills(t, byName+limit.text)
		w.begin("a", "lock", "unlock")
		w.stepAt("a", "lock", w.Now.Add(-time.Hour), true)
		w.want(limit.text, w.impossibleTimes(), "1")
	}
}
