package triage

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rowsteps"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// periods is how many periods a course has.
const periods = 24

// Periods returns the periods that cover the time of a request, or else its last day.
func Periods(req *spexv1.ListDeviationsRequest, now time.Time) *spexv1.Periods {
	end := now
	if req.GetUntil() != nil {
		end = req.GetUntil().AsTime()
	}
	if req.GetSince() == nil {
		return &spexv1.Periods{Start: timestamppb.New(end.Truncate(time.Hour).Add((1 - periods) * time.Hour)), Length: durationpb.New(time.Hour), Count: periods}
	}
	start := req.GetSince().AsTime().Truncate(time.Minute)
	minutes := max(end.Sub(start)/time.Minute+1, 1)
	each := (minutes + periods - 1) / periods
	return &spexv1.Periods{Start: timestamppb.New(start), Length: durationpb.New(each * time.Minute), Count: uint32((minutes + each - 1) / each)}
}

// Spread returns the counts of a course in periods, or nil without any.
func Spread(c ledger.Course, p *spexv1.Periods) []int64 {
	return c.Spread(p.GetStart().AsTime(), p.GetLength().AsDuration(), int(min(p.GetCount(), periods)))
}

// Findings is what the shards and the catalog have about a request, without what its caller may not see.
type Findings struct {
	// Watermarks has those of the specifications.
	Watermarks []*statev1.Watermark
	// Steps are the deviating steps of each version, Overflow counts those that had no room, and Parts has all other parts.
	// List changes Parts, and neither of the others.
	Steps, Parts []*spexv1.DeviationInfo
	Overflow     []*spexv1.DeviationOverflow
	Rules        []*spexv1.RuleInfo
	// Accounts, Checked and BlindSpots are those of all shards, not added up.
	Accounts   []*spexv1.Account
	Checked    []*spexv1.Checked
	BlindSpots []*spexv1.BlindSpot
	// Specs has the specifications that the request is about, and Others the names of the rest of its namespace.
	Specs  map[string]Spec
	Others []string
	// Uncounted is set if a shard has not told how many steps it has checked.
	Uncounted bool
	// KnowsDoubts is set if all shards have sent their DoubtParts. Otherwise no blind spot ends with its instances.
	KnowsDoubts bool
	// SettleTime is the setting of the cluster, or 0 for its default.
	SettleTime time.Duration
	// OldCatalog is set if Specs may lack the newest versions and decisions.
	OldCatalog bool
	// SpareSteps is set if the caller has no further use for Steps. Then List changes them too, and needs half the memory.
	SpareSteps bool
}

// List adds the list, and what stands beside it, to a response that has its failures. The request is valid.
func List(resp *spexv1.ListDeviationsResponse, req *spexv1.ListDeviationsRequest, f Findings, now time.Time) {
	resp.Periods, resp.Checked = req.GetPeriods(), f.checked()
	list := slices.DeleteFunc(f.deviations(resp.Checked, req, now), func(d *spexv1.DeviationInfo) bool { return !asked(req, d) || !inTime(req, d) })
	f.addBlindSpots(resp, req, append(f.blindSpots(resp, req, now), f.unsettledSpots(resp.Checked, req, list, now)...), now)
	resp.Accounts = sumAccounts(f.Accounts)
	resp.Summary = f.summary(resp, req, list)
	f.addRollouts(resp)
	for _, r := range f.Rules {
		r.RuleTitle = wording.Title(r.GetRule().GetDescription())
	}

	list, resp.Facets = f.filter(req, list)
	// A list that is cut still shows why a gate fails, unless it is sorted by one column.
	if limit := int(req.GetLimit()); len(list) > limit {
		slices.SortFunc(list, func(a, b *spexv1.DeviationInfo) int {
			return cmp.Or(byColumn(req.GetOrder(), a, b), first(a.Fails, b.Fails), order(req.GetOrder(), a, b))
		})
		list, resp.ListTruncated = list[:limit], true
	}
	slices.SortFunc(list, func(a, b *spexv1.DeviationInfo) int { return order(req.GetOrder(), a, b) })
	losses := f.unmarkedLosses()
	for _, d := range list {
		describe(d)
		d.NearbyLosses = nearbyLosses(d, losses)
		d.RuleTitle = f.Specs[d.Spec].RuleTitle(d.Rule, d.SpecVersion)
		f.adviseRollout(d)
		f.hideRowSteps(d)
		ForUsers(d)
		d.Occurrences = d.Occurrences[:min(len(d.Occurrences), int(req.GetOccurrences()))]
		resp.List = append(resp.List, d)
	}
}

// hideRowSteps takes the steps that only bring rows out of the examples of consequences.
func (f Findings) hideRowSteps(d *spexv1.DeviationInfo) {
	if d.Consequences == nil {
		return
	}
	stays := lookup.Stays(f.Specs[d.Spec].newest().Definition)
	examples := slices.DeleteFunc(slices.Clone(d.Consequences.Examples), func(t *typesv1.Transition) bool {
		return t.From == t.To && rowsteps.FitsAnywhere(stays, t.Action)
	})
	d.Consequences = &typesv1.Consequences{Count: d.Consequences.Count, Examples: examples}
}

// deviations adds up the parts, and gives each sum its state.
func (f Findings) deviations(checked []*spexv1.Checked, req *spexv1.ListDeviationsRequest, now time.Time) []*spexv1.DeviationInfo {
	type sum struct {
		*spexv1.DeviationInfo
		versions []uint64
	}
	sums := make(map[string]*sum, len(f.Steps))
	add := func(d *spexv1.DeviationInfo) {
		if old := sums[d.Id]; old != nil {
			old.versions = append(old.versions, d.SpecVersion)
			Add(old.DeviationInfo, d, math.MaxInt)
		} else {
			sums[d.Id] = &sum{d, []uint64{d.SpecVersion}}
		}
	}
	for _, d := range f.Steps {
		if !f.SpareSteps {
			d = proto.CloneOf(d)
		}
		d.Id, d.Kind = ID(StepKey(d)), Step
		add(d)
	}
	for _, o := range f.Overflow {
		d := Part(ledger.Key{Spec: o.Spec, Version: o.SpecVersion, Kind: ledger.Step})
		d.Count, d.LastTime, d.LastStoredTime = o.ForbiddenSteps+o.UnclearSteps, o.LastStoredTime, o.LastStoredTime
		add(d)
	}
	for _, d := range f.Parts {
		onlyProof := d.Kind == Step && d.Count+d.Withdrawn == 0 && !hasUnsettled(d)
		if old := sums[d.Id]; onlyProof && old != nil && old.Conformance == conformance.Forbidden {
			continue // its run proves what is known already
		}
		add(d)
	}
	waiting := map[string]bool{}
	omitted := map[string]leftOut{}
	maps.DeleteFunc(sums, func(_ string, s *sum) bool {
		if s.Count > 0 && s.Withdrawn >= s.Count { // a shard that has dropped the version has forgotten which consequences it withdrew
			s.Consequences = nil
		}
		withdraw(s.DeviationInfo)
		if hasUnsettled(s.DeviationInfo) && !awaits(req, checked, s.Spec) {
			omitted[s.Id] = leftOut{findings: int64(s.Unsettled), after: SettledUntil(checked, s.Spec).UnixNano()}
			leaveOutUnsettled(s.DeviationInfo)
			waiting[s.Id] = true
		}
		return s.Count == 0 && s.GetConsequences().GetCount() == 0
	})
	for _, d := range f.unrecordedParts(func(id string) bool { return waiting[id] || sums[id] != nil }) {
		add(d)
	}
	list := make([]*spexv1.DeviationInfo, 0, len(sums))
	for _, s := range sums {
		spec := f.Specs[s.Spec]
		spec.leftOut = omitted[s.Id]
		spec.Judge(s.DeviationInfo, s.versions, now)
		chooseFirst(s.DeviationInfo)
		list = append(list, s.DeviationInfo)
	}
	return list
}

// asked reports whether a request is about a deviation, whatever its time and its state.
func asked(req *spexv1.ListDeviationsRequest, d *spexv1.DeviationInfo) bool {
	return (len(req.GetIds()) == 0 || slices.Contains(req.GetIds(), d.Id)) && (len(req.GetKinds()) == 0 || slices.Contains(req.GetKinds(), d.Kind)) &&
		(req.GetRule() == "" || req.GetRule() == d.Rule) && (req.GetTransition() == nil || d.Kind == Step && proto.Equal(req.GetTransition(), d.Transition))
}

// Selects reports whether the ids and the kinds of a request admit the deviation with a key.
func Selects(req *spexv1.ListDeviationsRequest, k ledger.Key) bool {
	if len(req.GetKinds()) > 0 && !slices.Contains(req.GetKinds(), k.KindName()) {
		return false
	}
	return len(req.GetIds()) == 0 || slices.Contains(req.GetIds(), ID(k))
}

// inTime reports whether a deviation may have happened in the time of a request.
func inTime(req *spexv1.ListDeviationsRequest, d *spexv1.DeviationInfo) bool {
	since, until, first, last := nanos(req.GetSince()), nanos(req.GetUntil()), nanos(d.FirstTime), nanos(d.LastStoredTime)
	switch {
	case last == 0:
		return true
	case last < since:
		return false
	case until == 0 || last <= until:
		return true
	}
	// The first step by event time may not be the first that was stored, so the course counts too.
	return first >= since && first <= until || slices.ContainsFunc(d.Course, func(n int64) bool { return n > 0 })
}

// first sorts true before false.
func first(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// ranks orders kinds. Rules stand together.
var ranks = map[string]int{Step: 0, Unlisted: 1, RuleBroken: 2, RuleOverdue: 2, Timeout: 3, Lost: 4}

var stateRanks = map[string]int{Back: 0, Open: 1, Known: 2, Fixed: 3}

// byColumn compares by the one value that an order names. It returns 0 for the other orders.
func byColumn(o spexv1.DeviationOrder, a, b *spexv1.DeviationInfo) int {
	switch o {
	case spexv1.DeviationOrder_DEVIATION_ORDER_LAST_SEEN:
		return cmp.Compare(lastAt(b), lastAt(a))
	case spexv1.DeviationOrder_DEVIATION_ORDER_FIRST_SEEN:
		return cmp.Compare(FirstAt(b), FirstAt(a))
	case spexv1.DeviationOrder_DEVIATION_ORDER_COUNT:
		return cmp.Compare(b.Count, a.Count)
	}
	return 0
}

func order(o spexv1.DeviationOrder, a, b *spexv1.DeviationInfo) int {
	c := cmp.Or(byColumn(o, a, b), first(a.State == Back, b.State == Back))
	switch o {
	case spexv1.DeviationOrder_DEVIATION_ORDER_WORST:
		c = cmp.Or(stateRanks[a.State]-stateRanks[b.State], first(a.Fails, b.Fails), cmp.Compare(b.Count, a.Count))
	case spexv1.DeviationOrder_DEVIATION_ORDER_NEWEST:
		c = cmp.Or(c, first(a.Fails, b.Fails), cmp.Compare(FirstAt(b), FirstAt(a)))
	}
	if c = cmp.Or(c, ranks[a.Kind]-ranks[b.Kind], cmp.Compare(b.Count, a.Count)); c != 0 {
		return c
	}
	return cmp.Or(strings.Compare(a.Spec, b.Spec), strings.Compare(a.Rule, b.Rule), strings.Compare(a.InstanceState, b.InstanceState),
		model.Compare(transitionOf(a.Transition), transitionOf(b.Transition)), strings.Compare(a.Id, b.Id))
}
