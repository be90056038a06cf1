package fsm

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	xxhash "github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// sameVerdict reports whether two steps count for the same transition, or the same deviation.
func (sv *specVersionState) sameVerdict(a, b *step) bool {
	switch {
	case a.kind == stepSetAside || b.kind == stepSetAside:
		return a.kind == b.kind
	case *a.t != *b.t, a.excused() != b.excused(), a.kind.afterGap() != b.kind.afterGap(), a.judgement.GetCauseState() != b.judgement.GetCauseState():
		return false
	case sv.accepted.Has(*a.t): // the step may have been a deviation until then
		return true
	case a.origin.GetDeviates() != b.origin.GetDeviates():
		return false
	}
	sameOrigin := !a.origin.GetDeviates() || transitionOf(a.origin.GetTransition()) == transitionOf(b.origin.GetTransition())
	return sameOrigin && a.judgement.GetReason() == b.judgement.GetReason()
}

// timeoutDueAfter returns when the transition timeout after a step ends.
func (sv *specVersionState) timeoutDueAfter(st *step) int64 {
	return min(cmp.Or(st.timeoutStart(), st.time)+st.clockUncertainty(), st.time) + sv.ageLimits.timeout
}

// impliesBeginning reports whether a request that may adopt would give an unknown instance an ordinary beginning.
func (sv *specVersionState) impliesBeginning(c *statev1.Step) bool {
	if c.GetObservation().GetMode() != statev1.Observation_MODE_ADOPT {
		return false
	}
	first, _ := sv.firstJudged(c, "")
	return first.kind != stepAdopted
}

// beforeBeginning reports whether a time lies so far before the beginning of an instance that one of the two must be wrong.
func (sv *specVersionState) beforeBeginning(in *instance, at int64) bool {
	if in.adopted || !in.history.has(1) {
		return false
	}
	first := in.history.at(1)
	dated := first.eventTime != 0 && !first.hasFlag(guessedBeginning)
	return dated && at < min(first.eventTime, first.arrived())-max(rules.Skew, sv.ageLimits.tolerance)
}

// minTimeApart returns how far two steps are apart at least, whose times differ by apart.
func minTimeApart(apart int64, a, b *step) int64 {
	earlier := a
	if b.happened() < a.happened() {
		earlier = b
	}
	if apart < 0 { // the difference has overflowed
		return apart
	}
	return max(apart-earlier.clockUncertainty(), 0)
}

// hasRecentFault reports whether a step that can be judged again may be at fault.
func (sv *specVersionState) hasRecentFault(in *instance) bool {
	oldest := in.history.firstWith(featureFault, MaxReplayed)
	for seq := in.seq; seq >= oldest; seq-- {
		if in.history.at(seq).mayBeAtFault() {
			return true
		}
	}
	return false
}

// hasFaultyTransaction reports whether the latest step belongs to a transaction with several steps, of which one is at fault.
func (sv *specVersionState) hasFaultyTransaction(in *instance) bool {
	h := &in.history
	last, steps, faulty := h.at(in.latest()), 0, false
	for seq := in.latest(); h.has(seq) && steps < MaxReplayed && last.sameTransaction(h.at(seq)); seq = h.before(seq) {
		steps++
		faulty = faulty || sv.atFault(h.at(seq))
	}
	return steps > 1 && faulty
}

// keepsState reports whether a step leaves its instance in its state, wherever that is.
func (sv *specVersionState) keepsState(asked model.Transition) bool {
	return asked.Action != "" && sv.table().OnlyStays(asked.Action) && asked.To == asked.From
}

// faultsAt returns the faults of an event that are no findings of rules.
func (sv *specVersionState) faultsAt(h *stepHistory, e historyRequest) (list []faultKey) {
	if sv.forbidsEvent(h, e) {
		list = append(list, faultKey{seq: e.seq, kind: typesv1.ReportKind_REPORT_KIND_DEVIATION})
	}
	if h.at(e.seq).missedTransitionTimeout() {
		list = append(list, timeoutFault(e.seq))
	}
	return list
}

// forbidsEvent reports whether the step of an event is forbidden, or its bridge.
func (sv *specVersionState) forbidsEvent(h *stepHistory, e historyRequest) bool {
	return sv.forbids(h.at(e.seq)) || e.impliedSeq != 0 && sv.forbids(h.at(e.impliedSeq))
}

// forbids reports whether the transition of a step is forbidden.
func (sv *specVersionState) forbids(st *step) bool {
	return st.verdict != typesv1.Verdict_VERDICT_OK && sv.conformanceAlone(st) == conformance.Forbidden
}

// atFault reports whether a step is forbidden, or has broken a rule.
func (sv *specVersionState) atFault(st *step) bool { return sv.forbids(st) || st.broken() }

// afterForbidden reports whether the request of a step has also stored the step before it, which is forbidden.
func (sv *specVersionState) afterForbidden(h *stepHistory, seq uint64, level uint32) bool {
	before := h.before(seq)
	return h.has(before) && h.at(before).belongsToNext(level) && sv.forbids(h.at(before))
}

// savedApart returns the usual number of steps between two saved states.
func (sv *specVersionState) savedApart() uint64 {
	return uint64(min(max(historyLimit(sv.definition)/4, minSavedApart), maxSavedApart))
}

// apartAtAge returns how many steps may lie between the saved states that are some steps back.
func (sv *specVersionState) apartAtAge(age uint64) uint64 {
	switch {
	case age <= denseSteps:
		return minSavedApart
	case age <= MaxReplayed+maxSavedApart:
		return sv.savedApart()
	}
	return 2 * maxSavedApart
}

// sameEventStepOf returns the step that is nearest in time among those that may tell of the same event as a new one, or 0.
func (sv *specVersionState) sameEventStepOf(in *instance, next *step) (sameEvent uint64) {
	h, at, nearest := &in.history, next.happened(), sv.ageLimits.tolerance
	oldest := h.firstSince(max(at, 0)-nearest, MaxReplayed)
	for seq := in.seq; at != 0 && seq >= oldest; seq-- {
		st := h.at(seq)
		if st.flags == 0 || seq == 1 && st.kind != stepAdopted {
			continue
		}
		apart := max(st.happened()-at, at-st.happened())
		apart = minTimeApart(apart, st, next)
		if st.hasFlag(reportedTwice) || st.isImplied() || st.hasFlag(ofSource) == next.hasFlag(ofSource) || apart < 0 || apart > nearest {
			continue
		}
		if next.hasFlag(ofSource) && sv.sameEvent(next, st) || st.hasFlag(ofSource) && sv.sameEvent(st, next) {
			sameEvent, nearest = seq, apart
		}
	}
	return sameEvent
}

// sameEvent reports whether the record of a source may tell of the same event as the step of a program.
func (sv *specVersionState) sameEvent(record, reported *step) bool {
	r, t := record.asked(), reported.asked()
	switch {
	case t.Action == "", r.To != "" && t.To != "" && r.To != t.To:
		return false
	case sv.table().OnlyStays(t.Action) && sv.ruleSet.Differ(t.Action, record.data, reported.data): // only its data tells one refund from the next
		return false
	case r.Action != "":
		return r.Action == t.Action && record.database != 0
	case r.From == r.To:
		return false
	case t.To != "":
		return true
	}
	return slices.ContainsFunc(sv.transitionsFor(t.Action, r.To), func(way model.Transition) bool { return way.From != way.To })
}

// uninsertedEvidence returns the evidence that a step keeps which is taken at the end for want of its place.
func (sv *specVersionState) uninsertedEvidence(e orderEvidence) orderEvidence {
	if sv.ruleSet.Follows() { // its fields must not pass for the newest ones
		e.flags |= arrivedLate
	}
	e.flags &^= movable
	return e
}

// allowsByName reports whether a look-up finds a transition in the specification or in its model.
func (sv *specVersionState) allowsByName(t model.Transition) bool {
	_, forbidden := sv.table().Find(t)
	return forbidden == "" || sv.findTransition(t) != nil
}

// timesOfFindings returns when the kept steps have happened against which something is held, sorted.
func (sv *specVersionState) timesOfFindings(in *instance) (times []int64) {
	if in.deviations == nil {
		return nil
	}
	for seq := in.history.first; in.history.has(seq); seq++ {
		st := in.history.at(seq)
		if sv.forbids(st) || st.timedOut || slices.ContainsFunc(st.findings.List(), isHeldAgainstInstance) {
			times = append(times, st.timelineStep(seq, 0).NotAfter)
		}
	}
	slices.Sort(times)
	return times
}

// newMissingStep returns the mark for a step, as far as the step alone tells.
func newMissingStep(c *statev1.Step, reason string, arrived int64) *statev1.MissingStep {
	m := &statev1.MissingStep{Reason: reason, From: arrived, Until: arrived}
	what := cmp.Or(c.GetAction(), c.GetToState())
	m.Event = requests.HashOf(requests.Step, what, strconv.FormatInt(c.GetEventTime(), 36))
	if c.GetRequestId() != "" {
		m.Request = requests.HashOf(requests.Step, what, c.GetRequestId())
	}
	if f := inputOf(c).stamp.Fields(); f.Replica != "" {
		m.Process = requests.HashOf(requests.Step, f.Service, f.Replica, f.Process)
	}
	if c.Version != nil {
		m.Version = new(*c.Version)
	}
	if c.GetAction() != "" {
		m.Actions = []string{strings.Clone(c.GetAction())}
	}
	if at := c.GetEventTime(); at != 0 {
		doubt := int64(c.GetDoubtMillis()) * int64(time.Millisecond)
		m.EventTime, m.From = at, min(at, arrived)
		m.Until = min(m.From+doubt, arrived)
	}
	return m
}

// missingStep returns the mark for a step of an instance.
func (sv *specVersionState) missingStep(in *instance, c *statev1.Step, reason string, arrived int64, near orderTolerance) *statev1.MissingStep {
	m := newMissingStep(c, reason, arrived)
	m.Seq = in.seq
	m.MayLower = sv.ruleSet.Lowers(c.GetAction(), rules.Data(c.GetData())) || sv.hasNegativeAmounts(in)
	if c.GetAction() == "" && c.GetToState() != "" {
		m.Actions = sv.actionsInto(c.GetToState())
	}
	if m.EventTime == 0 && sv.ruleSet.Counts(c.GetAction()) { // the next refund need not be this one
		m.Event = 0
	}
	switch {
	case m.EventTime == 0:
	case sv.definition.GetArrivalOrder(), sv.beforeBeginning(in, m.Until):
		m.EventTime, m.From, m.Until = 0, arrived, arrived
	default:
		m.Until = min(m.Until+sv.ageLimits.tolerance, arrived)
		afterUntimed := in.history.has(in.seq) && in.history.at(in.seq).untimed()
		if afterUntimed || m.Version != nil { // the times do not tell which steps came before
			m.Until = arrived
		}
		lost := step{time: arrived, stepInput: inputOf(c)}
		if near.sourcesApart {
			lost.orderEvidence = evidenceOf(c, &stepRequest{stepInput: lost.stepInput, arrived: arrived}, arrived)
		}
		for st := range in.closeTo(&lost, in.seq, near) {
			m.From = min(m.From, st.happened())
		}
	}
	return m
}

// hasNegativeAmounts reports whether an instance, or another one of its version on this shard, has lowered a sum.
func (sv *specVersionState) hasNegativeAmounts(in *instance) bool {
	first := max(in.history.first, in.seq+1-min(in.seq, MaxReplayed))
	for _, m := range in.missing {
		if m.Steps > 0 && m.Seq > in.migrated { // the mark has the answer for the steps before it
			first = max(first, m.Seq+1)
		}
	}
	for seq := first; in.history.has(seq); seq++ {
		if st := in.history.at(seq); sv.ruleSet.Lowers(st.t.Action, st.data) {
			return true
		}
	}
	ofMark := slices.ContainsFunc(in.missing, (*statev1.MissingStep).GetMayLower)
	return ofMark || slices.ContainsFunc(sv.ruleCounts, (*typesv1.RuleCounts).GetAwayFromLimit)
}

// actionsInto returns the action of each transition that leads to a state.
func (sv *specVersionState) actionsInto(state string) (actions []string) {
	for _, t := range sv.transitionsFor("", state) {
		actions = append(actions, t.Action)
	}
	return actions
}

// mayHaveBroken reports whether a step of an instance may have broken a rule. The state of the rules forgets a rule that a migration
// has changed, but the history keeps its findings.
func (sv *specVersionState) mayHaveBroken(in *instance) bool {
	return in.rules.GetBroken() != 0 || sv.ruleSet.Follows() && in.worst == conformance.Forbidden
}

// maxMisplaced bounds the result of misplacedSteps.
const maxMisplaced = 4096

// misplacedSteps returns the transitions that the actions of a specification have in its states, also where they are forbidden.
func (sv *specVersionState) misplacedSteps() (list []model.Transition) {
	all, seen := sv.definition.GetTransitions(), map[string]bool{}
	for _, way := range all {
		for _, state := range []string{way.From, way.To} {
			if seen[state] || len(list)+2*len(all) > maxMisplaced {
				continue
			}
			seen[state] = true
			for _, t := range all {
				list = append(list, model.Transition{From: state, Action: t.Action, To: t.To}, model.Transition{From: state, Action: t.Action, To: state})
			}
		}
	}
	return list
}

// mayMove reports whether a request is of a kind whose step may take another place than that of its arrival.
func mayMove(c *statev1.Step) bool {
	o := c.GetObservation()
	switch o.GetMode() {
	case statev1.Observation_MODE_SNAPSHOT, statev1.Observation_MODE_RESYNC, statev1.Observation_MODE_FORGET:
		return false
	}
	return !fromLog(c) && c.GetBehind() == "" && (o.GetPast() == nil || onlyAnnounces(o.GetPast())) && !isBackfillOnly(c)
}

// programVersionSource is the source of the steps to which a program has given a version.
const programVersionSource = 1

// evidenceOf returns the evidence of a request for a step at the time now.
func evidenceOf(c *statev1.Step, req *stepRequest, now int64) (e orderEvidence) {
	o := c.GetObservation()
	position, reading := o.GetPosition(), o.GetReading()
	numbered := position != nil && !position.GetGlobal()
	var commit int64
	if reading.GetDatabase() != 0 {
		commit = cmp.Or(reading.GetCommitTime(), req.eventTime)
	}
	if req.eventTime == 0 && commit == 0 && !numbered {
		return e
	}
	e.setFlag(movable, mayMove(c))
	e.setFlag(namedState, c.GetToState() != "")
	e.setFlag(namedFrom, o.GetFromState() != "")
	e.setFlag(ofSource, position != nil)
	e.setFlag(hasVersion, numbered)
	overtakable := commit != 0 && req.arrived != now // later changes of its source may have passed it while it was held
	if position != nil && (numbered || !overtakable && (commit != 0 || reading.GetSkewMillis() == 0)) {
		e.source = max(uint32(xxhash.Sum64String(position.GetSource())), 1)
	}
	if commit != 0 {
		e.database = shortChecksum(reading.GetDatabase())
	}
	ownCommit := commit != 0 && commit != req.eventTime
	usual := !ownCommit && !numbered && len(req.causes)+len(req.missing) == 0 && req.arrived == now
	ownTime := commit == 0 && reading.GetOutbox() != 0
	tellsMore := ownTime || c.GetDoubtMillis() != 0 || c.Version != nil || reading.GetDeletion()
	if usual && !tellsMore {
		return e
	}
	e.extra = &statev1.RareEvidence{Causes: req.causes, MissingCauses: req.missing, HeldNanos: now - req.arrived, DoubtMillis: c.GetDoubtMillis()}
	e.extra.Deletion = reading.GetDeletion()
	if ownTime {
		e.extra.Outbox = reading.GetOutbox()
	}
	if ownCommit {
		e.extra.CommitTime = commit
	}
	if numbered {
		e.extra.Major, e.extra.Minor = position.GetMajor(), position.GetMinor()
	} else if c.Version != nil {
		e.setFlag(hasVersion, true)
		e.source, e.extra.Major = programVersionSource, c.GetVersion()
	}
	return e
}

func shortChecksum(sum uint32) uint16 { return max(uint16(sum^sum>>16), 1) }

// fromLog reports whether a step is sent as a replay sends it.
func fromLog(c *statev1.Step) bool {
	return c.GetQuietUntil() != 0 || c.GetExpectedSeq() != 0 || c.GetObservation().GetEventClock()
}

// statesWithout returns the other states in which an instance may be if a step has not happened.
func (sv *specVersionState) statesWithout(st *step) []string {
	switch {
	case st.kind.afterGap(): // nobody has seen the state before it
		return sv.statesBefore("")
	case sv.repeatedBy(st) == spec.Initialisation:
		return []string{st.t.To}
	case st.verdict != typesv1.Verdict_VERDICT_OK || st.excused(): // the step before it may be late or missing
		return sv.statesBefore(st.t.Action)
	case st.t.From == st.t.To:
		return nil
	case sv.table().HasState(st.t.From):
		return []string{st.t.From}
	}
	return append([]string{st.t.From}, sv.standsFor(st.t.From)...)
}

// statesBefore returns the states that an action can leave, or any action if it is empty.
func (sv *specVersionState) statesBefore(action string) (states []string) {
	for _, t := range sv.definition.GetTransitions() {
		if t.From != t.To && (action == "" || t.Action == action) {
			states = append(states, t.From)
		}
	}
	return states
}

// repeatedBy returns the action of a step. A second beginning is stored as a step into the initial state.
func (sv *specVersionState) repeatedBy(st *step) string {
	if st.t.From == "" || st.kind == stepInferred && st.t.To == sv.definition.GetInitialState() {
		return spec.Initialisation
	}
	return st.t.Action
}
