package judge

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	xxhash "github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// sameVerdict reports whether two steps count for the same transition, or the same deviation.
func (sv *SpecVersionState) sameVerdict(a, b *Step) bool {
	switch {
	case a.Kind == StepSetAside || b.Kind == StepSetAside:
		return a.Kind == b.Kind
	case *a.T != *b.T, a.Excused() != b.Excused(), a.Kind.afterGap() != b.Kind.afterGap(), a.Judgement.GetCauseState() != b.Judgement.GetCauseState():
		return false
	case sv.Accepted.Has(*a.T): // the step may have been a deviation until then
		return true
	case a.Origin.GetDeviates() != b.Origin.GetDeviates():
		return false
	}
	sameOrigin := !a.Origin.GetDeviates() || machine.TransitionOf(a.Origin.GetTransition()) == machine.TransitionOf(b.Origin.GetTransition())
	return sameOrigin && a.Judgement.GetReason() == b.Judgement.GetReason()
}

// TimeoutDueAfter returns when the transition timeout after a step ends.
func (sv *SpecVersionState) TimeoutDueAfter(st *Step) int64 {
	return min(cmp.Or(st.timeoutStart(), st.Time)+st.ClockUncertainty(), st.Time) + sv.AgeLimits.Timeout
}

// ImpliesBeginning reports whether a request that may adopt would give an unknown instance an ordinary beginning.
func (sv *SpecVersionState) ImpliesBeginning(c *statev1.Step) bool {
	if c.GetObservation().GetMode() != statev1.Observation_MODE_ADOPT {
		return false
	}
	first, _ := sv.FirstJudged(c, "")
	return first.Kind != StepAdopted
}

// beforeBeginning reports whether a time lies so far before the beginning of an instance that one of the two must be wrong.
func (sv *SpecVersionState) beforeBeginning(in *Instance, at int64) bool {
	if in.Adopted || !in.History.Has(1) {
		return false
	}
	first := in.History.At(1)
	dated := first.EventTime != 0 && !first.HasFlag(GuessedBeginning)
	return dated && at < min(first.EventTime, first.arrived())-max(rules.Skew, sv.AgeLimits.Tolerance)
}

// minTimeApart returns how far two steps are apart at least, whose times differ by apart.
func minTimeApart(apart int64, a, b *Step) int64 {
	earlier := a
	if b.Happened() < a.Happened() {
		earlier = b
	}
	if apart < 0 { // the difference has overflowed
		return apart
	}
	return max(apart-earlier.ClockUncertainty(), 0)
}

// hasRecentFault reports whether a step that can be judged again may be at fault.
func (sv *SpecVersionState) hasRecentFault(in *Instance) bool {
	oldest := in.History.FirstWith(FeatureFault, MaxReplayed)
	for seq := in.Seq; seq >= oldest; seq-- {
		if in.History.At(seq).mayBeAtFault() {
			return true
		}
	}
	return false
}

// hasFaultyTransaction reports whether the latest step belongs to a transaction with several steps, of which one is at fault.
func (sv *SpecVersionState) hasFaultyTransaction(in *Instance) bool {
	h := &in.History
	last, steps, faulty := h.At(in.Latest()), 0, false
	for seq := in.Latest(); h.Has(seq) && steps < MaxReplayed && last.sameTransaction(h.At(seq)); seq = h.Before(seq) {
		steps++
		faulty = faulty || sv.AtFault(h.At(seq))
	}
	return steps > 1 && faulty
}

// keepsState reports whether a step leaves its instance in its state, wherever that is.
func (sv *SpecVersionState) keepsState(asked model.Transition) bool {
	return asked.Action != "" && sv.Table().OnlyStays(asked.Action) && asked.To == asked.From
}

// faultsAt returns the faults of an event that are no findings of rules.
func (sv *SpecVersionState) faultsAt(h *StepHistory, e historyRequest) (list []faultKey) {
	if sv.forbidsEvent(h, e) {
		list = append(list, faultKey{seq: e.Seq, kind: typesv1.ReportKind_REPORT_KIND_DEVIATION})
	}
	if h.At(e.Seq).MissedTransitionTimeout() {
		list = append(list, timeoutFault(e.Seq))
	}
	return list
}

// forbidsEvent reports whether the step of an event is forbidden, or its bridge.
func (sv *SpecVersionState) forbidsEvent(h *StepHistory, e historyRequest) bool {
	return sv.forbids(h.At(e.Seq)) || e.ImpliedSeq != 0 && sv.forbids(h.At(e.ImpliedSeq))
}

// forbids reports whether the transition of a step is forbidden.
func (sv *SpecVersionState) forbids(st *Step) bool {
	return st.Verdict != typesv1.Verdict_VERDICT_OK && sv.ConformanceAlone(st) == conformance.Forbidden
}

// AtFault reports whether a step is forbidden, or has broken a rule.
func (sv *SpecVersionState) AtFault(st *Step) bool { return sv.forbids(st) || st.Broken() }

// AfterForbidden reports whether the request of a step has also stored the step before it, which is forbidden.
func (sv *SpecVersionState) AfterForbidden(h *StepHistory, seq uint64, level uint32) bool {
	before := h.Before(seq)
	return h.Has(before) && h.At(before).belongsToNext(level) && sv.forbids(h.At(before))
}

// savedApart returns the usual number of steps between two saved states.
func (sv *SpecVersionState) savedApart() uint64 {
	return uint64(min(max(HistoryLimit(sv.Definition)/4, minSavedApart), MaxSavedApart))
}

// apartAtAge returns how many steps may lie between the saved states that are some steps back.
func (sv *SpecVersionState) apartAtAge(age uint64) uint64 {
	switch {
	case age <= denseSteps:
		return minSavedApart
	case age <= MaxReplayed+MaxSavedApart:
		return sv.savedApart()
	}
	return 2 * MaxSavedApart
}

// SameEventStepOf returns the step that is nearest in time among those that may tell of the same event as a new one, or 0.
func (sv *SpecVersionState) SameEventStepOf(in *Instance, next *Step) (sameEvent uint64) {
	h, at, nearest := &in.History, next.Happened(), sv.AgeLimits.Tolerance
	oldest := h.FirstSince(max(at, 0)-nearest, MaxReplayed)
	for seq := in.Seq; at != 0 && seq >= oldest; seq-- {
		st := h.At(seq)
		if st.Flags == 0 || seq == 1 && st.Kind != StepAdopted {
			continue
		}
		apart := max(st.Happened()-at, at-st.Happened())
		apart = minTimeApart(apart, st, next)
		if st.HasFlag(ReportedTwice) || st.isImplied() || st.HasFlag(OfSource) == next.HasFlag(OfSource) || apart < 0 || apart > nearest {
			continue
		}
		if next.HasFlag(OfSource) && sv.SameEvent(next, st) || st.HasFlag(OfSource) && sv.SameEvent(st, next) {
			sameEvent, nearest = seq, apart
		}
	}
	return sameEvent
}

// SameEvent reports whether the record of a source may tell of the same event as the step of a program.
func (sv *SpecVersionState) SameEvent(record, reported *Step) bool {
	r, t := record.asked(), reported.asked()
	switch {
	case t.Action == "", r.To != "" && t.To != "" && r.To != t.To:
		return false
	case sv.Table().OnlyStays(t.Action) && sv.RuleSet.Differ(t.Action, record.Data, reported.Data): // only its data tells one refund from the next
		return false
	case r.Action != "":
		return r.Action == t.Action && record.Database != 0
	case r.From == r.To:
		return false
	case t.To != "":
		return true
	}
	return slices.ContainsFunc(sv.TransitionsFor(t.Action, r.To), func(way model.Transition) bool { return way.From != way.To })
}

// UninsertedEvidence returns the evidence that a step keeps which is taken at the end for want of its place.
func (sv *SpecVersionState) UninsertedEvidence(e OrderEvidence) OrderEvidence {
	if sv.RuleSet.Follows() { // its fields must not pass for the newest ones
		e.Flags |= ArrivedLate
	}
	e.Flags &^= Movable
	return e
}

// allowsByName reports whether a look-up finds a transition in the specification or in its model.
func (sv *SpecVersionState) allowsByName(t model.Transition) bool {
	_, forbidden := sv.Table().Find(t)
	return forbidden == "" || sv.findTransition(t) != nil
}

// TimesOfFindings returns when the kept steps have happened against which something is held, sorted.
func (sv *SpecVersionState) TimesOfFindings(in *Instance) (times []int64) {
	if in.Deviations == nil {
		return nil
	}
	for seq := in.History.First; in.History.Has(seq); seq++ {
		st := in.History.At(seq)
		if sv.forbids(st) || st.TimedOut || slices.ContainsFunc(st.Findings.List(), isHeldAgainstInstance) {
			times = append(times, st.TimelineStep(seq, 0).NotAfter)
		}
	}
	slices.Sort(times)
	return times
}

// NewMissingStep returns the mark for a step, as far as the step alone tells.
func NewMissingStep(c *statev1.Step, reason string, arrived int64) *statev1.MissingStep {
	m := &statev1.MissingStep{Reason: reason, From: arrived, Until: arrived}
	what := cmp.Or(c.GetAction(), c.GetToState())
	m.Event = requests.HashOf(requests.Step, what, strconv.FormatInt(c.GetEventTime(), 36))
	if c.GetRequestId() != "" {
		m.Request = requests.HashOf(requests.Step, what, c.GetRequestId())
	}
	if f := InputOf(c).Stamp.Fields(); f.Replica != "" {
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

// MissingStep returns the mark for a step of an instance.
func (sv *SpecVersionState) MissingStep(in *Instance, c *statev1.Step, reason string, arrived int64, near orderTolerance) *statev1.MissingStep {
	m := NewMissingStep(c, reason, arrived)
	m.Seq = in.Seq
	m.MayLower = sv.RuleSet.Lowers(c.GetAction(), rules.Data(c.GetData())) || sv.HasNegativeAmounts(in)
	if c.GetAction() == "" && c.GetToState() != "" {
		m.Actions = sv.ActionsInto(c.GetToState())
	}
	if m.EventTime == 0 && sv.RuleSet.Counts(c.GetAction()) { // the next refund need not be this one
		m.Event = 0
	}
	switch {
	case m.EventTime == 0:
	case sv.Definition.GetArrivalOrder(), sv.beforeBeginning(in, m.Until):
		m.EventTime, m.From, m.Until = 0, arrived, arrived
	default:
		m.Until = min(m.Until+sv.AgeLimits.Tolerance, arrived)
		afterUntimed := in.History.Has(in.Seq) && in.History.At(in.Seq).Untimed()
		if afterUntimed || m.Version != nil { // the times do not tell which steps came before
			m.Until = arrived
		}
		lost := Step{Time: arrived, StepInput: InputOf(c)}
		if near.sourcesApart {
			lost.OrderEvidence = EvidenceOf(c, &StepRequest{StepInput: lost.StepInput, Arrived: arrived}, arrived)
		}
		for st := range in.closeTo(&lost, in.Seq, near) {
			m.From = min(m.From, st.Happened())
		}
	}
	return m
}

// HasNegativeAmounts reports whether an instance, or another one of its version on this shard, has lowered a sum.
func (sv *SpecVersionState) HasNegativeAmounts(in *Instance) bool {
	first := max(in.History.First, in.Seq+1-min(in.Seq, MaxReplayed))
	for _, m := range in.Missing {
		if m.Steps > 0 && m.Seq > in.Migrated { // the mark has the answer for the steps before it
			first = max(first, m.Seq+1)
		}
	}
	for seq := first; in.History.Has(seq); seq++ {
		if st := in.History.At(seq); sv.RuleSet.Lowers(st.T.Action, st.Data) {
			return true
		}
	}
	ofMark := slices.ContainsFunc(in.Missing, (*statev1.MissingStep).GetMayLower)
	return ofMark || slices.ContainsFunc(sv.RuleCounts, (*typesv1.RuleCounts).GetAwayFromLimit)
}

// ActionsInto returns the action of each transition that leads to a state.
func (sv *SpecVersionState) ActionsInto(state string) (actions []string) {
	for _, t := range sv.TransitionsFor("", state) {
		actions = append(actions, t.Action)
	}
	return actions
}

// MayHaveBroken reports whether a step of an instance may have broken a rule. The state of the rules forgets a rule that a migration
// has changed, but the history keeps its findings.
func (sv *SpecVersionState) MayHaveBroken(in *Instance) bool {
	return in.Rules.GetBroken() != 0 || sv.RuleSet.Follows() && in.Worst == conformance.Forbidden
}

// maxMisplaced bounds the result of misplacedSteps.
const maxMisplaced = 4096

// misplacedSteps returns the transitions that the actions of a specification have in its states, also where they are forbidden.
func (sv *SpecVersionState) misplacedSteps() (list []model.Transition) {
	all, seen := sv.Definition.GetTransitions(), map[string]bool{}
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

// MayMove reports whether a request is of a kind whose step may take another place than that of its arrival.
func MayMove(c *statev1.Step) bool {
	o := c.GetObservation()
	switch o.GetMode() {
	case statev1.Observation_MODE_SNAPSHOT, statev1.Observation_MODE_RESYNC, statev1.Observation_MODE_FORGET:
		return false
	}
	return !FromLog(c) && c.GetBehind() == "" && (o.GetPast() == nil || onlyAnnounces(o.GetPast())) && !IsBackfillOnly(c)
}

// ProgramVersionSource is the source of the steps to which a program has given a version.
const ProgramVersionSource = 1

// EvidenceOf returns the evidence of a request for a step at the time now.
func EvidenceOf(c *statev1.Step, req *StepRequest, now int64) (e OrderEvidence) {
	o := c.GetObservation()
	position, reading := o.GetPosition(), o.GetReading()
	numbered := position != nil && !position.GetGlobal()
	var commit int64
	if reading.GetDatabase() != 0 {
		commit = cmp.Or(reading.GetCommitTime(), req.EventTime)
	}
	if req.EventTime == 0 && commit == 0 && !numbered {
		return e
	}
	e.SetFlag(Movable, MayMove(c))
	e.SetFlag(NamedState, c.GetToState() != "")
	e.SetFlag(namedFrom, o.GetFromState() != "")
	e.SetFlag(OfSource, position != nil)
	e.SetFlag(HasVersion, numbered)
	overtakable := commit != 0 && req.Arrived != now // later changes of its source may have passed it while it was held
	if position != nil && (numbered || !overtakable && (commit != 0 || reading.GetSkewMillis() == 0)) {
		e.Source = max(uint32(xxhash.Sum64String(position.GetSource())), 1)
	}
	if commit != 0 {
		e.Database = shortChecksum(reading.GetDatabase())
	}
	ownCommit := commit != 0 && commit != req.EventTime
	usual := !ownCommit && !numbered && len(req.Causes)+len(req.Missing) == 0 && req.Arrived == now
	ownTime := commit == 0 && reading.GetOutbox() != 0
	tellsMore := ownTime || c.GetDoubtMillis() != 0 || c.Version != nil || reading.GetDeletion()
	if usual && !tellsMore {
		return e
	}
	e.Extra = &statev1.RareEvidence{Causes: req.Causes, MissingCauses: req.Missing, HeldNanos: now - req.Arrived, DoubtMillis: c.GetDoubtMillis()}
	e.Extra.Deletion = reading.GetDeletion()
	if ownTime {
		e.Extra.Outbox = reading.GetOutbox()
	}
	if ownCommit {
		e.Extra.CommitTime = commit
	}
	if numbered {
		e.Extra.Major, e.Extra.Minor = position.GetMajor(), position.GetMinor()
	} else if c.Version != nil {
		e.SetFlag(HasVersion, true)
		e.Source, e.Extra.Major = ProgramVersionSource, c.GetVersion()
	}
	return e
}

func shortChecksum(sum uint32) uint16 { return max(uint16(sum^sum>>16), 1) }

// FromLog reports whether a step is sent as a replay sends it.
func FromLog(c *statev1.Step) bool {
	return c.GetQuietUntil() != 0 || c.GetExpectedSeq() != 0 || c.GetObservation().GetEventClock()
}

// StatesWithout returns the other states in which an instance may be if a step has not happened.
func (sv *SpecVersionState) StatesWithout(st *Step) []string {
	switch {
	case st.Kind.afterGap(): // nobody has seen the state before it
		return sv.StatesBefore("")
	case sv.RepeatedBy(st) == spec.Initialisation:
		return []string{st.T.To}
	case st.Verdict != typesv1.Verdict_VERDICT_OK || st.Excused(): // the step before it may be late or missing
		return sv.StatesBefore(st.T.Action)
	case st.T.From == st.T.To:
		return nil
	case sv.Table().HasState(st.T.From):
		return []string{st.T.From}
	}
	return append([]string{st.T.From}, sv.standsFor(st.T.From)...)
}

// StatesBefore returns the states that an action can leave, or any action if it is empty.
func (sv *SpecVersionState) StatesBefore(action string) (states []string) {
	for _, t := range sv.Definition.GetTransitions() {
		if t.From != t.To && (action == "" || t.Action == action) {
			states = append(states, t.From)
		}
	}
	return states
}

// RepeatedBy returns the action of a step. A second beginning is stored as a step into the initial state.
func (sv *SpecVersionState) RepeatedBy(st *Step) string {
	if st.T.From == "" || st.Kind == StepInferred && st.T.To == sv.Definition.GetInitialState() {
		return spec.Initialisation
	}
	return st.T.Action
}
