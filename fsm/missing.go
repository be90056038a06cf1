package fsm

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// missingStepRecorder sets and ends the marks of instances that lack a step. See "Missing steps" in doc.go.
type missingStepRecorder struct {
	shard *Shard
	judge *judge
	entry *entryInfo
}

func (s *Shard) missingSteps() missingStepRecorder {
	return missingStepRecorder{shard: s, judge: &s.judge, entry: &s.machine.entryInfo}
}

func (m missingStepRecorder) active() bool {
	return m.entry.level >= feature.MissingSteps && !m.judge.keepsArrivalOrder
}

// applyRefusal applies the command RefuseStep.
func (m missingStepRecorder) applyRefusal(c *statev1.RefuseStep) Result {
	step := c.GetStep()
	switch {
	case c.GetMissing() == "":
		m.recordRefused(step, c.GetReason())
		return refuse(c.GetReason(), "an earlier step of the same instance was refused")
	case !m.active():
		return refuse(typesv1.Reason_REASON_UNAVAILABLE, "the shard has not reached feature level %d yet: try again", feature.MissingSteps)
	}
	m.shard.extendErasureIfGone(step.GetKey())
	if !m.hasCome(step) {
		lazyMigrator(m).migrateIfDue(m.shard.loadRecord(KeyOf(step.GetKey())))
		m.recordNotice(missingStepNotice{step: step, reason: strings.Clone(c.GetMissing()), arrived: m.entry.now, several: c.GetSeveral(), mayLower: c.GetHasNegative()})
	}
	return Result{}
}

// hasCome reports whether a step has overtaken the news that it is missing.
func (m missingStepRecorder) hasCome(c *statev1.Step) bool {
	rec := m.shard.loadRecord(KeyOf(c.GetKey()))
	if rec.instance() == nil {
		return false
	}
	e, found := rec.window.Find(c.GetRequestId())
	h := &rec.live.history
	return c.GetAction() == spec.Initialisation || found && h.has(e.Seq) && h.at(e.Seq).t.Action == c.GetAction()
}

// recordRefused marks the instance of a refused step. Other reasons say that the step was not meant for this instance, that it
// was meant only under a condition, or that it comes again.
func (m missingStepRecorder) recordRefused(c *statev1.Step, why typesv1.Reason) {
	if !m.active() || cmp.Or(c.GetAction(), c.GetToState()) == "" || rowWaits(c, why) {
		return
	}
	exists := func() bool { return m.shard.loadRecord(KeyOf(c.GetKey())).instance() != nil }
	switch why {
	case typesv1.Reason_REASON_INVALID_ARGUMENT, typesv1.Reason_REASON_LIMIT_EXCEEDED, typesv1.Reason_REASON_REQUEST_ID_REUSED,
		typesv1.Reason_REASON_OUTCOME_UNKNOWN, typesv1.Reason_REASON_HELD_LIMIT, typesv1.Reason_REASON_MODEL_LIMIT:
	case typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND:
		if exists() { // the step was meant for an earlier instance
			return
		}
	default:
		return
	}
	another := why == typesv1.Reason_REASON_REQUEST_ID_REUSED
	mayBegin := m.entry.level >= feature.AllHoles && why != typesv1.Reason_REASON_OUTCOME_UNKNOWN
	if !exists() && !mayBegin {
		return
	}
	if another || !m.hasCome(c) {
		m.recordNotice(missingStepNotice{step: c, reason: missingstep.Refused, arrived: m.entry.now, several: another})
	}
}

// A missingStepNotice is the news that a step is missing, for a reason of package missingstep.
type missingStepNotice struct {
	step    *statev1.Step
	reason  string
	arrived int64
	// several is set if further steps may be missing that nothing tells from this one.
	several bool
	// mayLower is set if the step has lost data with a negative number.
	mayLower bool
}

// recordStep is recordNotice for one step.
func (m missingStepRecorder) recordStep(c *statev1.Step, reason string, arrived int64) {
	m.recordNotice(missingStepNotice{step: c, reason: reason, arrived: arrived})
}

// recordNotice notes that a step is missing, if its sender may write the instance.
func (m missingStepRecorder) recordNotice(l missingStepNotice) {
	c := l.step
	mode := c.GetObservation().GetMode()
	noStep := mode > statev1.Observation_MODE_BEGINS || mode == statev1.Observation_MODE_BEGINS && c.GetAction() == ""
	if !m.active() || fromLog(c) || noStep {
		return
	}
	rec := m.shard.loadRecord(KeyOf(c.GetKey()))
	in := rec.instance()
	if in == nil {
		m.recordBeforeInit(rec, l)
		return
	}
	otherInstance := c.GetIncarnation() != 0 && c.GetIncarnation() != in.incarnation
	if otherInstance || refuseOutsideScope(rec, c.GetSpecs()) != nil || !belongsTo(rec, c) || in.rules.GetEventClock() {
		return
	}
	version := m.judge.spec(in.spec)
	missing := version.missingStep(in, c, l.reason, l.arrived, m.judge.orderTolerance(version, in))
	if m.entry.level >= feature.OneStep && missing.EventTime != 0 {
		missing.Until = min(missing.Until, in.latestTimeOf(missing, version.ageLimits.tolerance+int64(c.GetDoubtMillis())*int64(time.Millisecond)))
	}
	describeSkipped(rec, missing, c)
	if marks, isNew := m.withStep(in.missing, missing, l, version.ruleSet.Counts(c.GetAction())); isNew {
		m.excuseBy(rec, version, marks)
	}
}

// latestTimeOf returns by when a missing step had happened, as far as its time and the kept steps prove.
// tolerance is how far the time of the missing step may be behind.
func (in *instance) latestTimeOf(m *statev1.MissingStep, tolerance int64) int64 {
	h, until := &in.history, m.EventTime+tolerance
	if until >= m.Until {
		return until
	}
	for _, seq := range h.upTo(in.latest(), h.len()) {
		st := h.at(seq)
		when := st.timelineStep(seq, 0)
		follows := seq > 1 && st.happened() > m.EventTime+tolerance
		if m.Version != nil {
			follows = when.OnlyByVersion && when.Version[0] > *m.Version
		}
		if follows {
			return max(until, when.NotAfter-1)
		}
		until = max(until, when.NotAfter)
	}
	return maxTime
}

// withStep returns some marks with that of a loss as the last, unless they have its step. counted is set if rules count such steps.
func (m missingStepRecorder) withStep(marks missingstep.Steps, missing *statev1.MissingStep, l missingStepNotice, counted bool) (_ missingstep.Steps, isNew bool) {
	i := marks.Find(missing)
	if m.entry.level < feature.OneStep {
		return marks.With(missing), i < 0
	}
	unnamedAndNegative := l.step.GetAction() == "" && rules.Data(l.step.GetData()).HasNegative()
	missing.MayLower = missing.MayLower || l.mayLower || unnamedAndNegative
	if !l.several {
		missing.Steps = 1
	} else if missing.Request == 0 && len(missing.Actions) == 0 { // the time is only that of the first step
		missing.Until = l.arrived
	}
	switch {
	case i < 0:
		return marks.With(missing), !awaitsCause(marks, l.step.GetRequestId())
	case !missingstep.OnlySameTime(marks[i], missing):
		reusesID := l.several && l.reason == missingstep.Refused
		return marks.Absorbing(i, missing), reusesID
	case counted: // the postings of a transaction share a time, and each needs its own mark
		return marks.With(missing), true
	}
	return marks.Absorbing(i, missing), true // a retry under a new id, or another step
}

// excuseBy gives an instance other marks, and withdraws what the last of them could explain.
func (m missingStepRecorder) excuseBy(rec *instanceRecord, version *specVersionState, marks missingstep.Steps) {
	in, missing := rec.live, marks[len(marks)-1]
	draft := *in
	draft.missing = marks
	if m.entry.level < feature.OneStep { // later levels merge only after the withdrawals
		draft.missing = marks.LegacyBounded()
	}
	x := faultExcuser{m.judge, version, rec.key, in}
	first := x.firstAfter(missing)
	var revision *historyRevision
	inReach := in.migrated < first && !x.anyForgotten(x.earliestBeside(missing)) // a replay knows only the present version and the history
	if inReach && first <= in.seq && m.judge.reordersSteps(version, in) {
		revision = m.judge.revise(rec, version, &draft, in.firstRankFrom(first))
	}
	in.missing = draft.missing
	switch {
	case revision != nil && revision.refused == nil:
		revision.missing = missing.Reason
		m.shard.commitRevision(rec, revision)
	case first <= in.seq:
		x.withdrawSteps(rec, missing)
		x.withdrawPasses(rec, missing, first)
	}
	x.withdrawDeadlines(rec)
	m.mergeIfTooMany(version, in)
	m.shard.storeRecord(rec)
}

// mergeIfTooMany merges two marks of an instance, if it has one too many.
func (m missingStepRecorder) mergeIfTooMany(version *specVersionState, in *instance) {
	if m.entry.level < feature.OneStep {
		in.missing = in.missing.LegacyBounded()
		return
	}
	in.missing = in.missing.Bounded(func() []int64 { return version.timesOfFindings(in) })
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

// recordBeforeInit keeps a mark for an instance that has yet to begin. rec may be nil.
func (m missingStepRecorder) recordBeforeInit(rec *instanceRecord, l missingStepNotice) {
	c := l.step
	if rec == nil {
		crowded := m.shard.records.len()-m.shard.live >= m.shard.retention.maxTombstones()/2 // wrong identifiers must not push out true tombstones
		if crowded || m.shard.erasedBeginnings.mayCover(KeyOf(c.GetKey())) {
			return
		}
		rec = &instanceRecord{key: Key{strings.Clone(c.GetKey().GetNamespace()), strings.Clone(c.GetKey().GetId())}}
	}
	missing := newMissingStep(c, l.reason, l.arrived)
	describeSkipped(rec, missing, c)
	full := len(rec.missingBeforeInit) == missingstep.MaxSteps && m.entry.level < feature.OneStep
	ofEarlierInstance := rec.incarnation|c.GetIncarnation() != 0 && !isSkipped(c) // a source may bring its instance back
	if ofEarlierInstance || full {
		return
	}
	if m.entry.level >= feature.AllHoles { // no specification tells the tolerance yet, or which fields are amounts
		missing.Until = min(missing.Until+int64(spec.DefaultClockTolerance), l.arrived)
		missing.MayLower = rules.Data(c.GetData()).HasNegative()
	}
	for _, name := range scopeOf(c) {
		if specScope(c.GetSpecs()).has(name) {
			missing.Specs = append(missing.Specs, strings.Clone(name))
		}
	}
	if len(missing.Specs) < len(scopeOf(c)) {
		return
	}
	if marks, isNew := m.withStep(rec.missingBeforeInit, missing, l, false); isNew {
		rec.missingBeforeInit, rec.deletedAt = marks.Bounded(func() []int64 { return nil }), m.entry.now
		m.shard.storeRecord(rec)
	}
}

// missingSteps returns where a record keeps its marks.
func (r *instanceRecord) missingSteps() *missingstep.Steps {
	if r.live != nil {
		return &r.live.missing
	}
	return &r.missingBeforeInit
}

// missingFor returns the marks that a new instance of a specification takes over from its identifier.
func (r *instanceRecord) missingFor(name string) (marks missingstep.Steps) {
	for _, m := range r.missingBeforeInit {
		if specScope(m.Specs).has(name) && !slices.Contains(m.Actions, spec.Initialisation) {
			m = proto.CloneOf(m)
			m.Specs = nil
			marks = append(marks, m)
		}
	}
	return marks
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

// excuseByUninserted withdraws the broken rules that a late step could explain, which is about to be taken at the end. It leaves no
// missing step, since the totals are whole from that step on. near is that of placement.
func (m missingStepRecorder) excuseByUninserted(rec *instanceRecord, version *specVersionState, c *statev1.Step, req *stepRequest, near bool) {
	in := rec.live
	if m.active() && !near {
		in.editPossible().Unplaced = true
		m.shard.storeRecord(rec)
	}
	if !m.active() || !version.mayHaveBroken(in) {
		return
	}
	marks, late := in.missing, version.missingStep(in, c, missingstep.TooLate, req.arrived, m.judge.orderTolerance(version, in))
	in.missing = append(slices.Clip(marks), late)
	faultExcuser{m.judge, version, rec.key, in}.withdrawSteps(rec, late)
	in.missing = marks
	m.shard.storeRecord(rec)
}

// mayHaveBroken reports whether a step of an instance may have broken a rule. The state of the rules forgets a rule that a migration
// has changed, but the history keeps its findings.
func (sv *specVersionState) mayHaveBroken(in *instance) bool {
	return in.rules.GetBroken() != 0 || sv.ruleSet.Follows() && in.worst == conformance.Forbidden
}

// MissingStep is a step that an instance lacks.
type MissingStep struct {
	// Action is empty if it is unknown. Reason is that of spexv1.MissingStep.
	Action, Reason string
	// EventTime is zero if it is unknown.
	EventTime time.Time
	// Skipped is that of spexv1.MissingStep.
	Skipped bool
}

// MissingSteps lists the steps that the instance lacks.
func (v *InstanceView) MissingSteps() (list []MissingStep) {
	for _, m := range v.missing {
		if m.Undone != nil { // see LostCommits
			continue
		}
		one := MissingStep{Reason: missingstep.LegacyReason(m.Reason), Skipped: m.Reason == missingstep.Skipped, EventTime: eventTime(m.EventTime)}
		if m.Reason == missingstep.Cause { // the time is that of the step which has named it
			one.EventTime = time.Time{}
		}
		if len(m.Actions) == 1 {
			one.Action = m.Actions[0]
		}
		list = append(list, one)
	}
	return list
}
