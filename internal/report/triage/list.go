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

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rowsteps"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// histogramPeriods is the largest number of periods in the histogram over time of a deviation (DeviationInfo.Course).
const histogramPeriods = 24

// Periods divides the time range of a request into the periods of a histogram over time. If the range has no start, they are the 24 hours
// up to its end.
func Periods(req *spexv1.ListDeviationsRequest, now time.Time) *spexv1.Periods {
	end := now
	if req.GetUntil() != nil {
		end = req.GetUntil().AsTime()
	}
	if req.GetSince() == nil {
		return &spexv1.Periods{Start: timestamppb.New(end.Truncate(time.Hour).Add((1 - histogramPeriods) * time.Hour)), Length: durationpb.New(time.Hour), Count: histogramPeriods}
	}
	start := req.GetSince().AsTime().Truncate(time.Minute)
	minutes := max(end.Sub(start)/time.Minute+1, 1)
	each := (minutes + histogramPeriods - 1) / histogramPeriods
	return &spexv1.Periods{Start: timestamppb.New(start), Length: durationpb.New(each * time.Minute), Count: uint32((minutes + each - 1) / each)}
}

// Spread redistributes the histogram over time c into the periods p. It returns one count for each period, or nil if all are 0.
func Spread(c ledger.Course, p *spexv1.Periods) []int64 {
	return c.Spread(p.GetStart().AsTime(), p.GetLength().AsDuration(), int(min(p.GetCount(), histogramPeriods)))
}

// ListInput is everything from which List builds the response to one request: the parts and counts from all shards, and the specifications,
// decisions and watermarks from the catalog. It must not contain what the caller of the request may not see.
//
// The parts are not added up yet. If `unpaid --[ship]-> shipped` has happened twice in version 1 and once in version 2 of a specification,
// Steps has an entry for each version, and List makes one deviation of them, with the count 3.
type ListInput struct {
	// Watermarks has the watermarks of the sources of the specifications.
	Watermarks []*statev1.Watermark
	// Steps has the deviating transitions of each version, and Parts the parts of all other deviations. Overflow counts the deviating steps
	// beyond a shard's limit of distinct deviations. List changes Parts, but not Overflow, and Steps only with SpareSteps.
	Steps, Parts []*spexv1.DeviationInfo
	Overflow     []*spexv1.DeviationOverflow
	// Rules has each rule of each version, with the counts of its results.
	Rules []*spexv1.RuleInfo
	// Accounts counts records and requests by outcome, Checked counts steps and instances, and BlindSpots has the parts of blind spots.
	// Each has the entries of all shards, not added up.
	Accounts   []*spexv1.Account
	Checked    []*spexv1.Checked
	BlindSpots []*spexv1.BlindSpot
	// Specs has the specifications that the request is about, by name. Others has the names of the other specifications in the namespace.
	Specs  map[string]Spec
	Others []string
	// SettleTime is the cluster's setting settle_time, or 0 for its default.
	SettleTime time.Duration
	// OldCatalog is set if Specs may lack the newest versions and decisions.
	OldCatalog bool
	// SpareSteps is set if the caller has no further use for Steps. Then List changes them too, and needs half the memory.
	SpareSteps bool
}

// List fills resp with the deviations, the blind spots and the summary that answer req. resp.Failures must already name the shards that did
// not respond, and req must be valid.
func List(resp *spexv1.ListDeviationsResponse, req *spexv1.ListDeviationsRequest, f ListInput, now time.Time) {
	resp.Periods, resp.Checked = req.GetPeriods(), f.sumChecked()
	list := slices.DeleteFunc(f.deviations(resp.Checked, req, now), func(d *spexv1.DeviationInfo) bool { return !asked(req, d) || !inTime(req, d) })
	f.addBlindSpots(resp, req, append(f.blindSpots(resp, req, now), f.unsettledSpots(resp.Checked, req, list, now)...), now)
	f.addNotAwaited(resp, req, now)
	resp.Accounts = sumAccounts(f.Accounts)
	resp.Summary = f.summary(resp, req, list)
	f.addRollouts(resp, now)
	for _, r := range f.Rules {
		r.RuleTitle = wording.Title(r.GetRule().GetDescription())
	}

	list, resp.Facets = f.filter(req, list)
	// A list that is cut still shows why a gate fails, unless it is sorted by one column.
	if limit := int(req.GetLimit()); len(list) > limit {
		slices.SortFunc(list, func(a, b *spexv1.DeviationInfo) int {
			return cmp.Or(byColumn(req.GetOrder(), a, b), trueFirst(a.Fails, b.Fails), compareDeviations(req.GetOrder(), a, b))
		})
		list, resp.ListTruncated = list[:limit], true
	}
	slices.SortFunc(list, func(a, b *spexv1.DeviationInfo) int { return compareDeviations(req.GetOrder(), a, b) })
	for _, d := range list {
		describe(d)
		d.RuleTitle = f.Specs[d.Spec].RuleTitle(d.Rule, d.SpecVersion)
		f.adviseRollout(d)
		f.hideRowSteps(d)
		ForUsers(d)
		d.Occurrences = d.Occurrences[:min(len(d.Occurrences), int(req.GetOccurrences()))]
		resp.List = append(resp.List, d)
	}
}

// hideRowSteps removes from the examples of a deviation's consequences the steps that only carry the data of rows, which tell people
// nothing; see package rowsteps.
func (f ListInput) hideRowSteps(d *spexv1.DeviationInfo) {
	if d.Consequences == nil {
		return
	}
	stays := lookup.Stays(f.Specs[d.Spec].newest().Definition)
	examples := slices.DeleteFunc(slices.Clone(d.Consequences.Examples), func(t *typesv1.Transition) bool {
		return t.From == t.To && rowsteps.FitsAnywhere(stays, t.Action)
	})
	d.Consequences = &typesv1.Consequences{Count: d.Consequences.Count, Examples: examples}
}

// deviations adds up the parts by id, and returns the resulting deviations with their states, in no order. It leaves out a deviation whose
// findings were all withdrawn.
func (f ListInput) deviations(checked []*spexv1.Checked, req *spexv1.ListDeviationsRequest, now time.Time) []*spexv1.DeviationInfo {
	// sum is a deviation while its parts are added up, with the versions of these parts.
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
			continue // the part only proves that the step is forbidden, which is known already
		}
		add(d)
	}
	waiting := map[string]bool{}
	omitted := map[string]omittedFindings{}
	maps.DeleteFunc(sums, func(_ string, s *sum) bool {
		if s.Count > 0 && s.Withdrawn >= s.Count { // a shard that has dropped the version has forgotten which consequences it withdrew
			s.Consequences = nil
		}
		withdraw(s.DeviationInfo)
		if hasUnsettled(s.DeviationInfo) && !awaits(req, checked, s.Spec) {
			omitted[s.Id] = omittedFindings{findings: int64(s.Unsettled), after: SettledUntil(checked, s.Spec).UnixNano()}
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
		spec.omitted = omitted[s.Id]
		spec.Judge(s.DeviationInfo, s.versions, now)
		chooseFirst(s.DeviationInfo)
		list = append(list, s.DeviationInfo)
	}
	return list
}

// asked reports whether a deviation matches the ids, kinds, rule and transition that a request selects. It ignores time and state.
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

// inTime reports whether a deviation may have happened in the time range of a request.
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
	// The first step by event time may not be the first that was stored, so the histogram over time counts too.
	return first >= since && first <= until || slices.ContainsFunc(d.Course, func(n int64) bool { return n > 0 })
}

// trueFirst is a comparison function that sorts true before false.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// kindOrder gives the position of each kind of deviation in a sorted list. Broken and overdue rules share one position.
var kindOrder = map[string]int{Step: 0, Unlisted: 1, RuleBroken: 2, RuleOverdue: 2, Timeout: 3, Lost: 4}

var stateOrder = map[string]int{Back: 0, Open: 1, Known: 2, Fixed: 3}

// byColumn compares two deviations if o sorts by a single column: last seen, first seen or count, each descending. It returns 0 for the
// other orders.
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

func compareDeviations(o spexv1.DeviationOrder, a, b *spexv1.DeviationInfo) int {
	c := cmp.Or(byColumn(o, a, b), trueFirst(a.State == Back, b.State == Back))
	switch o {
	case spexv1.DeviationOrder_DEVIATION_ORDER_WORST:
		c = cmp.Or(stateOrder[a.State]-stateOrder[b.State], trueFirst(a.Fails, b.Fails), cmp.Compare(b.Count, a.Count))
	case spexv1.DeviationOrder_DEVIATION_ORDER_NEWEST:
		c = cmp.Or(c, trueFirst(a.Fails, b.Fails), cmp.Compare(FirstAt(b), FirstAt(a)))
	}
	if c = cmp.Or(c, kindOrder[a.Kind]-kindOrder[b.Kind], cmp.Compare(b.Count, a.Count)); c != 0 {
		return c
	}
	return cmp.Or(strings.Compare(a.Spec, b.Spec), strings.Compare(a.Rule, b.Rule), strings.Compare(a.InstanceState, b.InstanceState),
		model.Compare(transitionOf(a.Transition), transitionOf(b.Transition)), strings.Compare(a.Id, b.Id))
}
