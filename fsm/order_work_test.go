package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// parcelStep returns a step of testdata/observe/parcel.yaml that happened at a time.
func parcelStep(id, action string, at time.Time) *statev1.Command {
	amount := map[string]string{"pay": "1000000", "refund": "1"}[action]
	return stepCommand(Key{Namespace: "default", ID: id}, action, "", &statev1.Step{EventTime: at.UnixNano(), Data: string(rules.DataOf(map[string]string{"n": amount}))})
}

func parcelInit(id string, at time.Time) *statev1.Command {
	return initCommand(Key{Namespace: "default", ID: id}, &statev1.InitInstance{Spec: "parcel", SpecVersion: 1, EventTime: at.UnixNano()})
}

// However long a history is, a late step passes at least three quarters of MaxReplayed steps, and never more than that limit.
// It passes more only if those have happened within the last seconds.
func TestALateStepReachesABoundedWayBack(t *testing.T) {
	for _, c := range []struct {
		steps, back int
		apart       time.Duration
		placed      bool
	}{
		{MaxReplayed - 2, MaxReplayed - 3, 2 * time.Second, true},
		{500, 1, 2 * time.Second, true},
		{500, MaxReplayed * 3 / 4, 2 * time.Second, true},
		{511, MaxReplayed * 3 / 4, 2 * time.Second, true},
		{500, MaxReplayed + 1, 2 * time.Second, false},
		{900, judge.MaxPassed - 3*judge.MaxSavedApart, 10 * time.Millisecond, true},
		{900, judge.MaxPassed + 1, 10 * time.Millisecond, false},
		{900, 200, 100 * time.Millisecond, false},
	} {
		l, s := newShardLog(t)
		l.Do(installFile(t, "parcel"))
		begun := l.Now
		l.Now = l.Now.Add(time.Hour)
		second := func(n int) time.Time { return begun.Add(time.Duration(n) * c.apart) }
		l.Entry(parcelInit("a", second(0)), parcelStep("a", "pay", second(1)))
		for n := range c.steps {
			l.Do(parcelStep("a", "refund", second(2+n)))
		}
		l.Do(parcelStep("a", "ship", second(2+c.steps-c.back).Add(-c.apart/2)))
		v, _ := s.Instance(Key{Namespace: "default", ID: "a"})
		late, _ := v.Step(v.Seq)
		entries, _ := s.Ledger("default", "parcel")
		entries = slices.DeleteFunc(entries, onlyInAccounts)
		if placed := late.Place == v.Seq-uint64(c.back); placed != c.placed || v.Conformance != "ok" || v.State != "shipped" {
			t.Errorf("%+v: the step %d has the place %d, and the instance is %s in %s", c, v.Seq, late.Place, v.Conformance, v.State)
		}
		if unchecked := len(entries) == 1 && entries[0].Reason == int32(ledger.TooLate); unchecked == c.placed {
			t.Errorf("%+v: the ledger has %v", c, entries)
		}
		most := 1 + MaxReplayed/judge.MaxSavedApart
		if c.apart < time.Second {
			most = 2*most + 2
		}
		if saved := s.loadRecord(v.Key).Live.Saved; len(saved) > most {
			t.Errorf("%+v: %d states are saved", c, len(saved))
		}
	}
}

// BenchmarkLateSteps applies instances of ten requests. In one of its forms the payment of each arrives after the next step.
func BenchmarkLateSteps(b *testing.B) {
	for _, late := range []bool{false, true} {
		b.Run(fmt.Sprintf("late=%t", late), func(b *testing.B) {
			l, s := newShardLog(b)
			l.Do(installFile(b, "parcel"))
			b.ReportAllocs()
			for n := 0; b.Loop(); n++ {
				b.StopTimer()
				id := machinetest.Numbered("parcel-", n)
				cmds := []*statev1.Command{parcelInit(id, l.Now)}
				for i, action := range []string{"pay", "ship", "refund", "refund", "refund", "refund", "refund", "refund", "refund"} {
					cmds = append(cmds, parcelStep(id, action, l.Now.Add(time.Duration(i+1))))
				}
				if late {
					cmds[1], cmds[2] = cmds[2], cmds[1]
				}
				l.Index, l.Now = l.Index+1, l.Now.Add(time.Millisecond)
				data := machinetest.Encode(b, l.Now, cmds...)
				b.StartTimer()
				if _, err := s.ApplyUnread(l.Index, data); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// A step in order needs no draft of its instance, and neither its request nor its place may go to the heap.
func TestAStepInOrderAllocatesLittle(t *testing.T) {
	const runs = 64
	const budget = 5.5 // less than one above what decoding, the rules and the history take
	l, s := newShardLog(t)
	l.Do(installFile(t, "parcel"))
	l.Entry(parcelInit("a", l.Now), parcelStep("a", "pay", l.Now))
	entries := make([][]byte, runs+1) // AllocsPerRun warms up with one more
	for i := range entries {
		cmds := make([]*statev1.Command, stepsPerEntry)
		for n := range cmds {
			l.Now = l.Now.Add(time.Second)
			cmds[n] = parcelStep("a", "refund", l.Now)
		}
		entries[i] = machinetest.Encode(t, l.Now, cmds...)
	}
	perEntry := testing.AllocsPerRun(runs, func() {
		l.Index++
		if _, err := s.ApplyUnread(l.Index, entries[0]); err != nil {
			t.Fatal(err)
		}
		entries = entries[1:]
	})
	if v, _ := s.Instance(Key{Namespace: "default", ID: "a"}); v.Seq != 2+(runs+1)*stepsPerEntry || v.Conformance != "ok" {
		t.Fatalf("the instance is %s after %d steps", v.Conformance, v.Seq)
	}
	if perStep := perEntry / stepsPerEntry; perStep > budget {
		t.Errorf("a step allocates %.2f times, want at most %v", perStep, budget)
	}
}
