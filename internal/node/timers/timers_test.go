package timers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/verdict/reports"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// fakeShard is a shard without Raft: it applies each proposal after a millisecond, with the
// time of the synctest bubble.
type fakeShard struct {
	t       *testing.T
	machine *fsm.Shard

	mu sync.Mutex // guards the fields below
	// index is that of the last entry, and proposed counts the commands of the timers.
	index    uint64
	proposed int
	// down makes proposals fail; skew is how far the leader's clock is off.
	down bool
	skew time.Duration
	// clockIsOff is set while the leader knows that its clock is off.
	clockIsOff atomic.Bool
	// timers are notified of applied entries.
	timers []*Timers
}

func newFakeShard(t *testing.T) *fakeShard {
	s := &fakeShard{t: t, machine: fsm.NewShard()}
	def := &typesv1.Specification{
		Name: "cycle", InitialState: "a", Transitions: []*typesv1.Transition{{From: "a", Action: "go", To: "a"}},
		TransitionTimeout: durationpb.New(100 * time.Millisecond), PruneTimeout: durationpb.New(6 * time.Hour),
		PrunableStates: &typesv1.PrunableStates{Kind: typesv1.PrunableStates_KIND_ALL},
	}
	content := &statev1.SpecificationContent{Specification: def, Model: &statev1.ModelContent{Version: 1}}
	for _, tr := range []model.Transition{model.Init("a"), {From: "a", Action: "go", To: "a"}} {
		content.Model.Transitions = append(content.Model.Transitions, &statev1.VersionedTransition{
			Version: 1, Transition: &typesv1.Transition{From: tr.From, Action: tr.Action, To: tr.To},
		})
	}
	payload, _, err := machine.NewPayload(content)
	if err != nil {
		t.Fatal(err)
	}
	s.apply(&statev1.Command{Kind: &statev1.Command_InstallSpecification{InstallSpecification: &statev1.InstallSpecification{
		Spec: &statev1.SpecKey{Namespace: "default", Name: "cycle", Version: 1}, Payload: payload, Mode: typesv1.ModelMode_MODEL_MODE_SEALED, ModeRevision: 1,
	}}})
	return s
}

func (s *fakeShard) now() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Add(s.skew)
}

func (s *fakeShard) apply(cmds ...*statev1.Command) []machine.Result {
	data, err := proto.Marshal(&statev1.Entry{FeatureLevel: feature.Newest, TimeUnixNano: s.now().UnixNano(), Commands: cmds})
	if err != nil {
		s.t.Fatal(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index++
	results, err := s.machine.Apply(s.index, data)
	if err != nil {
		s.t.Fatal(err)
	}
	if at, ok := s.machine.Soonest(); ok {
		for _, t := range s.timers {
			t.Changed(at)
		}
	}
	return results
}

func (s *fakeShard) begin(id string) {
	key := &statev1.Key{Namespace: "default", Id: id}
	res := s.apply(&statev1.Command{Kind: &statev1.Command_InitInstance{InitInstance: &statev1.InitInstance{Key: key, Spec: "cycle", SpecVersion: 1}}})
	if res[0].Err != nil {
		s.t.Fatal(res[0].Err)
	}
}

func (s *fakeShard) step(id string) {
	key := &statev1.Key{Namespace: "default", Id: id}
	s.apply(&statev1.Command{Kind: &statev1.Command_Step{Step: &statev1.Step{Key: key, Action: "go", ToState: "a"}}})
}

func (s *fakeShard) propose(_ context.Context, cmds []*statev1.Command) (effect bool, err error) {
	time.Sleep(time.Millisecond) // in the time of the bubble: an entry takes a while
	s.mu.Lock()
	down := s.down
	s.proposed += len(cmds)
	s.mu.Unlock()
	if down {
		return false, errors.New("no leader")
	}
	for _, res := range s.apply(cmds...) {
		effect = effect || api.TookEffect(res.Value)
	}
	return effect, nil
}

// lead runs the timers of a leader until the returned function is called.
func (s *fakeShard) lead() (end func()) {
	now := func() time.Time { return api.EntryTime(s.machine, s.now()) }
	t := New(Config{Due: s.machine.Due, Now: now, Propose: s.propose, Failed: func(error) {}, Reliable: func() bool { return !s.clockIsOff.Load() }})
	t.DueWithoutPrunes = func(now time.Time, limit int) ([]fsm.Due, time.Time) {
		return s.machine.DueWithoutPrunes(now, limit, nil)
	}
	s.mu.Lock()
	s.timers = append(s.timers, t)
	s.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() { t.Run(ctx) })
	return func() {
		cancel()
		work.Wait()
	}
}

// events lists the reported timeouts and prunes, as id/seq and whether it is a prune.
func (s *fakeShard) events() []string {
	var list []string
	for _, r := range s.machine.Reports(0, reports.Filter{Kinds: []typesv1.ReportKind{
		typesv1.ReportKind_REPORT_KIND_TIMEOUT, typesv1.ReportKind_REPORT_KIND_PRUNED,
	}}, 1000).Reports {
		list = append(list, fmt.Sprintf("%s/%d %v", r.GetStep().GetKey().GetId(), r.GetStep().GetSeq(), r.GetKind() == typesv1.ReportKind_REPORT_KIND_PRUNED))
	}
	return list
}

func (s *fakeShard) want(events ...string) {
	s.t.Helper()
	synctest.Wait()
	if got := s.events(); !slices.Equal(got, events) {
		s.t.Fatalf("reported are %q, want %q", got, events)
	}
}

// TestTimersFireInTime: a timeout is reported soon after its deadline, not before it, and
// once for each step. Between deadlines the timers sleep, even while instances take steps.
func TestTimersFireInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeShard(t)
		defer s.lead()()
		synctest.Wait()
		s.begin("a")
		time.Sleep(100 * time.Millisecond)
		s.want()
		time.Sleep(2 * time.Millisecond)
		s.want("a/1 false")
		time.Sleep(time.Hour)
		s.want("a/1 false")
		s.step("a")
		for range 10 { // each step is in time
			time.Sleep(90 * time.Millisecond)
			s.step("a")
		}
		s.want("a/1 false")
		time.Sleep(102 * time.Millisecond)
		s.want("a/1 false", "a/12 false")
		time.Sleep(6*time.Hour - time.Second)
		s.want("a/1 false", "a/12 false")
		time.Sleep(2 * time.Second)
		s.want("a/1 false", "a/12 false", "a/12 true")
		if s.proposed != 3 {
			t.Fatalf("%d commands were proposed for 3 events", s.proposed)
		}
	})
}

// TestTimersOfALaterLeader: deadlines that passed while the shard had no leader are due at
// once, and a leader that does not know that it was replaced causes no second report.
func TestTimersOfALaterLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeShard(t)
		end := s.lead()
		s.begin("a")
		time.Sleep(50 * time.Millisecond)
		end()
		s.begin("b")
		time.Sleep(time.Minute)
		s.want()
		defer s.lead()()
		time.Sleep(2 * time.Millisecond)
		s.want("a/1 false", "b/1 false")
		s.begin("c")
		defer s.lead()() // a second leader proposes the same
		time.Sleep(time.Second)
		s.want("a/1 false", "b/1 false", "c/1 false")
	})
}

// TestTimersTryAgain: the timers repeat a proposal that failed, about once a second.
func TestTimersTryAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeShard(t)
		s.down = true
		defer s.lead()()
		s.begin("a")
		time.Sleep(10 * time.Second)
		s.want()
		s.mu.Lock()
		tries := s.proposed
		s.down = false
		s.mu.Unlock()
		if tries < 5 || tries > 12 {
			t.Fatalf("%d tries in 10 seconds", tries)
		}
		time.Sleep(2 * time.Second)
		s.want("a/1 false")
	})
}

// TestTimersFollowTheClock: the clock is set forward while the timers sleep, and then back.
// After that the timers propose hardly anything, and the time of the log does not go back.
func TestTimersFollowTheClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeShard(t)
		defer s.lead()()
		s.begin("a")
		time.Sleep(time.Minute)
		s.want("a/1 false")
		s.mu.Lock()
		s.skew = 7 * time.Hour
		s.mu.Unlock()
		time.Sleep(2 * time.Second)
		s.want("a/1 false", "a/1 true")
		s.begin("b")
		s.mu.Lock()
		s.skew = 0
		s.mu.Unlock()
		time.Sleep(time.Minute)
		s.want("a/1 false", "a/1 true")
		if s.proposed > 5 {
			t.Fatalf("%d commands were proposed while the clock was behind", s.proposed)
		}
		s.mu.Lock()
		s.skew = 7*time.Hour + time.Second
		s.mu.Unlock()
		time.Sleep(2 * time.Second)
		s.want("a/1 false", "a/1 true", "b/1 false")
	})
}

// TestTimersInBatches: more timeouts than one batch holds are due at the same time.
func TestTimersInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeShard(t)
		for i := range 3*timerBatch + 1 {
			s.begin(fmt.Sprintf("i%04d", i))
		}
		time.Sleep(time.Second)
		defer s.lead()()
		time.Sleep(10 * time.Millisecond)
		synctest.Wait()
		if got := len(s.events()); got != 3*timerBatch+1 || s.proposed != got {
			t.Fatalf("%d events of %d commands", got, s.proposed)
		}
	})
}

// A leader that knows that its clock is off proposes nothing. Once the clock is right again,
// the leader proposes what has become due.
func TestTimersOfAClockThatIsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeShard(t)
		s.clockIsOff.Store(true)
		end := s.lead()
		defer end()
		s.begin("i")
		time.Sleep(time.Minute)
		synctest.Wait()
		if s.proposed != 0 {
			t.Errorf("%d commands were proposed by a clock that is off", s.proposed)
		}
		s.clockIsOff.Store(false)
		time.Sleep(2 * timerCheck)
		synctest.Wait()
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.proposed != 1 {
			t.Errorf("%d commands were proposed after the clock was corrected, want one", s.proposed)
		}
	})
}

// TestTimersRest: right before a deadline the timers sleep for timerRest at least, since the
// time that stamps entries may stand still there.
func TestTimersRest(t *testing.T) {
	now := time.Now()
	tm := New(Config{
		Now: func() time.Time { return now }, Reliable: func() bool { return true },
		Due: func(time.Time, int) ([]fsm.Due, time.Time) { return nil, now },
	})
	if d := tm.ProposeDue(t.Context()); d != timerRest {
		t.Errorf("the timers check again after %v, want %v", d, timerRest)
	}
}

func TestPrunesComeInBatchesAndDelayNoTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const instances, pace = 900, 2 * time.Millisecond // more in a second than one proposal takes
		s := newFakeShard(t)
		defer s.lead()()
		pruned := time.Now().Add(6 * time.Hour)
		for i := range instances {
			s.begin(fmt.Sprint(i))
			time.Sleep(pace)
		}
		time.Sleep(time.Until(pruned))
		before := s.machine.Applied()
		time.Sleep(300 * time.Millisecond)
		s.begin("stuck")
		time.Sleep(102 * time.Millisecond)
		if !slices.Contains(s.events(), "stuck/1 false") {
			t.Error("a timeout waits for the prunes")
		}
		time.Sleep(time.Until(pruned.Add(instances*pace + pruneEvery)))
		for i := range instances {
			if _, exists := s.machine.Instance(machine.Key{Namespace: "default", ID: fmt.Sprint(i)}); exists {
				t.Fatalf("instance %d is not pruned", i)
			}
		}
		if entries := s.machine.Applied() - before; entries > 8 {
			t.Errorf("%d prunes took %d entries", instances, entries)
		}
	})
}
