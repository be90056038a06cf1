package deviations

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rollout"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// OfShard returns what one shard has for a request. It does not apply the limit: a deviation that is rare here may be frequent
// on other shards. But it returns no more than most deviating steps, and as many other parts; the response says if it lacks some.
// The catalog may be a little old.
func OfShard(shard *fsm.Shard, catalog *catalog.Catalog, req *spexv1.ListDeviationsRequest, most int, now time.Time) *spexv1.ListDeviationsResponse {
	return reader{shard: shard, req: req}.read(catalog, most, now)
}

func (r reader) read(catalog *catalog.Catalog, most int, now time.Time) *spexv1.ListDeviationsResponse {
	shard, req := r.shard, r.req
	lastReport := shard.LastReport()
	resp := &spexv1.ListDeviationsResponse{Overflow: api.Overflow(shard, req), Rules: api.Rules(shard, req)}
	leftOut := leftOutSteps{req: req, versions: map[machine.SpecKey]reader{}}
	if r.outline {
		resp.Deviations, resp.Truncated = r.outlineSteps(most, leftOut.count)
	} else {
		resp.Deviations, resp.Truncated = api.SomeDeviations(shard, req, most, leftOut.count)
	}
	r.checked = map[string]*spexv1.Checked{}
	r.tallied = map[ledger.Key]stepCount{}
	resp.Summary = &spexv1.DeviationSummary{}                               // a node of v0.8.0 reads no parts without it
	if req.GetWithDue() && shard.Unreported(now, horizonOf(catalog, req)) { // before the ledger, which has all that is not due
		resp.BlindSpots = append(resp.BlindSpots, &spexv1.BlindSpot{Kind: triage.Due})
	}
	states := shard.CountStates(req.GetNamespace(), req.GetSpec())
	resp.BlindSpots = append(resp.BlindSpots, r.doubts(catalog)...) // first, so that the ledger has the finding of each overdue instance
	entries, complete := shard.Ledger(req.GetNamespace(), req.GetSpec())
	if !complete && shard.Applied() > 0 { // a shard gets its feature level with its first entry
		resp.BlindSpots = append(resp.BlindSpots, &spexv1.BlindSpot{Kind: triage.Upgrade})
	}
	var listed, possible []*ledger.Entry
	accounts := triage.Accounts{}
	refusalsSettled := now.Add(-settle.ForRefusals(catalog.Settings().SettleTime))
	for _, e := range entries {
		isRetired := e.Kind == ledger.Unchecked && e.Version == 0
		hasNoVersion := isRetired || e.Kind == ledger.Possible || e.UnknownPast() != ""
		switch _, isOutcome := e.Outcome(); {
		case (isOutcome || hasNoVersion) && isOfDeleted(catalog, e):
		case e.Kind == ledger.Possible:
			possible = append(possible, e)
		case isOutcome:
			accounts.Take(e)
			if part := triage.OutcomePart(e, refusalsSettled); part != nil {
				resp.BlindSpots = append(resp.BlindSpots, part)
			}
		case req.GetSpecVersion() != 0 && req.GetSpecVersion() != e.Version && e.UnknownPast() == "":
		case isVoidAndDeleted(catalog, e):
		case e.Kind != ledger.Unchecked:
			listed = append(listed, e)
		case len(e.Recent) > 0 && e.Rule == "":
			resp.BlindSpots = append(resp.BlindSpots, &spexv1.BlindSpot{
				Kind: triage.ImpossibleTime, Spec: e.Spec, Count: e.Count, Example: r.occurrence(e.Recent[0]), Occurrences: r.cases(e),
				FirstTime: triage.Timestamp(e.First.GetTime()),
			})
		case e.Rule != "":
			resp.BlindSpots = append(resp.BlindSpots, triage.UncheckedPart(e, int(req.GetOccurrences()), r.occurrence))
		}
	}
	if settle.AwaitsNone(req.GetSettling()) {
		r.outboxes = Decisions{catalog}.Outboxes(req.GetNamespace(), now)
	}
	byAge := now.Add(-catalog.Settings().WithDefaults().SettleTime).UnixNano()
	settled := func(spec string) int64 { return min(byAge, r.outboxes.Until(spec)) }
	resp.BlindSpots = append(resp.BlindSpots, triage.PossibleParts(possible, settled, most, req.GetPeriods(), r.explainPossible)...)
	resp.Accounts = accounts.Sorted()
	r.addParts(catalog, resp, r.withExamples(listed), most)
	r.countSteps(catalog, resp, now)
	for _, d := range leftOut.learned {
		r.countPart(catalog, d)
	}
	resp.BlindSpots = slices.Concat(resp.BlindSpots, r.countInstances(catalog, states), r.countHeld())
	if req.GetSettling() != nil {
		r.settle(catalog, resp, entries, now, lastReport)
	}
	resp.Checked = slices.AppendSeq(leftOut.checked(catalog), maps.Values(r.checked))
	return resp
}

// isOfDeleted reports whether the specification of an entry without a version was deleted after all that the entry has counted.
func isOfDeleted(catalog *catalog.Catalog, e *ledger.Entry) bool {
	return e.Count > 0 && Decisions{catalog}.DeletedSince(machine.SpecKey{Namespace: e.Namespace, Name: e.Spec}, time.Unix(0, e.Last))
}

// isVoidAndDeleted reports whether all findings of an entry are withdrawn, and its version is deleted. The time of such an entry would
// bring back what other shards have found before the deletion.
func isVoidAndDeleted(catalog *catalog.Catalog, e *ledger.Entry) bool {
	void := e.Withdrawn > 0 && e.Count == e.Withdrawn && e.Course.End(e.Last) == 0
	return void && Decisions{catalog}.ofDeleted(machine.SpecKey{Namespace: e.Namespace, Name: e.Spec, Version: e.Version}, e.Last)
}

// horizonOf returns a horizon behind which only the deadlines lie that a request asks about.
func horizonOf(catalog *catalog.Catalog, req *spexv1.ListDeviationsRequest) machine.Horizon {
	all := catalog.Horizon()
	return func(key machine.SpecKey) int64 {
		if key.Namespace != req.GetNamespace() || cmp.Or(req.GetSpec(), key.Name) != key.Name {
			return math.MinInt64
		}
		return all.Of(key)
	}
}

// reader reads a shard for one request.
type reader struct {
	shard   *fsm.Shard
	req     *spexv1.ListDeviationsRequest
	checked map[string]*spexv1.Checked
	// tallied has the steps of each transition that the tallies have counted. Its keys have no version.
	tallied map[ledger.Key]stepCount
	// outline is set if the parts need no explanations.
	outline bool
	// outboxes is set for notifications and alerts. A gate must come to an end, and fails for a stopped relay anyway.
	outboxes triage.Outboxes
}

// stepCount counts steps, of which inTime came in the time of the request.
type stepCount struct{ all, inTime uint64 }

func (c stepCount) without(o stepCount) stepCount {
	return stepCount{c.all - min(c.all, o.all), c.inTime - min(c.inTime, o.inTime)}
}

func talliedKey(name string, t *typesv1.Transition) ledger.Key {
	return ledger.Key{Spec: name, Transition: model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}}
}

// doubts returns the parts about the instances that are in doubt now.
func (r reader) doubts(catalog *catalog.Catalog) []*spexv1.BlindSpot {
	namespace := r.req.GetNamespace()
	doubts := slices.DeleteFunc(r.shard.Doubts(namespace, r.req.GetSpec()), func(d ledger.Doubt) bool {
		return catalog.Deleted(machine.SpecKey{Namespace: namespace, Name: d.Spec, Version: d.Version}) || cmp.Or(r.req.GetSpecVersion(), d.Version) != d.Version
	})
	return triage.DoubtParts(doubts, func(name string, version uint64) *typesv1.Specification {
		v, _ := catalog.Spec(namespace, name, version)
		return v.Definition
	})
}

// cases returns the newest occurrences of what was not checked, if the request asks for occurrences.
func (r reader) cases(e *ledger.Entry) (list []*spexv1.Occurrence) {
	for _, report := range e.Recent[:min(len(e.Recent), int(r.req.GetOccurrences()))] {
		list = append(list, r.occurrence(report))
	}
	return triage.Standing(list)
}

func (r reader) part(e *ledger.Entry) *spexv1.DeviationInfo {
	d := triage.Part(e.Key)
	last := e.Last
	if e.Withdrawn > 0 {
		last = cmp.Or(e.Course.End(last), last)
	}
	d.Count, d.Withdrawn, d.Course, d.LastTime, d.LastStoredTime = e.Count, e.Withdrawn, triage.Spread(e.Course, r.req.GetPeriods()), triage.Timestamp(last), triage.Timestamp(last)
	d.LastHappenedTime = triage.Timestamp(min(e.LastHappened(), last))
	if e.Detail != "" {
		d.RulesOfVersion = strings.Split(e.Detail, "\n")
	}
	if e.Kind == ledger.Lost {
		lost := &statev1.ReportRecord{Kind: e.Kind, Transition: d.Transition, Lost: &statev1.LostStepRecord{Reason: d.LossReason}}
		if len(e.Recent) > 0 && e.Namespace == r.req.GetNamespace() {
			lost.Transition = e.Recent[0].GetTransition()
		}
		d.Explanation = api.Report(0, lost).GetExplanation()
	}
	if e.Namespace != r.req.GetNamespace() { // the steps for which there was no room, of all namespaces
		return d
	}
	if f := e.First; f != nil {
		d.FirstInstance, d.FirstTime, d.FirstEventTime = f.GetStep().GetKey().GetId(), triage.Timestamp(f.GetTime()), happened(f)
	}
	for _, report := range e.Recent {
		o := unexplained(report)
		if !r.outline {
			o.Explanation = cmp.Or(r.explain(report), d.Explanation)
		}
		d.Occurrences = append(d.Occurrences, o)
		if e.Rule != "" && d.Transition == nil {
			d.Transition = &typesv1.Transition{Action: report.GetFinding().GetAction()}
		}
	}
	if d.Kind == triage.Step && len(d.Occurrences) > 0 {
		o := d.Occurrences[0]
		if o.Explanation == "" && e.Recent[0].GetRunViolation() == nil { // only its version could have put it into words
			o.Explanation = fmt.Sprintf("%s deviated from a version of the specification that is retired.", e.Transition)
		}
		d.Conformance, d.LastInstance, d.LastEventTime, d.Explanation = e.Conformance, o.Instance, o.EventTime, o.Explanation
		if proof := e.Recent[0].GetRunViolation(); proof != nil {
			d.RunViolation = r.shard.RunViolation(machine.SpecKeyOf(e.Recent[0].GetSpec()), proof)
			d.Explanation = d.RunViolation.GetExplanation()
		}
	}
	if d.Kind != triage.Step {
		r.setLast(d, e)
	}
	return d
}

// setLast gives a part the finding that happened last, of those that its entry has kept. After a replay, that may be the first
// that was stored.
func (r reader) setLast(d *spexv1.DeviationInfo, e *ledger.Entry) {
	last := e.Example()
	if last == nil {
		return
	}
	for _, report := range append(slices.Clip(e.Recent), e.First) {
		stands := report.GetStep() != nil && !report.GetFinding().GetWithdrawn()
		if stands && ledger.Happened(report) > ledger.Happened(last) {
			last = report
		}
	}
	o := unexplained(last)
	d.LastInstance, d.LastTime, d.LastEventTime = o.Instance, o.Time, o.EventTime
	if e.Rule != "" {
		d.Transition = &typesv1.Transition{Action: last.GetFinding().GetAction()}
	}
	if !r.outline {
		d.Explanation = cmp.Or(r.explain(last), d.Explanation)
	}
}

func (r reader) occurrence(report *statev1.ReportRecord) *spexv1.Occurrence {
	o := unexplained(report)
	o.Explanation = r.explain(report)
	return o
}

func unexplained(report *statev1.ReportRecord) *spexv1.Occurrence {
	return &spexv1.Occurrence{
		Instance: report.GetStep().GetKey().GetId(), Seq: report.GetStep().GetSeq(), Time: triage.Timestamp(report.GetTime()), EventTime: happened(report),
		Withdrawn: report.GetFinding().GetWithdrawn(),
	}
}

func (r reader) explain(report *statev1.ReportRecord) string {
	switch {
	case report.GetFinding() != nil:
		f := r.shard.Finding(report)
		return cmp.Or(f.GetCauseAndCure(), f.GetExplanation())
	case report.GetKind() == ledger.Timeout:
		return rules.ExplainTransitionTimeout(report.GetStep().GetKey().GetId(), report.GetStep().GetSeq())
	}
	return report.GetJudgement().GetExplanation()
}

// explainPossible returns the sentence for an example of a possible deviation, or "" if there is none or the request needs none.
func (r reader) explainPossible(example *statev1.ReportRecord) string {
	if onlyCounts(r.req) || example.GetPossible() == nil {
		return ""
	}
	return r.shard.Finding(example).GetExplanation()
}

// happened returns the event time of a report, or the deadline that was missed. Any other report with a deadline has neither: its
// event time is when the wait began.
func happened(report *statev1.ReportRecord) *timestamppb.Timestamp {
	switch {
	case report.GetDeadline() == 0:
		return triage.Timestamp(report.GetEventTime())
	case report.GetKind() == ledger.Timeout, report.GetKind() == ledger.Overdue:
		return triage.Timestamp(ledger.Happened(report))
	}
	return nil
}

func (r reader) of(name string) *spexv1.Checked {
	if r.checked[name] == nil {
		r.checked[name] = &spexv1.Checked{Spec: name, Beginnings: new(uint64)}
	}
	return r.checked[name]
}

// countSteps finds out how many steps the shard has checked. The tallies have the steps that were ok, and the deviations all others.
func (r reader) countSteps(catalog *catalog.Catalog, resp *spexv1.ListDeviationsResponse, now time.Time) {
	namespace, ranged := r.req.GetNamespace(), r.req.GetSince() != nil || r.req.GetUntil() != nil
	for _, v := range catalog.Specs(namespace) {
		if first := v.Key; cmp.Or(r.req.GetSpec(), first.Name) == first.Name {
			first.Version = catalog.FirstVersion(first)
			for _, t := range r.shard.Tallies(first, ranged, now) {
				if action := t.GetTransition().GetAction(); action != spec.Internal {
					steps := stepCount{t.GetCount(), r.inTime(t, now)}
					r.tallied[talliedKey(first.Name, t.GetTransition())] = steps
					r.add(first.Name, action, steps.all, steps.inTime, t.GetLastTime())
					r.owe(first.Name, action, t.GetWithdrawn())
				}
			}
		}
	}
	for _, d := range slices.Concat(resp.Deviations, resp.List) {
		r.countPart(catalog, d)
	}
	for _, o := range resp.Overflow {
		r.add(o.Spec, "", o.Steps, 0, api.UnixNanos(o.LastStoredTime))
	}
}

// add counts checked steps, of which inTime came in the time of the request.
func (r reader) add(name, action string, all, inTime uint64, last int64) {
	c := r.of(name)
	if last > api.UnixNanos(c.LastStepTime) {
		c.LastStepTime = triage.Timestamp(last)
	}
	var steps uint64
	if r.req.GetSince() == nil && r.req.GetUntil() == nil {
		steps = all
	} else if last >= api.UnixNanos(r.req.GetSince()) {
		steps = inTime
	}
	c.Steps += steps
	if action == spec.Initialisation {
		c.Instances += all
		*c.Beginnings += steps
	}
}

// owe notes steps that this shard has withdrawn, and that another one has counted. When they came is not known.
func (r reader) owe(name, action string, steps uint64) {
	if action == spec.Initialisation {
		r.of(name).WithdrawnInstances += steps
	}
	if r.req.GetSince() == nil && r.req.GetUntil() == nil {
		r.of(name).WithdrawnSteps += steps
	}
}

// countPart counts the steps of a part, unless another part or a tally has them.
func (r reader) countPart(catalog *catalog.Catalog, d *spexv1.DeviationInfo) {
	all, last := triage.Seen(d)
	counted := d.Kind == "" || d.SpecVersion == 0 && (d.Kind == triage.Step || d.Kind == triage.Unlisted)
	if counted && !(Decisions{catalog}).ofDeleted(machine.SpecKey{Namespace: r.req.GetNamespace(), Name: d.Spec, Version: d.SpecVersion}, last) {
		steps := r.untallied(d, stepCount{all, sumOf(d.Course)})
		r.add(d.Spec, d.GetTransition().GetAction(), steps.all, steps.inTime, last)
		r.owe(d.Spec, d.GetTransition().GetAction(), d.Withdrawn+d.WithdrawnConsequences)
	}
}

// untallied returns the steps of a part that no tally has counted. A learning model tallies a forbidden step too.
func (r reader) untallied(d *spexv1.DeviationInfo, steps stepCount) stepCount {
	if !d.GetRunViolation().GetWhileLearning() {
		return steps
	}
	if d.GetVerdict() == typesv1.Verdict_VERDICT_OK { // no sealed model has judged any of them
		return stepCount{}
	}
	key := talliedKey(d.Spec, d.GetTransition())
	tallied := r.tallied[key]
	r.tallied[key] = tallied.without(steps) // the parts of all versions share one tally
	return steps.without(tallied)
}

func sumOf(course []int64) uint64 {
	var sum int64
	for _, n := range course {
		sum += n
	}
	return uint64(max(sum, 0))
}

// countInstances adds what exists, is overdue, or waits. It returns the instances that the newest rules do not reach, and
// those that could be accused of what the newest version allows.
func (r reader) countInstances(catalog *catalog.Catalog, states []fsm.StateCount) (older []*spexv1.BlindSpot) {
	behind := map[machine.SpecKey]func(state string, instances uint64) []*spexv1.BlindSpot{}
	exposed := map[machine.SpecKey]func(state string) bool{}
	for _, s := range states {
		if catalog.Deleted(s.Spec) || cmp.Or(r.req.GetSpecVersion(), s.Spec.Version) != s.Spec.Version {
			continue
		}
		c := r.of(s.Spec.Name)
		if heir, ok := catalog.Spec(s.Spec.Namespace, s.Spec.Name, s.Heir); s.Heir != 0 && ok && (!lookup.Judges(heir.Definition) || lookup.New(heir.Definition).HasState(s.State)) {
			s.Spec = heir.Key
		}
		own, known := catalog.Spec(s.Spec.Namespace, s.Spec.Name, s.Spec.Version)
		if newest, _ := catalog.Spec(s.Spec.Namespace, s.Spec.Name, 0); known && newest.Key != own.Key && behind[s.Spec] == nil {
			behind[s.Spec] = triage.OlderParts(own.Definition, newest.Definition, api.ReopenedStates(catalog, newest.Key))
			exposed[s.Spec] = rollout.Exposed(own.Definition, newest.Definition)
		}
		if exposed[s.Spec] != nil && exposed[s.Spec](s.State) {
			older = append(older, &spexv1.BlindSpot{Kind: triage.Exposed, Spec: c.Spec, Count: uint64(s.Instances)})
		}
		if behind[s.Spec] != nil {
			older = append(older, behind[s.Spec](s.State, uint64(s.Instances))...)
		}
		if c.Existing += uint64(s.Instances); s.Overdue > 0 {
			if c.Overdue == nil {
				c.Overdue = map[string]uint64{}
			}
			c.Overdue[s.State] += uint64(s.Overdue)
		}
	}
	for name, n := range r.shard.CountPending(r.req.GetNamespace()) {
		if cmp.Or(r.req.GetSpec(), name) == name {
			r.of(name).Pending = n
		}
	}
	return older
}

// countHeld counts the held steps, and returns them by specification for a caller who may see only some.
func (r reader) countHeld() (parts []*spexv1.BlindSpot) {
	all, bySpec := r.shard.CountHeld(r.req.GetNamespace(), r.req.GetSpec())
	if all.Steps > 0 {
		r.of("").Held, r.of("").HeldSince = all.Steps, triage.Timestamp(all.Since)
	}
	for name, held := range bySpec {
		parts = append(parts, &spexv1.BlindSpot{Kind: triage.Held, Spec: name, Count: held.Steps, FirstTime: triage.Timestamp(held.Since)})
	}
	return parts
}

// inTime returns how many steps of a tally came in the time of the request. It is exact to the minute for the last day, and to the
// hour for the last 30 days. Of earlier steps it only knows whether all came in that time.
func (r reader) inTime(t *statev1.Tally, now time.Time) (n uint64) {
	since, until := api.UnixNanos(r.req.GetSince()), cmp.Or(api.UnixNanos(r.req.GetUntil()), math.MaxInt64)
	if t.GetFirstTime() >= since && t.GetLastTime() <= until {
		return t.GetCount()
	} else if t.GetFirstTime() > until {
		return 0
	}
	series, unit := t.GetHours(), int64(time.Hour)
	if since > now.Add(-23*time.Hour).UnixNano() {
		series, unit = t.GetMinutes(), int64(time.Minute)
	}
	for i := 0; i+1 < len(series); i += 2 {
		if at := int64(series[i]); at >= since/unit && at <= until/unit {
			n += uint64(series[i+1])
		}
	}
	if within := func(at int64) bool { return at >= since && at <= until }; within(t.GetFirstTime()) || within(t.GetLastTime()) {
		return max(n, 1)
	}
	return n
}
