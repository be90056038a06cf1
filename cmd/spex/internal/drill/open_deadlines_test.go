package drill

import (
	"cmp"
	"iter"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/triage"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var (
	order       = specName{"shop", "order"}
	orderLimits = timeLimitsOf(&typesv1.Specification{
		TransitionTimeout: durationpb.New(30 * time.Second),
		Timeouts:          []*typesv1.StateTimeout{{State: "cart", Timeout: durationpb.New(10 * time.Second)}},
		Rules: []*typesv1.Rule{
			{Name: "ships", Expect: []string{"ship"}, Within: "20s"},
			{Name: "arrives", Expect: []string{"arrive"}, Within: "2d"},
			{Name: "paid", Expect: []string{"pay"}, Within: "2d"},
			{Name: "computed", Expect: []string{"ship"}, Within: "data.limit"},
		},
	})
)

// second returns a time of the cluster, in seconds since a drill began.
func second(n int) *timestamppb.Timestamp {
	return timestamppb.New(time.Unix(1_700_000_000+int64(n), 0))
}

// newSearch returns a search after a fault from second 95 to second 100. The drill waits from second 105 to second 165.
func newSearch(limits timeLimits) *deadlineSearch {
	d := watchWithFaults()
	d.limits.known[specVersion{specName: order}] = limits
	fault := drill.Fault{Begin: 95 * time.Second, End: 100 * time.Second}
	return &deadlineSearch{
		faults: []drill.Fault{fault}, undone: fault.End, began: 105 * time.Second, giveUp: 165 * time.Second, at: d.at, limits: d.limits,
		excused: func(_ specName, limit triage.TimeLimit) bool { return limit.Rule == "arrives" },
	}
}

// listOf returns a list of n instances.
func listOf(n int, instance func(i int) *spexv1.Instance) instanceLister {
	return func(limit int) iter.Seq2[*spexv1.Instance, error] {
		return func(yield func(*spexv1.Instance, error) bool) {
			for i := range min(n, limit) {
				if !yield(instance(i), nil) {
					return
				}
			}
		}
	}
}

func TestWhichDeadlinesADrillAwaits(t *testing.T) {
	const twoDays = 2 * 24 * 3600
	expects := func(rule string, seq uint64, due int) *spexv1.Instance {
		return &spexv1.Instance{Expected: []*spexv1.Expectation{{Rule: rule, Seq: seq, Deadline: second(due)}}}
	}
	overdue := []*spexv1.Expectation{{Deadline: second(101), Overdue: true}}
	excused := []*typesv1.PossibleDeviation{{Kind: client.ReportTimeout, Seqs: []uint64{3}}}
	// Each instance began at second 50 unless it says otherwise, and had its third and latest step at second 104.
	for name, c := range map[string]struct {
		instance                 *spexv1.Instance
		awaited, inFault, others int
	}{
		"opened before the fault":         {expects("ships", 1, 110), 1, 1, 0},
		"opened as the fault ended":       {expects("ships", 3, 120), 1, 1, 0},
		"opened after the fault":          {expects("ships", 3, 124), 1, 0, 1},
		"opened after the wait began":     {expects("ships", 3, 126), 0, 0, 1},
		"of a later instance":             {&spexv1.Instance{CreatedAt: second(101), State: "cart", Deadline: second(111)}, 0, 0, 1},
		"two days, and may be met":        {expects("paid", 1, 50+twoDays), 1, 1, 0},
		"two days, marked known":          {expects("arrives", 1, 50+twoDays), 0, 1, 0},
		"the last minute of two days":     {expects("arrives", 1, 165), 1, 1, 0},
		"computed, by an earlier step":    {expects("computed", 2, 130), 1, 1, 0},
		"computed, by the latest step":    {expects("computed", 3, 130), 1, 0, 1},
		"due but not reported":            {expects("ships", 1, 101), 1, 1, 0},
		"due long ago, by a log's clock":  {expects("ships", 1, -twoDays), 0, 0, 1},
		"the timeout of a state":          {&spexv1.Instance{State: "cart", Deadline: second(109)}, 1, 1, 0},
		"that timeout, after the fault":   {&spexv1.Instance{State: "cart", Deadline: second(114)}, 1, 0, 1},
		"the transition timeout":          {&spexv1.Instance{State: "paid", Deadline: second(114)}, 1, 1, 0},
		"a timeout that is reported":      {&spexv1.Instance{Deadline: second(101), TimedOut: true}, 0, 0, 0},
		"a timeout that is only possible": {&spexv1.Instance{Deadline: second(101), PossibleDeviations: excused}, 0, 0, 0},
		"a reported deadline":             {&spexv1.Instance{Expected: overdue}, 0, 0, 0},
	} {
		c.instance.CreatedAt, c.instance.UpdatedAt, c.instance.Seq = cmp.Or(c.instance.CreatedAt, second(50)), second(104), 3
		open, err := newSearch(orderLimits).one(t.Context(), order, listOf(1, func(int) *spexv1.Instance { return c.instance }))
		got, want := [3]int{open.awaited.count, open.due.count + len(open.later), open.others.count}, [3]int{c.awaited, c.inFault, c.others}
		if err != nil || got != want {
			t.Errorf("%s: awaited, in the fault and others are %v, want %v; %v", name, got, want, err)
		}
	}
}

// Under traffic, the newest instances always have open deadlines.
func TestOnlyOldDeadlinesExpire(t *testing.T) {
	s := newSearch(orderLimits)
	s.expire = true
	open, err := s.one(t.Context(), order, listOf(3, func(i int) *spexv1.Instance {
		return &spexv1.Instance{CreatedAt: second(101 - i), Deadline: second(134)}
	}))
	if err != nil || open.expired.count != 1 || open.others.count != 2 {
		t.Errorf("%+v, %v; want one of three to expire", open, err)
	}
}

// A lost job has had no step since the fault, so under traffic it stands far down the list.
func TestTheSearchGoesBackToTheFault(t *testing.T) {
	for name, c := range map[string]struct {
		longest   time.Duration
		perSecond int
		searched  int
		cutShort  bool
	}{
		"little traffic":       {20 * time.Second, 10, minSearched, false},
		"much traffic":         {20 * time.Second, 1000, 4 * minSearched, false},
		"no deadlines":         {0, 100_000, minSearched, false},
		"deadlines of days":    {48 * time.Hour, 10, minSearched, true},
		"these, under traffic": {48 * time.Hour, 100, 4 * minSearched, true},
	} {
		list := listOf(1_000_000, func(i int) *spexv1.Instance { return &spexv1.Instance{UpdatedAt: second(105 - i/c.perSecond)} })
		limits := timeLimitsOf(&typesv1.Specification{TransitionTimeout: durationpb.New(c.longest)})
		open, err := newSearch(limits).one(t.Context(), order, list)
		if err != nil || open.searched != c.searched || len(open.unsearched) > 0 != c.cutShort {
			t.Errorf("%s: %+v, %v", name, open, err)
		}
	}
}

// A short drill under much traffic would otherwise stop at its own beginning, and fail a correct service for what it has not searched.
func TestTheSearchCoversTheDeadlinesThatADrillCanWaitFor(t *testing.T) {
	s := newSearch(timeLimits{{}: 20 * time.Second})
	s.undone, s.began, s.giveUp = 3*time.Second, 5*time.Second, 65*time.Second
	open, err := s.one(t.Context(), order, listOf(1_000_000, func(i int) *spexv1.Instance { return &spexv1.Instance{UpdatedAt: second(5 - i/1000)} }))
	if err != nil || len(open.unsearched) > 0 {
		t.Errorf("%+v, %v", open, err)
	}
}
