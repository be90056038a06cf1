package effort

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/verdict/provenance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// replica plays a shard whose commands take a given time of a bubble's clock.
type replica struct {
	*Meter
	budget *Budget
	log    strings.Builder
	total  time.Duration
}

func onReplica(t *testing.T, test func(*testing.T, *replica)) {
	synctest.Test(t, func(t *testing.T) {
		r := &replica{}
		r.Meter = NewMeter(slog.New(slog.NewTextHandler(&r.log, nil)), func(took time.Duration) { r.total += took })
		r.budget = NewBudget(r.Meter)
		test(t, r)
	})
}

// apply applies an entry, whose instances have so many steps.
func (r *replica) apply(cmds []*statev1.Command, each time.Duration, steps uint64) {
	r.BeginEntry()
	r.BeginCommands()
	for _, cmd := range cmds {
		time.Sleep(each)
		r.EndCommand(cmd, "wallet", steps)
	}
	r.EndEntry(7)
}

// admits returns how many commands an entry takes before it refuses one.
func (r *replica) admits(cmds []*statev1.Command) int {
	room := r.budget.Begin(len(cmds))
	for i, cmd := range cmds[:room] {
		if !r.budget.Admit(Describe(cmd)) {
			return i
		}
	}
	return room
}

// stepsOf returns the steps with the numbers from first to last. Unless they are changed, they are of one wallet and thread,
// and 10 ms apart.
func stepsOf(first, last int, changes ...func(int, *statev1.Step)) (cmds []*statev1.Command) {
	for i := first; i <= last; i++ {
		step := &statev1.Step{Key: &statev1.Key{Namespace: "shop", Id: "w"}, EventTime: 5e9 + int64(i)*1e7 + 1}
		step.Stamp = string(provenance.OfProcess(nil, "p#1", "", nil))
		for _, change := range changes {
			change(i, step)
		}
		cmds = append(cmds, &statev1.Command{Kind: &statev1.Command_Step{Step: step}})
	}
	return cmds
}

func ownProcess(i int, s *statev1.Step) {
	s.Stamp = string(provenance.OfProcess(nil, fmt.Sprint(i), "", nil))
}

func backwards(i int, s *statev1.Step) { s.EventTime = int64(1e6 - i) }

func ofManyWallets(i int, s *statev1.Step) { s.Key.Id = fmt.Sprint(i % 500) }

func TestOnlyStepsInPlainOrderFillAnEntry(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(int, *statev1.Step)
		want   int
	}{
		"in order":             {func(int, *statev1.Step) {}, 500},
		"without times":        {func(_ int, s *statev1.Step) { s.EventTime = 0 }, 500},
		"processes, far apart": {func(i int, s *statev1.Step) { ownProcess(i, s); s.EventTime *= 200 }, 500},
		"processes, close":     {ownProcess, riskyOfOne},
		"threads, close": {func(i int, s *statev1.Step) {
			s.Stamp = string(provenance.OfProcess(nil, fmt.Sprint("p#", i), "", nil))
		}, riskyOfOne},
		"unnamed, close":     {func(_ int, s *statev1.Step) { s.Stamp = "" }, riskyOfOne},
		"backwards":          {backwards, riskyOfOne},
		"late, but in order": {func(_ int, s *statev1.Step) { s.EventTime -= 5e8 }, riskyOfOne},
		"in doubt":           {func(_ int, s *statev1.Step) { s.DoubtMillis = 50 }, riskyOfOne},
		"at one time":        {func(_ int, s *statev1.Step) { s.EventTime = 9e9 }, 1 + riskyOfOne},
		"falling versions":   {func(i int, s *statev1.Step) { s.Version = new(uint64(1000 - i)) }, 1 + riskyOfOne},
	} {
		onReplica(t, func(t *testing.T, r *replica) {
			next := stepsOf(101, 600, tt.change)
			if got := r.admits(next); got != shortLife {
				t.Errorf("%s: an unknown instance gets %d steps", name, got)
			}
			r.apply(stepsOf(1, 100), time.Microsecond, 100)
			if got := r.admits(next); got != tt.want {
				t.Errorf("%s: the entry takes %d steps, want %d", name, got, tt.want)
			}
		})
	}
}

func TestManyInstancesShareTheLimits(t *testing.T) {
	for name, tt := range map[string]struct {
		each  time.Duration
		steps uint64
		want  int
	}{
		"short and cheap": {time.Microsecond, 3, 500},
		"long":            {time.Microsecond, 100, riskyAtFirst},
		"slow":            {entryTime / 100, 3, 100},
		"costly":          {40 * time.Millisecond, 3, 5},
	} {
		onReplica(t, func(t *testing.T, r *replica) {
			r.apply(stepsOf(1, 500, ofManyWallets), tt.each, tt.steps)
			if got := r.admits(stepsOf(1, 500, ofManyWallets, backwards)); got != tt.want {
				t.Errorf("%s: the entry takes %d steps, want %d", name, got, tt.want)
			}
		})
	}
}

func TestRiskyStepsGetMoreRoomWhileTheyAreCheap(t *testing.T) {
	onReplica(t, func(t *testing.T, r *replica) {
		r.apply(stepsOf(1, 500, ofManyWallets), 0, 100)
		late := stepsOf(1, 500, ofManyWallets, backwards)
		var got []int
		for _, each := range []time.Duration{0, 0, 0, 0, 0, time.Millisecond, 0} {
			n := r.admits(late)
			r.apply(late[:n], each, 100)
			r.budget.End(0)
			got = append(got, n)
		}
		if want := "[12 24 48 96 128 128 12]"; fmt.Sprint(got) != want {
			t.Errorf("the entries take %v steps, want %s", got, want)
		}
	})
}

func TestACostlyInstanceGoesOnAndRecovers(t *testing.T) {
	onReplica(t, func(t *testing.T, r *replica) {
		wallet := machine.Key{Namespace: "shop", ID: "w"}
		r.apply(stepsOf(1, 1), time.Second, 100)
		if got := r.admits(stepsOf(2, 50)); got != 1 || !r.Costly(wallet) {
			t.Errorf("the entry takes %d steps; costly: %t", got, r.Costly(wallet))
		}
		r.apply(stepsOf(2, 50), time.Microsecond, 100)
		if got := r.admits(stepsOf(51, 550)); got != 500 || r.Costly(wallet) {
			t.Errorf("after cheap steps, the entry takes %d steps; costly: %t", got, r.Costly(wallet))
		}
	})
}

func TestOnlyLastingDistanceRaisesTheLimits(t *testing.T) {
	onReplica(t, func(t *testing.T, r *replica) {
		for i, want := range []int{12, 12, 12, 12, 15, 18, 21, 24, 24} {
			r.budget.End(2 * usualTransit)
			if got := r.admits(stepsOf(1, 500)); got != want {
				t.Errorf("after %d slow round trips, the entry takes %d steps", i+1, got)
			}
		}
		r.apply(stepsOf(1, 1, ofManyWallets), time.Second, 1)
		r.budget.End(time.Second)
		if got := r.admits(stepsOf(1, 500)); got != shortLife {
			t.Errorf("after slow applying, the entry takes %d steps", got)
		}
	})
}

func TestSlowEntriesAreTimedAndLogged(t *testing.T) {
	onReplica(t, func(t *testing.T, r *replica) {
		r.apply(stepsOf(1, 1000), 100*time.Microsecond, 100)
		if r.log.Len() > 0 || r.total != 100*time.Millisecond {
			t.Errorf("a full entry took %s, and the log has %q", r.total, r.log.String())
		}
		for range 150 {
			r.apply(stepsOf(1, 5), 20*time.Millisecond, 100)
		}
		const want = "took=100ms commands=5 slowest_command=20ms namespace=shop spec=wallet instance=w"
		if got := r.log.String(); strings.Count(got, want) != 2 {
			t.Errorf("after 15 seconds, the log has\n%s", got)
		}
	})
}

func TestProfilesAreBounded(t *testing.T) {
	var ps profiles
	for in := range Instance(10 * generation) {
		ps.set(in, profile{})
		_, kept := ps.get(in - min(in, generation))
		if n := len(ps.newer) + len(ps.older); !kept || n > 2*generation {
			t.Fatalf("after %d instances there are %d profiles; a recent one is kept: %t", in, n, kept)
		}
	}
}
