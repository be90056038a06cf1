package deviations

import (
	"cmp"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reports"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// reportPage is how many reports are read at a time.
const reportPage = 1024

// revisableKinds are the kinds of reports that a late step can withdraw, and that of withdrawals.
var revisableKinds = []typesv1.ReportKind{
	ledger.Step, ledger.Broken, ledger.Overdue, ledger.Timeout, ledger.Unchecked, typesv1.ReportKind_REPORT_KIND_WITHDRAWN,
}

// partKey names a deviation in a version, and ruleName a rule of a specification.
type (
	partKey struct {
		id      string
		version uint64
	}
	// uncheckedKey identifies the unchecked findings of a rule that have one value of typesv1.Finding.ListedAs.
	uncheckedKey struct{ spec, rule, listedAs string }
)

// young finds the findings of a shard that have not settled, in its reports.
type young struct {
	shard *fsm.Shard
	req   *spexv1.ListDeviationsRequest
	// before and after are the ids of the last report before and after the counts were read.
	before, after uint64
	// until has the time up to which the findings of each specification have settled, in Unix nanoseconds. oldest is the earliest.
	until  map[string]int64
	oldest int64
	parts  map[partKey]*spexv1.DeviationInfo
	// revised has the specifications with young reports that are revisable or withdrawals.
	revised   map[string]bool
	unchecked map[uncheckedKey]uint64
	// backupTime is that of the backup that the shard was restored from, or 0. restored has the parts for the young findings up to then.
	backupTime int64
	restored   map[ledger.Key]*spexv1.DeviationInfo
}

// settle adds to a response until when findings have settled, and how many have not. entries holds the shard's counted findings, and
// before is the id of the last report before the response was begun.
func (r reader) settle(catalog *catalog.Catalog, resp *spexv1.ListDeviationsResponse, entries []*ledger.Entry, now time.Time, before uint64) {
	y := young{
		shard: r.shard, req: r.req, before: before, after: r.shard.LastReport(), until: map[string]int64{}, oldest: now.UnixNano(),
		parts: map[partKey]*spexv1.DeviationInfo{}, revised: map[string]bool{}, unchecked: map[uncheckedKey]uint64{},
		backupTime: r.shard.Restored().GetTimeUnixNano(), restored: map[ledger.Key]*spexv1.DeviationInfo{},
	}
	horizon := catalog.Horizon()
	age := catalog.Settings().WithDefaults().SettleTime
	for _, name := range r.settledSpecs(catalog) {
		key := machine.SpecKey{Namespace: r.req.GetNamespace(), Name: name}
		until := settle.Until(now, age, horizon.Of(key), r.shard.MissingSince(key, now, min(age, settle.Quiet)))
		until = time.Unix(0, min(until.UnixNano(), r.outboxes.Until(name)))
		r.of(name).SettledUntil = timestamppb.New(until)
		y.until[name], y.oldest = until.UnixNano(), min(y.oldest, until.UnixNano())
	}
	if r.req.GetSettling().GetOnlyTime() {
		return
	}
	for _, d := range resp.GetList() {
		y.parts[partKey{d.GetId(), d.GetSpecVersion()}] = d
	}
	for _, d := range resp.GetDeviations() {
		y.parts[partKey{triage.ID(triage.StepKey(d)), d.GetSpecVersion()}] = d
	}
	lost := r.shard.LostReports()
	y.read(lost)
	if next := r.shard.Reports(lost, reports.Filter{}, 1).Reports; lost > 0 && len(next) > 0 {
		y.estimate(next[0].GetTime())
	}
	for _, d := range y.parts {
		y.keepSettled(d)
	}
	for key, d := range y.restored {
		if r.req.GetSpecVersion() == 0 || r.req.GetSpecVersion() == key.Version {
			resp.List = append(resp.List, d)
		}
	}
	for name, n := range y.unchecked {
		resp.BlindSpots = append(resp.BlindSpots, triage.UnsettledPart(name.spec, name.rule, name.listedAs, n, 0))
	}
	for _, e := range entries {
		if n := y.repeatsIn(e); n > 0 {
			resp.BlindSpots = append(resp.BlindSpots, triage.UnsettledPart(e.Spec, e.Rule, "", 0, n))
		}
	}
}

// repeatsIn counts the young findings among the examples of an entry, if it counts the unchecked findings that have no report.
func (y *young) repeatsIn(e *ledger.Entry) (n uint64) {
	until, known := y.until[e.Spec]
	if !known || !e.CountsRepeats() {
		return 0
	}
	for _, r := range e.Recent {
		if r.GetRevisable() && r.GetTime() > until {
			n++
		}
	}
	return n
}

// settledSpecs returns the specifications for which a response says until when their findings have settled.
func (r reader) settledSpecs(catalog *catalog.Catalog) (names []string) {
	if r.req.GetSettling().GetOnlyTime() && r.req.GetSpec() != "" { // also a deleted one, whose instances go on
		return []string{r.req.GetSpec()}
	}
	for _, v := range catalog.Specs(r.req.GetNamespace()) {
		if r.req.GetSpec() == "" || r.req.GetSpec() == v.Key.Name {
			names = append(names, v.Key.Name)
		}
	}
	return names
}

// read counts the young findings, the newest first, down to the reports that are lost. It goes on until it has the newest settled
// finding of each deviation that has young ones.
func (y *young) read(lost uint64) {
	filter := reports.Filter{Namespace: y.req.GetNamespace(), Kinds: revisableKinds, Backward: true}
	if y.req.GetSpec() != "" {
		filter.Specs = []string{y.req.GetSpec()}
	}
	withdrawn, sought := map[settle.Finding]bool{}, map[*spexv1.DeviationInfo]bool{}
	found := map[*spexv1.DeviationInfo]int64{}
	defer func() {
		for d, at := range found {
			if d.Unsettled+d.UnsettledConsequences > 0 {
				d.LastSettledTime = triage.Timestamp(at)
			}
		}
	}()
	for next, more := y.after+1, true; more; {
		page := y.shard.Reports(next, filter, reportPage)
		for _, r := range page.Reports {
			if r.GetId() <= lost || r.GetTime() <= y.oldest && len(sought) == 0 {
				return
			}
			spec := r.GetSpec().GetName()
			until, known := y.until[spec]
			isYoung := known && r.GetTime() > until
			if r.GetFinding().GetWithdrawn() {
				// The counts may still have a finding that was withdrawn while they were read.
				withdrawn[settle.FindingOfRecord(r)] = r.GetId() <= y.before
				y.revised[spec] = y.revised[spec] || isYoung
				continue
			}
			key, _ := ledger.KeyOf(r)
			d := y.partOf(key)
			switch unsettled := isYoung && r.GetRevisable(); {
			case withdrawn[settle.FindingOfRecord(r)]:
			case key.Kind == ledger.Unchecked && unsettled:
				y.unchecked[uncheckedKey{spec, key.Rule, r.GetFinding().GetListedAs()}]++
			case unsettled && r.GetTime() <= y.backupTime:
				countUnsettled(y.restoredPart(key), r)
			case unsettled && d == nil: // the estimate must not depend on which deviations the request selects
				y.revised[spec] = true
			case key.Kind == ledger.Unchecked, d == nil:
			case !unsettled:
				found[d] = max(found[d], r.GetTime())
				delete(sought, d)
			default:
				y.revised[spec] = true
				countUnsettled(d, r)
				if found[d] == 0 {
					sought[d] = true
				}
			}
		}
		next, more = page.Through, page.More
	}
}

// partOf returns the part that counts a finding, or nil. The findings of a retired version are counted under version 0.
func (y *young) partOf(key ledger.Key) *spexv1.DeviationInfo {
	id := triage.ID(key)
	return cmp.Or(y.parts[partKey{id, key.Version}], y.parts[partKey{id, 0}])
}

func countUnsettled(d *spexv1.DeviationInfo, r *statev1.ReportRecord) {
	if r.GetKind() == ledger.Step && r.GetOrigin().GetDeviates() {
		d.UnsettledConsequences++
	} else {
		d.Unsettled++
	}
}

// restoredPart returns the part that counts the young findings of a deviation which a restore has brought. It has no other count:
// the restore has given the counts of each deviation to one shard, which may be another one.
func (y *young) restoredPart(key ledger.Key) *spexv1.DeviationInfo {
	if y.restored[key] == nil {
		y.restored[key] = triage.Part(key)
	}
	return y.restored[key]
}

// estimate makes up for the young reports that a storm has pushed out. They were stored before a time. The course of a deviation is
// never lost, and has no withdrawn findings, but tells only the minute. So a finding may seem young for a minute longer.
func (y *young) estimate(lostBefore int64) {
	if lostBefore <= y.oldest {
		return
	}
	byCourse := func(key ledger.Key, course ledger.Course) {
		d, until := y.parts[partKey{triage.ID(key), key.Version}], y.until[key.Spec]
		if d == nil || !y.revised[key.Spec] || lostBefore <= until || api.UnixNanos(d.GetLastStoredTime()) <= until {
			return
		}
		d.Unsettled = max(d.Unsettled, sumOf(course.Spread(time.Unix(0, until).Truncate(time.Minute), math.MaxInt64, 1)))
		if d.Unsettled+d.Withdrawn >= d.Count {
			d.UnsettledConsequences = d.GetConsequences().GetCount()
		}
	}
	entries, _ := y.shard.Ledger(y.req.GetNamespace(), y.req.GetSpec())
	for _, e := range entries {
		if e.Kind != ledger.Unchecked && e.Kind != ledger.Lost {
			byCourse(e.Key, e.Course)
		}
	}
	y.shard.SelectDeviations(fsm.DeviationSelection{
		Namespace: y.req.GetNamespace(), Spec: y.req.GetSpec(), Wants: func(machine.SpecKey, model.Transition) bool { return false },
		LeftOut: func(d fsm.DeviationCount) {
			byCourse(ledger.Key{Spec: d.Spec.Name, Version: d.Spec.Version, Kind: ledger.Step, Transition: d.Transition}, d.Course)
		},
	})
}

// keepSettled corrects a part that has a settled finding for certain. The number of the young findings may be too high: it is
// an estimate, or has findings that were made after the counts were read.
func (y *young) keepSettled(d *spexv1.DeviationInfo) {
	if d.Unsettled+d.UnsettledConsequences == 0 {
		return
	}
	if d.LastSettledTime == nil && d.GetFirstInstance() != "" && api.UnixNanos(d.GetFirstTime()) <= y.until[d.GetSpec()] {
		d.LastSettledTime = d.GetFirstTime()
	}
	standing := d.Count - min(d.Count, d.Withdrawn)
	if d.LastSettledTime != nil && standing > 0 {
		standing--
	}
	d.Unsettled = min(d.Unsettled, standing)
	d.UnsettledConsequences = min(d.UnsettledConsequences, d.GetConsequences().GetCount())
}
