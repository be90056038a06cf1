package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/allocated"
	"github.com/spexio/spex/internal/testkit/busy"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func TestCloseStepsProveNoOrder(t *testing.T) {
	playRentals(t, feature.CloseSteps, []rentalCase{
		{"a handover", "rental", "begin; close t=10.1s by=b; pay t=10.2s by=a", "(order)", "close pay"},
		{"further apart", "rental", "begin; close t=10.1s by=b; pay t=10.201s by=a", "close pay", ""},
		{"whole seconds", "rental", "begin; close t=10s by=b; pay t=10.9s by=a", "(order)", ""},
		{"the next second", "rental", "begin; close t=10s by=b; pay t=11s by=a", "close pay", ""},
		{"one process", "rental", "begin; close t=10.1s by=a; pay t=10.102s by=a", "close pay", ""},
		{"one host", "rental", "begin; close t=10.1s by=a pid=1; pay t=10.102s by=a pid=2", "(order)", ""},
		{"a cause", "rental", "begin; close id=1 t=10.1s by=b; pay id=2 after=1 t=10.102s by=a", "close pay", ""},
		{"versions", "rental", "begin; close version=row/1 t=10.1s by=b; pay version=row/2 t=10.102s by=a", "close pay", ""},
		{"wrong in both orders", "rental", "begin; pay t=10.1s by=b; pay t=10.102s by=a", "pay", ""},
		{"correct as it is", "rental", "begin; pay t=10.1s by=a; close t=10.102s by=b", "", ""},
		{"a rule", "rental", "begin; credit n=1 t=10.1s by=b; charge n=1 t=10.102s by=a", "(order)", "covered"},
		{"beside a true fault", "rental", "begin; credit n=1 t=5s; close t=10.1s by=b; pay t=10.102s by=a", "covered (order)", ""},
	})
}

func TestCloseStepsProveAnOrderOnlyInOneThread(t *testing.T) {
	const closed, paid = "begin; close t=10.1s ", "; pay t=10.102s "
	playRentals(t, feature.Threads, []rentalCase{
		{"one thread", "rental", closed + paid, "close pay", "close pay"},
		{"two threads", "rental", closed + "thread=1" + paid + "thread=2", "(order)", "(order)"},
		{"a process that names no thread", "rental", closed + "thread=none" + paid + "thread=none", "(order)", "close pay"},
		{"further apart", "rental", closed + "thread=none; pay t=10.201s thread=none", "close pay", "close pay"},
		{"versions", "rental", closed + "thread=none v=1" + paid + "thread=none v=2", "close pay", "close pay"},
		{"positions", "rental", closed + "at=a/1" + paid + "at=a/2", "close pay", "close pay"},
		{"lines that only their times order", "rental", closed + "at=a/1 log=plain" + paid + "at=a/2 log=plain", "(order)", "close pay"},
		{"two logs of one replica", "rental", closed + "at=a/1 by=a" + paid + "at=b/1 by=a", "(order)", "close pay"},
		{"a service beside its log", "rental", closed + "by=a" + paid + "at=a/1 by=a log=plain", "(order)", "close pay"},
		{"two threads share a slow clock", "rental", "begin; close t=10s doubt=20s thread=1; pay t=15s doubt=20s thread=2", "close pay", "(order)"},
	})
}

func TestAServiceAndItsLogReportOneStep(t *testing.T) {
	const called, logged = "; pay t=10.101s service=shop", "; pay t=10.103s at=a/1 log=plain "
	for _, tt := range []struct {
		name, script, want string
		listed             bool
	}{
		{"its own log", called + logged + "service=shop", "", false},
		{"the log is read first", logged + "service=shop" + called, "", false},
		{"a log without a service", called + logged, "", true},
		{"the log of another service", called + logged + "service=bank", "(lacks)", true},
		{"the log of another replica", called + " by=a" + logged + "service=shop by=b", "(lacks)", true},
		{"the log of its replica, with ids of its own", called + " by=a id=1" + logged + "service=shop by=a id=2", "", false},
		{"a log that names no replica", called + " by=a" + logged + "service=shop", "", false},
		{"both report two payments", called + "; pay t=10.301s" + logged + "service=shop; pay t=10.303s at=a/2 log=plain", "pay", true},
		{"a later payment in the log", called + "; pay t=12s at=a/1 log=plain service=shop", "pay", false},
		{"the thread still proves an order", "; close t=10.1s service=shop" + called + logged + "service=shop", "close pay", false},
		{"and so do versions", "; close t=10.1s v=1 by=b" + called + " v=2" + logged + "service=shop", "close pay", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRental(t, "rental", feature.LoggedActions)
			r.play("begin" + tt.script)
			got, listed := r.outcome(), false
			entries, _ := r.shard.Ledger("default", "")
			for _, e := range entries {
				why, _ := e.Outcome()
				listed = listed || why == ledger.Merged
			}
			if got != tt.want || listed != tt.listed {
				t.Errorf("got %q and listed %t, want %q and %t", got, listed, tt.want, tt.listed)
			}
		})
	}
	playRentals(t, feature.LoggedActions, []rentalCase{{"two steps at earlier levels", "rental", "begin" + called + logged, "", "pay"}})
}

func TestALineOfALogFindsItsOwnStep(t *testing.T) {
	// called and logged make steps of the service shop, and lines of its log.
	called := func(steps ...string) string { return "; " + strings.Join(steps, " service=shop; ") + " service=shop" }
	logged := func(lines ...string) (script string) {
		for i, line := range lines {
			script += called(fmt.Sprintf("%s log=plain at=a/%d", line, i+1))
		}
		return script
	}
	const opened = "begin; open data=b:10 t=2s"
	puts := called("put data=n:1,b:11 t=10.101s", "put data=n:2,b:13 t=10.107s")
	lines := logged("put data=n:1,b:11 t=10.106s", "put data=n:2,b:13 t=10.112s")
	amounts := called("put data=n:1 t=10.101s", "put data=n:2 t=10.107s")
	for _, tt := range []struct {
		name, file, script, want string
		steps                    uint64
	}{
		{"by its data", "till", opened + puts + lines, "", 4},
		{"when the log is read first", "till", opened + lines + puts, "", 4},
		{"when the log lacks a line", "till", opened + puts + logged("put data=n:2,b:13 t=10.102s"), "", 4},
		{"by its order", "rental", "begin" + called("charge t=10.1s", "charge t=11.01s") + logged("charge t=10.7s", "charge t=11.61s"), "", 3},
		{"a fault in both", "till", opened + called("put data=n:1,b:12 t=10.1s") + logged("put data=n:1,b:12 t=10.2s"), "adds", 3},
		{"values that only the log has", "till", opened + called("put data=n:1 t=10.1s") + logged("put data=b:12 t=10.2s"), "adds", 3},
		{"values that may be of another step", "till", opened + amounts + logged("put data=b:13 t=10.112s"), "", 4},
		{
			"values that differ", "till",
			opened + puts + called("put data=n:1,b:14 t=20s") + logged("put data=n:1,b:11 t=10.106s", "put data=n:2,b:99 t=10.112s"), "(lacks)", 5,
		},
		{
			"a rounded amount", "rental",
			"begin; charge n=10 t=2s" + called("credit n=9.99 t=10.1s") + logged("credit n=10 t=10.2s"), "(lacks)", 3,
		},
		{
			"a log that begins within a cycle", "rental",
			"begin; pay t=2s" + called("lend t=10.1s", "return t=10.3s", "lend t=10.5s", "return t=10.7s") + logged("lend t=10.51s", "return t=10.71s"), "", 6,
		},
		{
			"what may be a second step excuses a fault", "rental",
			"begin; charge n=5 t=10.1s by=a; credit n=10 t=20s" + logged("charge n=5 t=10.2s by=b"), "(lacks) (excused)", 3,
		},
		{
			"but not one that it cannot explain", "rental",
			"begin; charge n=5 t=10.1s by=a; close t=20s" + logged("charge n=5 t=10.2s by=b"), "close (lacks)", 3,
		},
		{"nor does one that is sure", "rental", "begin" + called("charge n=5 t=10.1s", "credit n=10 t=20s") + logged("charge n=5 t=10.2s"), "covered", 3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRental(t, tt.file, feature.LoggedActions)
			r.play(tt.script)
			if got, steps := r.outcome(), r.shard.loadRecord(rentalKey).Live.Seq; got != tt.want || steps != tt.steps {
				t.Errorf("got %q and %d steps, want %q and %d", got, steps, tt.want, tt.steps)
			}
		})
	}
}

func TestARecordWithoutATimeHasNoOrderWithAService(t *testing.T) {
	const paid, closed = "begin; pay t=2s", "begin; pay t=2s; close t=20s"
	const logged = "begin; pay at=a/1 log=plain; close at=a/2 log=plain"
	playRentals(t, feature.UntimedRecords, []rentalCase{
		{"it fits earlier", "rental", closed + "; lend at=a/1 log=plain; return at=a/2 log=plain", "(lacks)", "lend"},
		{"the service has sent no times", "rental", "begin; pay; close; lend at=a/1 log=plain", "(lacks)", "lend"},
		{"it has a position", "rental", closed + "; lend at=row/1 log=plain", "(lacks)", "lend"},
		{"it may be the step of the service", "rental", paid + "; pay at=a/1 log=plain", "(lacks)", "pay"},
		{"it explains a step of the service", "rental", "begin; close t=20s; pay at=a/1 log=plain", "(lacks) (excused)", "close pay"},
		{"it explains a broken rule", "rental", "begin; credit n=1 t=20s; charge n=1 at=a/1 log=plain", "(lacks) (excused)", "covered"},
		{"it may count twice", "rental", "begin; charge n=2 t=2s; credit n=1 t=3s; credit n=1 at=a/1 log=plain; credit n=1", "(lacks)", "covered"},
		{"it fits at the end", "rental", paid + "; lend at=a/1 log=plain; return at=a/2 log=plain; close", "", "-"},
		{"it fits nowhere", "rental", closed + "; return at=a/1 log=plain", "return", "return"},
		{"a service has only begun the instance", "rental", "begin; pay at=a/1 log=plain; close at=a/2 log=plain; lend at=a/3 log=plain", "lend", "lend"},
		{"the service reports later", "rental", logged + "; pay t=2s; lend t=3s", "(lacks)", "pay"},
		{"a later step may count twice", "rental", "begin; charge n=2 at=a/1 log=plain; credit n=2 at=a/2 log=plain; credit n=2 t=3s", "(lacks)", "covered"},
		{"a later step fits nowhere", "rental", logged + "; return t=3s", "return", "return"},
		{"a step after the arrival of the record", "rental", logged + "; minutes_later; lend", "lend", "lend"},
	})
}

func TestAStepDatedBeforeTheBeginning(t *testing.T) {
	playRentals(t, feature.Misdated, []rentalCase{
		{"clears nothing", "rental", "begin; close t=20s; pay t=-5h", "close pay (time)", "(time)"},
		{"excuses nothing", "sealed", "begin; close t=20s; pay t=-5h missing=refused", "close (lacks)", ""},
		{"makes no deadline pass", "rental", "begin; pay t=10s; lend t=-5h; return t=30s", "(time)", ""},
	})
}

// numberedSteps fills a format with the numbers from 1 to n.
func numberedSteps(format string, n int) (steps []string) {
	for i := range n {
		steps = append(steps, fmt.Sprintf(format, i+1))
	}
	return steps
}

func TestBurstsOfTransitionsAndDeadlines(t *testing.T) {
	// The times put all steps the wrong way round.
	backwards := func(steps ...[]string) string {
		script := "begin"
		for i, line := range slices.Backward(slices.Concat(steps...)) {
			script += fmt.Sprintf("; %s t=%dms by=%d", line, 10_099-i, i)
		}
		return script + "; wait"
	}
	loans := slices.Repeat([]string{"lend", "charge n=1", "return"}, 6)
	playRentals(t, feature.Newest, []rentalCase{
		{"transitions", "rental", backwards([]string{"pay"}, loans, []string{"close"}), "(order)", ""},
		{"a sum that no order covers", "rental", "begin; credit n=1 t=10s by=0; pay t=10s by=1; charge n=1 t=10s by=0; credit n=1 t=10s by=2; charge n=1 t=10s by=2", "covered covered", ""},
		{"deadlines", "questions", backwards(numberedSteps("ask n=%d", 8), numberedSteps("set n=%d", 8)), "(order)", ""},
		{"one is missed", "questions", backwards(numberedSteps("ask n=%d", 8), numberedSteps("set n=%d", 7)), "soon (order)", ""},
	})
}

// stepOfRow sends a step of the till "a" that happened some time after base. version may be nil.
func (w *tills) stepOfRow(action string, version *uint64, after time.Duration) {
	cmd := w.command("a", action)
	cmd.GetStep().Version, cmd.GetStep().EventTime = version, base.Add(after).UnixNano()
	w.Do(cmd)
	w.reload()
}

// Neither the arrival nor the times matter. A step that shares its version with its copy is still a second step.
func TestVersionsOrderSteps(t *testing.T) {
	long.Checks(t, 25)
	rapid.Check(t, func(r *rapid.T) {
		actions := []string{"lock", "unlock", "lock", "sell", "fetch"}
		sent := []int{0, 1, 2, 3, 4}
		twice := rapid.Bool().Draw(r, "twice")
		if twice {
			sent = append(sent, rapid.SampledFrom(sent).Draw(r, "copy"))
		}
		spread := rapid.SampledFrom([]time.Duration{0, time.Millisecond, time.Minute}).Draw(r, "spread")
		when := func() time.Duration { return time.Second + spread*time.Duration(rapid.IntRange(0, 9).Draw(r, "time")) }
		w := newTills(t, tillSold)
		w.begin("a")
		w.Now = w.Now.Add(time.Hour)
		steps := 1 + len(sent)
		for _, i := range rapid.Permutation(sent).Draw(r, "arrival") {
			w.stepOfRow(actions[i], new(uint64(3*i)), when())
			if rapid.Bool().Draw(r, "a step without a version") {
				w.stepOfRow("bill", nil, when())
				steps++
			}
		}
		v := w.view("a")
		right := v.State == "fetched" && (v.Conformance == conformance.Forbidden) == twice
		if !right || int(v.Seq) != steps || v.OrderUnknown && !twice {
			r.Fatalf("%s, %s after %d of %d steps in the order %v, unknown: %t", v.State, v.Conformance, v.Seq, steps, v.InOrder(), v.OrderUnknown)
		}
	})
}

func TestTimesOrderTheStepsOfOneVersion(t *testing.T) {
	w := newTills(t, tillSold)
	w.begin("a")
	w.Now = w.Now.Add(time.Hour)
	w.stepOfRow("sell", new(uint64(1)), 2*time.Minute)
	w.stepOfRow("lock", new(uint64(1)), time.Minute)
	if v := w.view("a"); v.Conformance != conformance.OK || !slices.Equal(v.InOrder(), []uint64{1, 3, 2}) {
		t.Errorf("%s in the order %v", v.Conformance, v.InOrder())
	}
}

func TestVersionsProveAWrongOrderOfCloseSteps(t *testing.T) {
	w := newTills(t, tillSold)
	w.begin("a")
	w.Now = w.Now.Add(time.Hour)
	w.stepOfRow("lock", new(uint64(2)), time.Minute)
	w.stepOfRow("sell", new(uint64(1)), time.Minute+time.Millisecond)
	w.want("the sale before the lock", w.view("a").Conformance, conformance.Forbidden)
}

func TestClocksForbidNothingInVersionsThatPredateTheOrder(t *testing.T) {
	const before, order, after = feature.Order - 1, feature.Order, feature.OldClocks
	skewed := []string{"see a pay - n=5 t=13s", "see a ship - t=10s"}
	for name, tt := range map[string]struct {
		// The version is stored at the first level, the instance begins at the second, and takes its steps at the third.
		levels       [3]uint32
		steps        []string
		conformance  string
		orderUnknown bool
	}{
		"before the upgrade":   {[3]uint32{before, before, before}, skewed, "ok", false},
		"level skipped":        {[3]uint32{before, after, after}, skewed, "ok", true},
		"late step":            {[3]uint32{before, after, after}, []string{"see a ship - t=13s", "see a pay - n=5 t=10s"}, "ok", false},
		"wrong in both orders": {[3]uint32{before, after, after}, []string{"see a ship - t=10s", "see a pay - n=5 t=13s"}, "forbidden", false},
		"level not skipped":    {[3]uint32{before, order, after}, skewed, "forbidden", false},
		"new version":          {[3]uint32{after, after, after}, skewed, "forbidden", false},
	} {
		t.Run(name, func(t *testing.T) {
			m := NewShard()
			s := &scenario{T: t, Now: base.Add(time.Minute)}
			for i, line := range append([]string{"apply parcel", "init a parcel:1 t=1s"}, tt.steps...) {
				cmd := timedLine(args{Scenario: s, At: line, Words: strings.Fields(line)}, m)
				entry, err := proto.Marshal(&statev1.Entry{FeatureLevel: tt.levels[min(i, 2)], TimeUnixNano: s.Now.UnixNano(), Commands: []*statev1.Command{cmd}})
				if err != nil {
					t.Fatal(err)
				}
				results, err := m.Apply(uint64(i+1), entry)
				if err != nil || results[0].Err != nil {
					t.Fatalf("%s: %v, %v", line, results, err)
				}
				snapshot := machinetest.Dump(t, m)
				m = NewShard()
				if err := m.Restore(bytes.NewReader(snapshot)); err != nil {
					t.Fatal(err)
				}
			}
			v, _ := m.Instance(args{Scenario: s, Words: []string{"a"}}.Key(0))
			if string(v.Conformance) != tt.conformance || v.OrderUnknown != tt.orderUnknown {
				t.Errorf("the instance is %s, and order unknown is %t", v.Conformance, v.OrderUnknown)
			}
		})
	}
}

// parcelStep returns a step of testdata/observe/parcel.yaml that happened at a time.
func parcelStep(id, action string, at time.Time) *statev1.Command {
	amount := map[string]string{"pay": "1000000", "refund": "1"}[action]
	return stepCommand(machine.Key{Namespace: "default", ID: id}, action, "", &statev1.Step{EventTime: at.UnixNano(), Data: string(rules.DataOf(map[string]string{"n": amount}))})
}

func parcelInit(id string, at time.Time) *statev1.Command {
	return initCommand(machine.Key{Namespace: "default", ID: id}, &statev1.InitInstance{Spec: "parcel", SpecVersion: 1, EventTime: at.UnixNano()})
}

// However long a history is, a late step passes at least three quarters of MaxReplayed steps, and never more than that limit.
// It passes more only if those have happened within the last seconds.
func TestALateStepReachesABoundedWayBack(t *testing.T) {
	for _, c := range []struct {
		steps, back int
		apart       time.Duration
		placed      bool
	}{
		{judge.MaxReplayed - 2, judge.MaxReplayed - 3, 2 * time.Second, true},
		{500, 1, 2 * time.Second, true},
		{500, judge.MaxReplayed * 3 / 4, 2 * time.Second, true},
		{511, judge.MaxReplayed * 3 / 4, 2 * time.Second, true},
		{500, judge.MaxReplayed + 1, 2 * time.Second, false},
		{900, judge.MaxReplayedInBurst - 3*judge.MaxSavedApart, 10 * time.Millisecond, true},
		{900, judge.MaxReplayedInBurst + 1, 10 * time.Millisecond, false},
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
		v, _ := s.Instance(machine.Key{Namespace: "default", ID: "a"})
		late, _ := v.Step(v.Seq)
		entries, _ := s.Ledger("default", "parcel")
		entries = slices.DeleteFunc(entries, onlyInAccounts)
		if placed := late.Place == v.Seq-uint64(c.back); placed != c.placed || v.Conformance != "ok" || v.State != "shipped" {
			t.Errorf("%+v: the step %d has the place %d, and the instance is %s in %s", c, v.Seq, late.Place, v.Conformance, v.State)
		}
		if unchecked := len(entries) == 1 && entries[0].Reason == int32(ledger.TooLate); unchecked == c.placed {
			t.Errorf("%+v: the ledger has %v", c, entries)
		}
		most := 1 + judge.MaxReplayed/judge.MaxSavedApart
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
	if v, _ := s.Instance(machine.Key{Namespace: "default", ID: "a"}); v.Seq != 2+(runs+1)*stepsPerEntry || v.Conformance != "ok" {
		t.Fatalf("the instance is %s after %d steps", v.Conformance, v.Seq)
	}
	if perStep := perEntry / stepsPerEntry; perStep > budget {
		t.Errorf("a step allocates %.2f times, want at most %v", perStep, budget)
	}
}

// BenchmarkBusyWallet applies each load of package busy to a shard, as a follower does. It reports the processor time and the
// allocated bytes of a step, and both as multiples of the baseline. These are higher than in the budgets, whose baseline includes a
// server. In a profile, the measured steps are those under applyMeasured.
func BenchmarkBusyWallet(b *testing.B) {
	for _, load := range busy.Loads {
		b.Run(load.Name, func(b *testing.B) {
			var baseline, measured stepCost
			for seed := uint64(1); b.Loop(); seed++ {
				w := newBusyWallet(b, load)
				script := load.Script(seed, w.Now)
				w.apply(w.entries(script.Opening))
				w.measure(&baseline, script.Baseline, w.apply)
				w.apply(w.entries(script.Interlude))
				w.measure(&measured, script.Measured, w.applyMeasured)
				if err := load.Check(script, w.outcome()); err != nil {
					b.Errorf("seed %d: %v", seed, err)
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(measured.nanos(), "cpu-ns/step")
			b.ReportMetric(measured.bytes(), "B/step")
			b.ReportMetric(measured.nanos()/baseline.nanos(), "x-cpu")
			b.ReportMetric(measured.bytes()/baseline.bytes(), "x-bytes")
			if b.Failed() { // a benchmark that fails prints no metrics
				b.Logf("%.0f ns and %.0f B a step, against %.0f ns and %.0f B", measured.nanos(), measured.bytes(), baseline.nanos(), baseline.bytes())
			}
		})
	}
}

// stepCost adds up what steps have cost.
type stepCost struct {
	steps, allocated int
	used             time.Duration
}

func (c stepCost) nanos() float64 { return float64(c.used) / float64(c.steps) }
func (c stepCost) bytes() float64 { return float64(c.allocated) / float64(c.steps) }

// busyWallet is a shard with one wallet.
type busyWallet struct {
	*log
	shard *Shard
	key   machine.Key
	sent  int
}

func newBusyWallet(t testing.TB, load busy.Load) *busyWallet {
	w := &busyWallet{key: machine.Key{Namespace: "default", ID: "wallet-1"}}
	w.log, w.shard = newShardLog(t)
	parsed, err := compile.Parse(busy.Spec, []byte(load.YAML))
	if err != nil {
		t.Fatal(err)
	}
	key := machine.SpecKey{Namespace: "default", Name: busy.Spec, Version: 1}
	def, _ := compile.Specification(parsed.Proto())
	m, mode := catalog.FirstModelContent(catalog.New(), key, &statev1.Introduction{Specification: def})
	table, _ := FrontierTableOf(def)
	w.Do(installCommand(key, machinetest.Inline(t, &statev1.SpecificationContent{Specification: def, Model: m, FrontierTable: table}), mode, 1))
	w.Do(initCommand(w.key, &statev1.InitInstance{Spec: busy.Spec, SpecVersion: 1, EventTime: w.Now.UnixNano()}))
	return w
}

// entries encodes steps. An entry has eight, which is what a leader admits of a busy instance.
func (w *busyWallet) entries(steps []busy.Step) (entries [][]byte) {
	for some := range slices.Chunk(steps, 8) {
		var cmds []*statev1.Command
		for _, s := range some {
			w.sent++
			w.Now = s.Arrives
			cmds = append(cmds, stepCommand(w.key, s.Action, "", &statev1.Step{
				RequestId: machinetest.RequestID(s.At, w.sent), EventTime: s.At.UnixNano(), Data: string(rules.DataOf(s.Data)),
				Stamp: string(provenance.OfProcess(s.Sender, provenance.InThread("", "1"), "", nil)), // each writer is one thread
			}))
		}
		entries = append(entries, machinetest.Encode(w, w.Now, cmds...))
	}
	return entries
}

func (w *busyWallet) apply(entries [][]byte) {
	for _, data := range entries {
		w.Index++
		if _, err := w.shard.ApplyUnread(w.Index, data); err != nil {
			w.Fatal(err)
		}
	}
}

// applyMeasured is apply under a name that a profile can focus on.
func (w *busyWallet) applyMeasured(entries [][]byte) { w.apply(entries) }

func (w *busyWallet) measure(sum *stepCost, steps []busy.Step, apply func([][]byte)) {
	entries := w.entries(steps)
	runtime.GC()
	before := processorTime(w)
	sum.allocated += allocated.By(func() { apply(entries) })
	sum.used += processorTime(w) - before
	sum.steps += len(steps)
}

func (w *busyWallet) outcome() busy.Outcome {
	v, _ := w.shard.Instance(w.key)
	o := busy.Outcome{Stored: v.Seq, Conformance: v.Conformance, LacksStep: v.LacksStep, OrderUnknown: v.OrderUnknown}
	for _, d := range w.shard.Deviations("default", busy.Spec) {
		o.Findings += d.Count
	}
	entries, _ := w.shard.Ledger("default", busy.Spec)
	for _, e := range entries {
		if e.Kind == ledger.Broken || e.Kind == ledger.Overdue {
			o.Findings += e.Count - e.Withdrawn
		}
	}
	return o
}

// coveredWallet lets a wallet spend what it has got. Its steps fit in very many orders.
const coveredWallet = `name: wallet
model: specification
transitions:
  - [new, open, active]
  - [active, [deposit, withdraw], active]
data: {amount: number, balance: number}
rules:
  - {name: covered, action: withdraw, require: sum.withdraw.amount + data.amount <= sum.deposit.amount + 1000000000}
`

// playTraffic returns a wallet that has had some steps, and then a pause.
func playTraffic(t *testing.T, yaml string, steps func(began time.Time) []busy.Step) *busyWallet {
	w := newBusyWallet(t, busy.Load{YAML: yaml})
	all := steps(w.Now)
	w.apply(w.entries(all))
	w.Now = w.Now.Add(time.Minute)
	w.fireTimers()
	if got := w.outcome(); got.Stored != uint64(len(all)+1) || got.LacksStep {
		t.Errorf("of %d steps, the wallet has %+v", len(all), got)
	}
	return w
}

// fireTimers acts on all that is due. One deadline may change the order of the steps, and so bring up another.
func (w *busyWallet) fireTimers() {
	for range judge.MaxSearchCredit / judge.TimerReorderWork * 2 {
		due, _ := w.shard.Due(w.Now, 1)
		if len(due) == 0 {
			return
		}
		w.Do(due[0].Command())
	}
	w.Error("the timers do not come to rest")
}

func (w *busyWallet) reasons() (list []string) {
	v, _ := w.shard.Instance(w.key)
	for _, d := range v.PossibleDeviations() {
		list = append(list, d.Reason)
	}
	return list
}

// raceWindow is how far apart the steps of two processes may be dated without a proof of their order.
const raceWindow = 100 * time.Millisecond

// hasValidOrder checks the order that the shard has chosen, by the steps as they were sent. A step may pass only close steps of other
// processes, and each balance must add up unless its step is accused.
func (w *busyWallet) hasValidOrder(steps []busy.Step) bool {
	v, _ := w.shard.Instance(w.key)
	var earlier []busy.Step
	balance := 0
	for _, seq := range v.InOrder() {
		if seq == 1 { // the beginning is not among the steps
			continue
		}
		st := steps[seq-2]
		mustFollow := func(o busy.Step) bool {
			return o.At.Sub(st.At) > raceWindow || o.At.After(st.At) && o.Sender.Replica == st.Sender.Replica
		}
		if slices.ContainsFunc(earlier, mustFollow) {
			return false
		}
		change, _ := strconv.Atoi(st.Data["amount"])
		if st.Action == "withdraw" {
			change = -change
		}
		want := balance + change
		balance, _ = strconv.Atoi(st.Data["balance"])
		stored, _ := v.Step(seq)
		if st.Action != "open" && balance != want && stored.Conformance != conformance.Forbidden {
			return false
		}
		earlier = append(earlier, st)
	}
	return len(earlier) == len(steps)
}

// doubted returns the event times of the steps that the possible deviations name.
func (w *busyWallet) doubted() (list []time.Time) {
	v, _ := w.shard.Instance(w.key)
	for _, d := range v.PossibleDeviations() {
		for _, seq := range d.Seqs {
			st, _ := v.Step(seq)
			list = append(list, st.EventTime)
		}
	}
	return list
}

// misjudged compares the accused steps with the wrong ones. For a lost update, the step that it overwrites may be blamed, or one that
// is close to either. So may the step that was committed after such a one, although another may have an earlier event time.
// A possible deviation is enough only if a valid order shows that the fault can be avoided. steps is in the order of arrival.
func (w *busyWallet) misjudged(steps []busy.Step) (list []string) {
	var accused, avoided []time.Time
	if w.hasValidOrder(steps) {
		avoided = w.doubted()
	}
	v, _ := w.shard.Instance(w.key)
	for _, seq := range v.InOrder() {
		if st, _ := v.Step(seq); st.Conformance == conformance.Forbidden {
			accused = append(accused, st.EventTime)
		}
	}
	unexplained := slices.Clone(accused)
	byTime := func(a, b busy.Step) int { return a.At.Compare(b.At) }
	steps = slices.SortedStableFunc(slices.Values(steps), func(a, b busy.Step) int { return a.Committed.Compare(b.Committed) })
	for i, st := range steps {
		if !st.Wrong {
			continue
		}
		first, last := slices.MinFunc(steps[i-1:i+1], byTime).At, slices.MaxFunc(steps[i-1:i+1], byTime).At
		until := slices.MaxFunc(steps, byTime).At
		if next := slices.IndexFunc(steps, func(o busy.Step) bool { return o.At.Sub(last) > raceWindow }); next >= 0 {
			until = steps[next].At
		}
		isNear := func(at time.Time) bool { return first.Sub(at) <= raceWindow && !at.After(until) }
		if !slices.ContainsFunc(accused, isNear) && !slices.ContainsFunc(avoided, isNear) {
			list = append(list, fmt.Sprint("no deviation at ", st.At))
		}
		unexplained = slices.DeleteFunc(unexplained, isNear)
	}
	for _, at := range unexplained {
		list = append(list, fmt.Sprint("a false accusation at ", at, ", of ", accused))
	}
	return list
}

// add changes a number in the data of a step.
func add(st busy.Step, field string, more int) {
	n, _ := strconv.Atoi(st.Data[field])
	st.Data[field] = strconv.Itoa(n + more)
}

// nthWithdrawal returns the withdrawal that has the n-th earliest time, from the end if n is negative.
func nthWithdrawal(steps []busy.Step, n int) busy.Step {
	list := slices.DeleteFunc(slices.Clone(steps), func(st busy.Step) bool { return st.Action != "withdraw" })
	slices.SortFunc(list, func(a, b busy.Step) int { return a.At.Compare(b.At) })
	return list[(n+len(list))%len(list)]
}

func TestABusyWalletIsJudgedByWhatItDid(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name, yaml string
		traffic    busy.Traffic
		// exact is set if nothing may be in doubt.
		exact bool
	}{
		{"true times", busy.Balances, busy.Traffic{Steps: 300, PerSecond: 200, Writers: 8}, true},
		{"true times and few amounts", busy.Balances, busy.Traffic{Steps: 150, PerSecond: 100, Writers: 4, Amounts: 3}, true},
		{"times that are taken late", busy.Balances, busy.Traffic{Steps: 300, PerSecond: 200, Writers: 8, Lag: 30 * ms}, false},
		{"late times and few amounts", busy.Balances, busy.Traffic{Steps: 150, PerSecond: 100, Writers: 4, Lag: 30 * ms, Amounts: 3}, false},
		{"late steps that overlap for ever", busy.Balances, busy.Traffic{Steps: 400, PerSecond: 50, Writers: 8, Gathering: 500 * ms}, true},
		{"steps that pass hundreds", busy.Balances, busy.Traffic{Steps: 450, PerSecond: 200, Writers: 2, Gathering: 1500 * ms}, true},
		{"late steps, late times and few amounts", busy.Balances, busy.Traffic{Steps: 200, PerSecond: 100, Writers: 8, Lag: 50 * ms, Gathering: 400 * ms, Amounts: 2}, false},
		{"a crowd", busy.Balances, busy.Traffic{Steps: 300, PerSecond: 300, Writers: 16, Lag: 50 * ms, Gathering: 400 * ms}, false},
		{"wrong balances", busy.Balances, busy.Traffic{Steps: 300, PerSecond: 200, Writers: 8, Lag: 10 * ms, WrongEvery: 70}, false},
		{"lost updates", busy.Balances, busy.Traffic{Steps: 300, PerSecond: 200, Writers: 8, Lag: 10 * ms, LostEvery: 99}, false},
		{"many lost updates", busy.Balances, busy.Traffic{Steps: 200, PerSecond: 20, Writers: 8, Lag: 10 * ms, LostEvery: 10}, false},
		{"sums", coveredWallet, busy.Traffic{Steps: 200, PerSecond: 200, Writers: 8, Lag: 10 * ms}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.name != "true times" && tt.name != "wrong balances" {
				long.InGate(t)
			}
			for n := range seed.Range(long.Pick(1, 10)) {
				var steps []busy.Step
				w := playTraffic(t, tt.yaml, func(began time.Time) []busy.Step {
					steps = tt.traffic.Draw(n, began)
					return steps
				})
				if wrong := w.misjudged(steps); len(wrong) > 0 || tt.exact && w.outcome().OrderUnknown {
					t.Errorf("seed %d: %q, with the possible deviations %q", n, wrong, w.reasons())
				}
			}
		})
	}
}

// In this traffic, a long search proves the second lost update. Two steps later, a short search goes back to it, and gives up.
func TestASearchThatGivesUpKeepsTheBetterOrder(t *testing.T) {
	long.InGate(t)
	var steps []busy.Step
	w := playTraffic(t, busy.Balances, func(began time.Time) []busy.Step {
		steps = busy.Traffic{Steps: 300, PerSecond: 200, Writers: 8, Lag: 10 * time.Millisecond, LostEvery: 99}.Draw(113008, began)
		return steps
	})
	if wrong := w.misjudged(steps); len(wrong) > 0 || slices.Contains(w.reasons(), possible.SearchLimit) {
		t.Errorf("%q, with the possible deviations %q", wrong, w.reasons())
	}
}

// This traffic ends with the steps below. The first is overwritten by the second, but the last one happens to restore the balance that both
// have read. Five processes have dated them within 19 ms, so the first may have come last, and then no update was lost.
//
//	deposit  28100: 99162700 -> 99190800
//	withdraw 89000: 99162700 -> 99073700
//	withdraw 30600: 99073700 -> 99043100
//	deposit  55600: 99043100 -> 99098700
//	deposit  64000: 99098700 -> 99162700
func TestALostUpdateThatAnotherOrderExplainsIsOnlyPossible(t *testing.T) {
	long.InGate(t)
	for _, tt := range []struct {
		name     string
		steps    int
		findings uint64
	}{
		{"the traffic ends there", 300, 2},
		{"a further step rules out the other order", 301, 3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			traffic := busy.Traffic{Steps: tt.steps, PerSecond: 200, Writers: 8, Lag: 10 * time.Millisecond, LostEvery: 99}
			var steps []busy.Step
			w := playTraffic(t, busy.Balances, func(began time.Time) []busy.Step {
				steps = traffic.Draw(117050128, began)
				return steps
			})
			if wrong, got := w.misjudged(steps), w.outcome(); len(wrong) > 0 || got.Findings != tt.findings {
				t.Errorf("%q, with %+v, want %d findings", wrong, got, tt.findings)
			}
		})
	}
}

// In this traffic, a fault is among the first of the recent steps, and the step that explains it is no longer among them.
func TestAnEarlyRivalKeepsAFaultOpen(t *testing.T) {
	long.InGate(t)
	traffic := busy.Traffic{Steps: 300, PerSecond: 300, Writers: 16, Lag: 50 * time.Millisecond, Gathering: 400 * time.Millisecond}
	w := playTraffic(t, busy.Balances, func(began time.Time) []busy.Step { return traffic.Draw(47000000, began) })
	if got := w.outcome(); got.Findings > 0 {
		t.Errorf("a correct wallet has %+v", got)
	}
}

// The steps of eight writers have too many orders. A sum that is too high in each of them needs no search.
func TestASearchThatGivesUpAccusesNobody(t *testing.T) {
	long.InGate(t)
	const credit = 1_000_000_000
	traffic := busy.Traffic{Steps: 200, PerSecond: 200, Writers: 8}
	// drain leaves only withdrawals of 1, of which the last few are not covered.
	drain := func(uncovered int) func([]busy.Step) {
		return func(steps []busy.Step) {
			for i := range steps[1:] {
				steps[1+i].Action, steps[1+i].Data["amount"] = "withdraw", "1"
			}
			add(nthWithdrawal(steps, 0), "amount", credit-traffic.Steps+uncovered)
		}
	}
	for _, tt := range []struct {
		name    string
		change  func([]busy.Step)
		accused bool
		reasons []string
	}{
		{"all is covered", drain(0), false, nil},
		{"another step could be the uncovered one", drain(1), false, []string{possible.SearchLimit}},
		{"some are uncovered in each order", drain(60), true, []string{possible.SearchLimit}},
		{"one step takes far too much", func(steps []busy.Step) { add(nthWithdrawal(steps, -1), "amount", 2*credit) }, true, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := playTraffic(t, coveredWallet, func(began time.Time) []busy.Step {
				steps := traffic.Draw(1, began)
				tt.change(steps)
				return steps
			})
			got := w.outcome()
			inDoubt := len(tt.reasons) > 0
			if got.Findings > 0 != tt.accused || got.OrderUnknown != inDoubt || !slices.Equal(w.reasons(), tt.reasons) {
				t.Errorf("got %+v with the possible deviations %q, want accused=%t and %q", got, w.reasons(), tt.accused, tt.reasons)
			}
		})
	}
}

// In another order, another step has taken the lock, or the lock is free and a step is forbidden. No order is correct.
func TestALockThatIsNeverReleasedIsNotFine(t *testing.T) {
	const lock = `name: wallet
model: specification
transitions: [[new, open, free], [free, lock, held], [held, unlock, free]]
timeouts: {held: 3s}
`
	for n := range seed.Range(long.Pick(1, 40)) {
		random := rand.New(rand.NewPCG(n, 0))
		w := playTraffic(t, lock, func(began time.Time) []busy.Step {
			steps := busy.Traffic{Steps: 41, PerSecond: 100, Writers: 8}.Draw(n, began)
			slices.SortFunc(steps, func(a, b busy.Step) int { return a.At.Compare(b.At) })
			for i := range steps[1:] {
				st := &steps[1+i]
				st.Action = [...]string{"lock", "unlock"}[i%2]
				st.At = st.At.Add(time.Duration(random.Int64N(int64(20 * time.Millisecond))))
				st.Arrives = st.At
			}
			slices.SortStableFunc(steps, func(a, b busy.Step) int { return a.Arrives.Compare(b.Arrives) })
			return steps
		})
		v, _ := w.shard.Instance(w.key)
		if !v.Overdue() && v.Conformance != conformance.Forbidden && !slices.Contains(w.reasons(), possible.SearchLimit) {
			t.Errorf("seed %d: the lock is %s, with the possible deviations %q", n, v.State, w.reasons())
		}
	}
}
