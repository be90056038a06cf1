package api

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/deviationsum"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reports"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// SomeDeviations returns the deviations of a shard that a request asks for, in its order. It does not apply the limit: a deviation
// that is rare here may be frequent on other shards. But it returns no more than most; cut is set if there are more. It also leaves out the
// deviations that a request for only the list cannot show. It passes both to leftOut, which must call no machine.
func SomeDeviations(state *fsm.Shard, req *spexv1.ListDeviationsRequest, most int, leftOut func(fsm.DeviationCount)) (list []*spexv1.DeviationInfo, cut bool) {
	views, cut := state.SelectDeviations(fsm.DeviationSelection{
		Namespace: req.GetNamespace(), Spec: req.GetSpec(), Most: most,
		Wants: func(key machine.SpecKey, t model.Transition) bool {
			shown := !req.GetOnlyList() || triage.Selects(req, ledger.Key{Spec: key.Name, Kind: ledger.Step, Transition: t})
			return shown && asked(req, key.Version, t)
		},
		LeftOut: func(d fsm.DeviationCount) {
			if asked(req, d.Spec.Version, d.Transition) {
				leftOut(d)
			}
		},
	})
	for _, d := range views {
		list = append(list, Deviation(d))
		list[len(list)-1].Course = triage.Spread(*d.Course, req.GetPeriods())
		list[len(list)-1].LastHappenedTime = timeOf(d.LastHappened)
	}
	if req.GetOccurrences() > 0 {
		addOccurrences(state, req, slices.DeleteFunc(slices.Clone(list), func(d *spexv1.DeviationInfo) bool {
			return len(req.GetIds()) > 0 && !slices.Contains(req.GetIds(), triage.ID(triage.StepKey(d)))
		}))
	}
	sortDeviations(list, req.GetOrder(), urgentFirst)
	return list, cut
}

func asked(req *spexv1.ListDeviationsRequest, version uint64, t model.Transition) bool {
	return req.GetRule() == "" && (req.GetSpecVersion() == 0 || req.GetSpecVersion() == version) && (req.GetTransition() == nil || transitionOf(req.GetTransition()) == t)
}

func transitionOf(t *typesv1.Transition) model.Transition {
	return model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}

// deviationKey names a deviation of a namespace.
type deviationKey struct {
	spec       string
	version    uint64
	transition model.Transition
}

func keyOf(d *spexv1.DeviationInfo) deviationKey {
	return deviationKey{d.GetSpec(), d.GetSpecVersion(), transitionOf(d.GetTransition())}
}

func keyOfReport(r *statev1.ReportRecord) deviationKey {
	return deviationKey{r.GetSpec().GetName(), r.GetSpec().GetVersion(), transitionOf(r.GetTransition())}
}

// occurrencePage is how many reports addOccurrences reads at a time.
const occurrencePage = 1024

// addOccurrences adds to deviations what the reports of the shard say about them.
func addOccurrences(state *fsm.Shard, req *spexv1.ListDeviationsRequest, list []*spexv1.DeviationInfo) {
	if len(list) == 0 {
		return
	}
	filter := reports.Filter{
		Namespace: req.GetNamespace(), Kinds: []typesv1.ReportKind{ledger.Step, typesv1.ReportKind_REPORT_KIND_WITHDRAWN}, Backward: true,
	}
	if req.GetSpec() != "" {
		filter.Specs = []string{req.GetSpec()}
	}
	if req.GetTransition() != nil {
		step := transitionOf(req.GetTransition())
		filter.Step = &step
	}
	known := map[deviationKey]*spexv1.DeviationInfo{}
	counts := map[deviationKey]*statev1.Tally{}
	for _, d := range list {
		known[keyOf(d)], counts[keyOf(d)] = d, &statev1.Tally{}
	}
	// withdrawals has those whose finding has not been read yet.
	withdrawals := map[machine.StepRef]*statev1.ReportRecord{}
	for before, more := uint64(0), true; more; {
		page := state.Reports(before, filter, occurrencePage)
		for _, r := range page.Reports {
			key, step := keyOfReport(r), machine.StepRefOf(r.GetStep())
			d := known[key]
			switch {
			case d == nil, r.GetOrigin().GetDeviates(), r.GetKind() != ledger.Step && r.GetFinding().GetKind() != ledger.Step:
				continue
			case r.GetFinding().GetWithdrawn():
				withdrawals[step] = r
				continue
			case withdrawals[step] != nil:
				delete(withdrawals, step)
				continue
			}
			if len(d.Occurrences) == 0 {
				_, j := state.Outcome(r)
				d.AllowedActions = j.GetAllowedActions()
			}
			if len(d.Occurrences) < int(req.GetOccurrences()) {
				d.Occurrences = append(d.Occurrences, &spexv1.Occurrence{Instance: r.GetStep().GetKey().GetId(), Seq: r.GetStep().GetSeq(), Time: timestampOf(r.GetTime()), EventTime: timestampOf(r.GetEventTime())})
			}
			countStep(counts[key], r.GetTime())
		}
		before, more = page.Through, page.More
	}
	// A shard that a split has made passes on the withdrawals whose findings its parent has. MergeDeviations applies them.
	for _, r := range withdrawals {
		if d := known[keyOfReport(r)]; state.Origin() != nil && len(d.Occurrences) < int(req.GetOccurrences())+maxWithdrawals {
			d.Occurrences = append(d.Occurrences, &spexv1.Occurrence{Instance: r.GetStep().GetKey().GetId(), Seq: r.GetStep().GetSeq(), Time: timestampOf(r.GetTime()), Withdrawn: true})
		}
	}
	for key, d := range known {
		d.Activity = activity(counts[key])
		slices.Reverse(d.Activity.Minutes)
		slices.Reverse(d.Activity.Hours)
	}
}

const minuteNanos, hourNanos = 60 * 1e9, 3600 * 1e9

// countStep adds an occurrence that is not later than those before it to a tally.
func countStep(t *statev1.Tally, at int64) {
	if t.Count++; t.Count == 1 {
		t.LastTime = at
	}
	t.FirstTime = at
	if at > t.GetLastTime()-24*hourNanos {
		t.Minutes = countPeriod(t.Minutes, uint32(at/minuteNanos))
	}
	if at > t.GetLastTime()-30*24*hourNanos {
		t.Hours = countPeriod(t.Hours, uint32(at/hourNanos))
	}
}

// countPeriod adds 1 to a series that runs backwards: pairs of a period and a count.
func countPeriod(series []uint32, period uint32) []uint32 {
	if n := len(series); n > 0 && series[n-2] == period {
		series[n-1]++
		return series
	}
	return append(series, period, 1)
}

// MergeDeviations adds up what several shards have of the deviations that a request asks for.
func MergeDeviations(answers []*spexv1.ListDeviationsResponse, req *spexv1.ListDeviationsRequest) []*spexv1.DeviationInfo {
	var list []*spexv1.DeviationInfo
	merged := map[deviationKey]*spexv1.DeviationInfo{}
	for _, answer := range answers {
		for _, d := range answer.GetDeviations() {
			key := keyOf(d)
			if old := merged[key]; old != nil {
				triage.Add(old, d, int(req.GetOccurrences())+2*maxWithdrawals)
			} else {
				merged[key] = d
				list = append(list, d)
			}
		}
	}
	return slices.DeleteFunc(list, func(d *spexv1.DeviationInfo) bool {
		d.Occurrences = triage.Standing(d.Occurrences)
		d.Occurrences = d.Occurrences[:min(len(d.Occurrences), int(req.GetOccurrences()))]
		d.Count, d.Withdrawn = deviationsum.Net(d.Count, d.Withdrawn)
		d.Consequences, d.WithdrawnConsequences = deviationsum.Less(d.Consequences, d.WithdrawnConsequences)
		return d.Count == 0 && d.Consequences == nil
	})
}

// SelectDeviations returns the deviations of an answer: in the order of the request, without those that it leaves
// out, and not more than its limit. It does not change list.
func SelectDeviations(list []*spexv1.DeviationInfo, req *spexv1.ListDeviationsRequest) []*spexv1.DeviationInfo {
	list = slices.Clone(list)
	if req.GetUnreviewed() {
		list = slices.DeleteFunc(list, func(d *spexv1.DeviationInfo) bool { return d.GetRejection() != nil })
	}
	if limit := int(req.GetLimit()); len(list) > limit {
		sortDeviations(list, req.GetOrder(), urgentFirst)
		list = list[:limit]
	}
	sortDeviations(list, req.GetOrder(), func(_, _ *spexv1.DeviationInfo) int { return 0 })
	return list
}

// urgentFirst decides which of equally frequent deviations stay in a list that is cut: the worst, then the latest.
func urgentFirst(a, b *spexv1.DeviationInfo) int {
	return cmp.Or(triage.Graver(b, a), cmp.Compare(UnixNanos(b.GetLastStoredTime()), UnixNanos(a.GetLastStoredTime())))
}

func later(a, b *timestamppb.Timestamp) *timestamppb.Timestamp {
	return timestampOf(max(UnixNanos(a), UnixNanos(b)))
}

// Overflow returns the counts of a shard's deviating steps that a request asks for, and that no deviation has.
func Overflow(machine *fsm.Shard, req *spexv1.ListDeviationsRequest) (list []*spexv1.DeviationOverflow) {
	for _, o := range machine.Overflow(req.GetNamespace(), req.GetSpec()) {
		if c := o.Counts; req.GetSpecVersion() == 0 || req.GetSpecVersion() == o.Spec.Version {
			list = append(list, &spexv1.DeviationOverflow{
				Spec: o.Spec.Name, SpecVersion: o.Spec.Version, LastStoredTime: timestampOf(c.GetLastStoredTime()),
				Steps: c.GetSteps(), ForbiddenSteps: c.GetForbiddenSteps(), UnclearSteps: c.GetUnclearSteps(),
			})
		}
	}
	return list
}

// MergeOverflow adds up the overflow of several shards, in the order of the versions.
func MergeOverflow(answers []*spexv1.ListDeviationsResponse) (list []*spexv1.DeviationOverflow) {
	for _, answer := range answers {
		for _, o := range answer.GetOverflow() {
			at, found := slices.BinarySearchFunc(list, o, func(a, b *spexv1.DeviationOverflow) int {
				return cmp.Or(cmp.Compare(a.GetSpec(), b.GetSpec()), cmp.Compare(a.GetSpecVersion(), b.GetSpecVersion()))
			})
			if !found {
				list = slices.Insert(list, at, o)
				continue
			}
			sum := list[at]
			sum.Steps, sum.ForbiddenSteps, sum.UnclearSteps = sum.Steps+o.Steps, sum.ForbiddenSteps+o.ForbiddenSteps, sum.UnclearSteps+o.UnclearSteps
			sum.LastStoredTime = later(sum.LastStoredTime, o.LastStoredTime)
		}
	}
	return list
}

// SetOverflow adds the overflow to a response that is otherwise complete. It also marks the response as truncated,
// for callers that do not know the field.
func SetOverflow(resp *spexv1.ListDeviationsResponse, overflow []*spexv1.DeviationOverflow) {
	if len(overflow) > 0 {
		resp.Overflow, resp.OnlyOverflow, resp.Truncated = overflow, !resp.Truncated, true
	}
}

// sortDeviations sorts by an order, then by tie, then by name.
func sortDeviations(list []*spexv1.DeviationInfo, order spexv1.DeviationOrder, tie func(a, b *spexv1.DeviationInfo) int) {
	first := func(a, b *spexv1.DeviationInfo) int { return -cmp.Compare(a.GetCount(), b.GetCount()) }
	if order == spexv1.DeviationOrder_DEVIATION_ORDER_NEWEST {
		first = func(a, b *spexv1.DeviationInfo) int {
			return cmp.Or(triage.Graver(b, a), cmp.Compare(triage.FirstAt(b), triage.FirstAt(a)))
		}
	}
	slices.SortFunc(list, func(a, b *spexv1.DeviationInfo) int {
		if c := cmp.Or(first(a, b), tie(a, b)); c != 0 {
			return c
		}
		return cmp.Or(cmp.Compare(a.GetSpec(), b.GetSpec()), cmp.Compare(a.GetSpecVersion(), b.GetSpecVersion()),
			model.Compare(transitionOf(a.GetTransition()), transitionOf(b.GetTransition())))
	})
}
