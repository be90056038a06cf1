package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rows"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// missingStepRecorder sets and ends the marks of instances that lack a step. See "Missing steps" in doc.go.
type missingStepRecorder struct {
	shard *Shard
	judge *judge.Judge
	entry *machine.EntryInfo
}

func (s *Shard) missingSteps() missingStepRecorder {
	return missingStepRecorder{shard: s, judge: &s.judge, entry: &s.machine.EntryInfo}
}

func (m missingStepRecorder) active() bool {
	return m.entry.Level >= feature.MissingSteps && !m.judge.KeepsArrivalOrder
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
	if !m.active() || judge.FromLog(c) || noStep {
		return
	}
	rec := m.shard.loadRecord(KeyOf(c.GetKey()))
	in := rec.Instance()
	if in == nil {
		m.recordBeforeInit(rec, l)
		return
	}
	otherInstance := c.GetIncarnation() != 0 && c.GetIncarnation() != in.Incarnation
	if otherInstance || refuseOutsideScope(rec, c.GetSpecs()) != nil || !belongsTo(rec, c) || in.Rules.GetEventClock() {
		return
	}
	version := m.judge.Spec(in.Spec)
	missing := version.MissingStep(in, c, l.reason, l.arrived, m.judge.OrderTolerance(version, in))
	if m.entry.Level >= feature.OneStep && missing.EventTime != 0 {
		missing.Until = min(missing.Until, in.LatestTimeOf(missing, version.AgeLimits.Tolerance+int64(c.GetDoubtMillis())*int64(time.Millisecond)))
	}
	describeSkipped(rec, missing, c)
	if marks, isNew := m.withStep(in.Missing, missing, l, version.RuleSet.Counts(c.GetAction())); isNew {
		m.excuseBy(rec, version, marks)
	}
}

// withStep returns some marks with that of a loss as the last, unless they have its step. counted is set if rules count such steps.
func (m missingStepRecorder) withStep(marks missingstep.Steps, missing *statev1.MissingStep, l missingStepNotice, counted bool) (_ missingstep.Steps, isNew bool) {
	i := marks.Find(missing)
	if m.entry.Level < feature.OneStep {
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
func (m missingStepRecorder) excuseBy(rec *judge.InstanceRecord, version *judge.SpecVersionState, marks missingstep.Steps) {
	in, missing := rec.Live, marks[len(marks)-1]
	draft := *in
	draft.Missing = marks
	if m.entry.Level < feature.OneStep { // later levels merge only after the withdrawals
		draft.Missing = marks.LegacyBounded()
	}
	x := judge.FaultExcuser{Judge: m.judge, Version: version, Key: rec.Key, In: in}
	first := x.FirstAfter(missing)
	var revision *judge.HistoryRevision
	inReach := in.Migrated < first && !x.AnyForgotten(x.EarliestBeside(missing)) // a replay knows only the present version and the history
	if inReach && first <= in.Seq && m.judge.ReordersSteps(version, in) {
		revision = m.judge.Revise(rec, version, &draft, in.FirstRankFrom(first))
	}
	in.Missing = draft.Missing
	switch {
	case revision != nil && revision.Refused == nil:
		revision.Missing = missing.Reason
		m.judge.CommitRevision(rec, revision)
	case first <= in.Seq:
		x.WithdrawSteps(rec, missing)
		x.WithdrawPasses(rec, missing, first)
	}
	x.WithdrawDeadlines(rec)
	m.mergeIfTooMany(version, in)
	m.shard.storeRecord(rec)
}

// mergeIfTooMany merges two marks of an instance, if it has one too many.
func (m missingStepRecorder) mergeIfTooMany(version *judge.SpecVersionState, in *judge.Instance) {
	if m.entry.Level < feature.OneStep {
		in.Missing = in.Missing.LegacyBounded()
		return
	}
	in.Missing = in.Missing.Bounded(func() []int64 { return version.TimesOfFindings(in) })
}

// recordBeforeInit keeps a mark for an instance that has yet to begin. rec may be nil.
func (m missingStepRecorder) recordBeforeInit(rec *judge.InstanceRecord, l missingStepNotice) {
	c := l.step
	if rec == nil {
		crowded := m.shard.records.Len()-m.shard.live >= m.shard.retention.maxTombstones()/2 // wrong identifiers must not push out true tombstones
		if crowded || m.shard.erasedBeginnings.mayCover(KeyOf(c.GetKey())) {
			return
		}
		rec = &judge.InstanceRecord{Key: Key{Namespace: strings.Clone(c.GetKey().GetNamespace()), ID: strings.Clone(c.GetKey().GetId())}}
	}
	missing := judge.NewMissingStep(c, l.reason, l.arrived)
	describeSkipped(rec, missing, c)
	full := len(rec.MissingBeforeInit) == missingstep.MaxSteps && m.entry.Level < feature.OneStep
	ofEarlierInstance := rec.Incarnation|c.GetIncarnation() != 0 && !isSkipped(c) // a source may bring its instance back
	if ofEarlierInstance || full {
		return
	}
	if m.entry.Level >= feature.AllHoles { // no specification tells the tolerance yet, or which fields are amounts
		missing.Until = min(missing.Until+int64(spec.DefaultClockTolerance), l.arrived)
		missing.MayLower = rules.Data(c.GetData()).HasNegative()
	}
	for _, name := range scopeOf(c) {
		if machine.SpecScope(c.GetSpecs()).Has(name) {
			missing.Specs = append(missing.Specs, strings.Clone(name))
		}
	}
	if len(missing.Specs) < len(scopeOf(c)) {
		return
	}
	if marks, isNew := m.withStep(rec.MissingBeforeInit, missing, l, false); isNew {
		rec.MissingBeforeInit, rec.DeletedAt = marks.Bounded(func() []int64 { return nil }), m.entry.Now
		m.shard.storeRecord(rec)
	}
}

// excuseByUninserted withdraws the broken rules that a late step could explain, which is about to be taken at the end. It leaves no
// missing step, since the totals are whole from that step on. near is that of placement.
func (m missingStepRecorder) excuseByUninserted(rec *judge.InstanceRecord, version *judge.SpecVersionState, c *statev1.Step, req *judge.StepRequest, near bool) {
	in := rec.Live
	if m.active() && !near {
		in.EditPossible().Unplaced = true
		m.shard.storeRecord(rec)
	}
	if !m.active() || !version.MayHaveBroken(in) {
		return
	}
	marks, late := in.Missing, version.MissingStep(in, c, missingstep.TooLate, req.Arrived, m.judge.OrderTolerance(version, in))
	in.Missing = append(slices.Clip(marks), late)
	judge.FaultExcuser{Judge: m.judge, Version: version, Key: rec.Key, In: in}.WithdrawSteps(rec, late)
	in.Missing = marks
	m.shard.storeRecord(rec)
}

// applyRefusal applies the command RefuseStep.
func (m missingStepRecorder) applyRefusal(c *statev1.RefuseStep) Result {
	step := c.GetStep()
	switch {
	case c.GetMissing() == "":
		m.recordRefused(step, c.GetReason())
		return machine.Refuse(c.GetReason(), "an earlier step of the same instance was refused")
	case !m.active():
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the shard has not reached feature level %d yet: try again", feature.MissingSteps)
	}
	m.shard.extendErasureIfGone(step.GetKey())
	if !m.hasCome(step) {
		m.shard.lazyMigrator().migrateIfDue(m.shard.loadRecord(KeyOf(step.GetKey())))
		m.recordNotice(missingStepNotice{step: step, reason: strings.Clone(c.GetMissing()), arrived: m.entry.Now, several: c.GetSeveral(), mayLower: c.GetHasNegative()})
	}
	return Result{}
}

// recordRefused marks the instance of a refused step. Other reasons say that the step was not meant for this instance, that it
// was meant only under a condition, or that it comes again.
func (m missingStepRecorder) recordRefused(c *statev1.Step, why typesv1.Reason) {
	if !m.active() || cmp.Or(c.GetAction(), c.GetToState()) == "" || rowWaits(c, why) {
		return
	}
	exists := func() bool { return m.shard.loadRecord(KeyOf(c.GetKey())).Instance() != nil }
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
	mayBegin := m.entry.Level >= feature.AllHoles && why != typesv1.Reason_REASON_OUTCOME_UNKNOWN
	if !exists() && !mayBegin {
		return
	}
	if another || !m.hasCome(c) {
		m.recordNotice(missingStepNotice{step: c, reason: missingstep.Refused, arrived: m.entry.Now, several: another})
	}
}

// hasCome reports whether a step has overtaken the news that it is missing.
func (m missingStepRecorder) hasCome(c *statev1.Step) bool {
	rec := m.shard.loadRecord(KeyOf(c.GetKey()))
	if rec.Instance() == nil {
		return false
	}
	e, found := rec.Window.Find(c.GetRequestId())
	h := &rec.Live.History
	return c.GetAction() == spec.Initialisation || found && h.Has(e.Seq) && h.At(e.Seq).T.Action == c.GetAction()
}

// A cause that never comes is a missing step. Nothing tells its action, and it may have had causes of its own. So its mark stands for
// any steps, from the stored step before the cause until the step that has named it.

// recordCauses marks the causes for which a held step of a live instance has waited in vain.
func (m missingStepRecorder) recordCauses(rec *judge.InstanceRecord, st heldStep, ids []string) {
	in := rec.Instance()
	if in == nil || !m.active() || m.entry.Level < feature.AllHoles {
		return
	}
	version := m.judge.Spec(in.Spec)
	for _, id := range ids {
		_, isHeld := m.shard.heldBy(rec.Key).find(id)
		hasArrived := isHeld || id == spec.Initialisation || id == st.cmd.GetRequestId()
		if hasArrived || hasMissingRequest(in.Missing, id) || in.Rules.GetEventClock() {
			continue
		}
		until := min(cmp.Or(st.cmd.GetEventTime(), st.at), st.at)
		earliest := min(until-int64(m.shard.causeTimeout(rec)), remembersRequestsSince(rec))
		if millis, dated := requests.TimeOf(id); dated {
			earliest = min(millis, until/int64(time.Millisecond))*int64(time.Millisecond) - version.AgeLimits.Tolerance
		}
		missingStep := &statev1.MissingStep{
			Reason: missingstep.Cause, Request: unnamedRequest(id), From: in.QuietSince(earliest), EventTime: until,
			Until: in.LatestBefore(st.cmd, until, version.AgeLimits.Tolerance), Seq: in.Seq, MayLower: version.HasNegativeAmounts(in),
		}
		if st.cmd.GetEventTime() == 0 || !m.judge.ReordersSteps(version, in) { // the held step goes to the end
			missingStep.Until = m.entry.Now
		}
		m.excuseBy(rec, version, in.Missing.With(missingStep))
		m.judge.Ledger.CountOne(lostCausesOf(rec), m.entry.Now, m.shard.outcomes.example(rec, st.cmd, ledger.CauseLost))
	}
}

// lostCausesOf returns the key that counts the missing causes of a record's specification.
func lostCausesOf(rec *judge.InstanceRecord) ledger.Key {
	return ledger.OutcomeKey(rec.Key.Namespace, rec.Spec.Name, "", ledger.CauseLost)
}

// uncountArrivedCause takes a step out of that count, if it has ended its mark. was has the marks before the step.
func (m missingStepRecorder) uncountArrivedCause(rec *judge.InstanceRecord, was missingstep.Steps, id string) {
	if awaitsCause(was, id) && !awaitsCause(*rec.MissingSteps(), id) {
		m.judge.Ledger.Withdraw(lostCausesOf(rec), 1)
	}
}

// remembersRequestsSince returns from which time on a live instance knows the request ids of its steps, or 0 if it knows all. A cause from
// before then is no known hole, since it may be a stored step.
func remembersRequestsSince(r *judge.InstanceRecord) int64 {
	if r.Window.Len() < requests.MinRemembered || r.Window.At(0).Incarnation != r.Live.Incarnation {
		return 0
	}
	oldest, h := r.Window.At(0), &r.Live.History
	if !h.Has(oldest.Seq) {
		return oldest.At
	}
	return h.At(oldest.Seq).TimelineStep(0, 0).NotAfter
}

// unnamedRequest returns MissingStep.Request for a step whose action is unknown.
func unnamedRequest(id string) uint64 { return requests.HashOf(requests.Step, "", id) }

// hasMissingRequest reports whether a mark is for the request with an id.
func hasMissingRequest(missingSteps missingstep.Steps, id string) bool {
	return slices.ContainsFunc(missingSteps, func(m *statev1.MissingStep) bool {
		return m.Request == unnamedRequest(id) || len(m.Actions) == 1 && m.Request == requests.HashOf(requests.Step, m.Actions[0], id)
	})
}

// awaitsCause reports whether recordCauses has marked the request with an id.
func awaitsCause(missingSteps missingstep.Steps, id string) bool {
	return slices.ContainsFunc(missingSteps, func(m *statev1.MissingStep) bool {
		return m.Reason == missingstep.Cause && m.Request == unnamedRequest(id)
	})
}

// This file marks what a restore or a recovery has lost.

// unknownAfterRestore is how long after a restore a step of an unknown instance is put down to a lost beginning.
const unknownAfterRestore = int64(7 * 24 * time.Hour)

// lostBeginning reports whether a held step may have waited in vain because Spex has lost the beginning. rec may be nil.
func (m missingStepRecorder) lostBeginning(rec *judge.InstanceRecord, st heldStep) bool {
	if !m.active() || rec != nil && rec.Incarnation != 0 {
		return false
	}
	r := m.shard.restore
	lossy := r.State.GetPhase() == statev1.RestorePhase_RESTORE_PHASE_COMPLETE && r.lostStepsOf(KeyOf(st.cmd.GetKey()))
	byRestore := lossy && r.followed <= st.at && st.at < r.followed+unknownAfterRestore
	byRecovery := r.recovery != nil && st.at < r.recovery.GetEnded()+unknownAfterRestore
	if byRestore || byRecovery {
		return true
	}
	return rec != nil && slices.ContainsFunc(rec.MissingBeforeInit, func(one *statev1.MissingStep) bool {
		shared := len(one.Specs) == 0 || slices.ContainsFunc(one.Specs, scopeOf(st.cmd).Has)
		return shared && slices.Contains(one.Actions, spec.Initialisation)
	})
}

// recordRestored marks an instance if it was under way. A source reads again what a restore has lost, or reports a gap.
func (m missingStepRecorder) recordRestored(rec *judge.InstanceRecord) (marked bool) {
	in := rec.Live
	if in == nil || !m.active() {
		return false
	}
	version := m.judge.Spec(in.Spec)
	onlyOfSources := in.Rules.GetEventClock() || !rec.SharedWithService()
	if version == nil || in.History.Len() == 0 || onlyOfSources {
		return false
	}
	_, expects := rules.Next(in.Rules)
	over := version.IsFinal(in.State) || m.judge.TerminalStatusOf(version, in.State) == judge.IsTerminal
	if over && !expects && !version.RuleSet.Remembers(version.Table().Staying(in.State)) {
		return false
	}
	last := in.History.At(in.Latest())
	from := last.TimelineStep(0, 0).NotAfter
	for _, d := range in.Rules.GetDeadlines() { // what was reported before the backup stands
		if d.Overdue {
			from = max(from, d.Due+1)
		}
	}
	if last.MissedTransitionTimeout() {
		from = max(from, version.TimeoutDueAfter(last)+1)
	}
	in.Missing = in.Missing.With(&statev1.MissingStep{Reason: missingstep.Restore, From: from, Until: m.entry.Now, Seq: in.Seq, MayLower: version.HasNegativeAmounts(in)})
	m.mergeIfTooMany(version, in)
	return true
}

// spex ingest sends the mark for a skipped record where its step would have been. So marks share the batches, the order and the
// confirmations of steps. A mark moves no position, and a mended mapping can still bring its step.

// isSkipped reports whether a command only stands for the step of a skipped record.
func isSkipped(c *statev1.Step) bool { return c.GetObservation().GetReading().GetSkipped() }

// applySkipped applies a command that isSkipped. rec may be nil.
func (m missingStepRecorder) applySkipped(key Key, rec *judge.InstanceRecord, c *statev1.Step) Result {
	if m.entry.Level < feature.AllHoles {
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the shard has not reached feature level %d yet: try again", feature.AllHoles)
	}
	m.shard.extendErasureIfGone(c.GetKey())
	answer := m.shard.noStepAnswer(key, nil, judge.EffectSkipped)
	if m.replaces(rec, c) {
		answer.Reading = m.shard.beginReingest(rec, c)
	}
	if !m.isUnread(key, rec, c) || !m.wouldBeStep(rec, c) {
		return Result{Value: answer}
	}
	m.dropBeforeInit(rec, c)
	if rec == nil || findSkipped(*rec.MissingSteps(), c) < 0 {
		// A record may have more steps than positions. The mark at its last position stands for any number of steps.
		several := c.GetObservation().GetPosition().GetMinor()&judge.EntryBits == judge.EntryBits
		m.recordNotice(missingStepNotice{step: c, reason: missingstep.Skipped, arrived: m.entry.Now, several: several})
		m.entry.Now++ // the entry dates the steps without event times, and the next step comes after the mark
	}
	return Result{Value: answer}
}

// replaces reports whether a second reading judges an identifier anew from a skipped record on. Such a record tells too little to decide
// that the identifier stays.
func (m missingStepRecorder) replaces(rec *judge.InstanceRecord, c *statev1.Step) bool {
	o := c.GetObservation()
	if o.GetReading().GetAgain() == 0 || rec == nil || rec.Positions == nil {
		return false
	}
	return hasOnlyStepsOf(rec, o) && beginsWithinReingest(rec, c) && !m.shard.highWaterMarks.mayBeErased(rec.Key, c)
}

// isUnread reports whether an identifier has had neither a skipped record nor a copy of its event.
func (m missingStepRecorder) isUnread(key Key, rec *judge.InstanceRecord, c *statev1.Step) bool {
	o := c.GetObservation()
	last, read := m.shard.hasRead(key, rec, o, dedupePosition(o))
	if read != positionUnread && last.SkippedRangeOf(o.GetPosition().GetMajor()) < 0 {
		return false
	}
	if rec == nil {
		return true
	}
	_, repeated := rec.Window.Find(c.GetRequestId())
	return !repeated
}

// wouldBeStep reports whether a skipped record could have changed its instance.
func (m missingStepRecorder) wouldBeStep(rec *judge.InstanceRecord, c *statev1.Step) bool {
	o, in := c.GetObservation(), rec.Instance()
	if in == nil {
		return o.GetMode() != statev1.Observation_MODE_SKIP_UNKNOWN || o.GetSourceBehind()
	}
	repeatsState := c.GetAction() == "" && c.GetToState() == in.State && len(in.Missing) == 0
	late := c.GetEventTime() != 0 && c.GetEventTime() < latestEventTime(rec, o.GetPosition().GetSource())
	if repeatsState && !late {
		return m.judge.Spec(in.Spec).RuleSet.Follows() // such rules read the values of any record
	}
	return in.Novelty(c) != rows.Repeated
}

// skippedHash identifies the step of a record by its row, its event or its position, whatever its action and its time are.
func skippedHash(c *statev1.Step) uint64 {
	o, name := c.GetObservation(), c.GetRequestId()
	_, madeUp := requests.TimeOf(name)
	switch at := o.GetPosition(); {
	case o.GetOnce() != nil:
		name = fmt.Sprint("row ", o.Once.Key, " ", o.Once.Ends)
	case at != nil && (madeUp || name == ""):
		return requests.HashOf(requests.Step, at.Source, strconv.FormatUint(at.Major, 36), strconv.FormatUint(at.Minor, 36))
	}
	return unnamedRequest(name)
}

// findSkipped returns the index of the mark that an earlier reading of a record has left for a step, or -1.
func findSkipped(all missingstep.Steps, c *statev1.Step) int {
	o := c.GetObservation()
	if o == nil || !all.Has(missingstep.Skipped) {
		return -1
	}
	hash, at := skippedHash(c), dedupePosition(o)
	return slices.IndexFunc(all, func(m *statev1.MissingStep) bool {
		if m.Reason != missingstep.Skipped || m.Request == 0 {
			return false
		}
		if m.Request == hash {
			return true
		}
		// A mended mapping may have the step in another entry. The marks before the step are those of other steps of its record.
		return o.GetOnce() == nil && sameRecord(m.Position, at) && m.Position.Minor >= at.Minor
	})
}

func sameRecord(a, b *typesv1.Position) bool {
	sameMajor := a != nil && b != nil && a.Major == b.Major
	return sameMajor && a.Minor|judge.EntryBits == b.Minor|judge.EntryBits && a.Source == b.Source
}

// liesBefore reports whether the record of a mark comes before a position of its source. Without positions, the arrival tells.
func liesBefore(m *statev1.MissingStep, at *typesv1.Position) bool {
	if m.Position.GetSource() != at.GetSource() {
		return false
	}
	return at == nil || !positionOf(m.Position, "", 0).Covers(positionOf(at, "", 0))
}

// describeSkipped completes a new mark, if it is that of a skipped record. Without a time, the record has happened after the record
// before it, and passSkipped will tell until when.
func describeSkipped(r *judge.InstanceRecord, m *statev1.MissingStep, c *statev1.Step) {
	if !isSkipped(c) {
		return
	}
	o := c.GetObservation()
	m.Request, m.Event = skippedHash(c), 0 // two records with one action and time are two steps
	m.Position, m.Again = proto.CloneOf(o.GetPosition()), o.GetReading().GetAgain()
	if m.Position != nil {
		m.Position.Source = strings.Clone(m.Position.Source)
	}
	switch own, known := r.Positions.Of(m.Position.GetSource()); {
	case c.GetEventTime() != 0:
	case known:
		m.From = cmp.Or(own.EventTime, m.From)
	case r.Live != nil:
		m.From = cmp.Or(latestEventTime(r, m.Position.GetSource()), m.From)
	default:
		m.From = 0
	}
}

// dropBeforeInit ends the marks of an identifier without an instance whose records are being read again. A record that is still skipped
// sets its mark anew. rec may be nil.
func (m missingStepRecorder) dropBeforeInit(rec *judge.InstanceRecord, c *statev1.Step) {
	if rec == nil || !rec.MissingBeforeInit.Has(missingstep.Skipped) {
		return
	}
	o := c.GetObservation()
	at, hash := dedupePosition(o), skippedHash(c)
	rec.MissingBeforeInit = slices.DeleteFunc(slices.Clone(rec.MissingBeforeInit), func(old *statev1.MissingStep) bool {
		if old.Position == nil || o.GetOnce() != nil {
			return old.Reason == missingstep.Skipped && old.Request == hash
		}
		ofEarlierRun := old.Again < o.GetReading().GetAgain() && sameMapping(old.Position.Source, at.GetSource())
		comesAgain := sameRecord(old.Position, at) || at.GetGlobal() && old.Position.Source == at.Source
		return old.Request == hash || ofEarlierRun || comesAgain && !liesBefore(old, at)
	})
	m.shard.storeRecord(rec)
}

// passSkipped prepares the marks of skipped records for a new observation. Marks without a time have happened before the next record
// of their source. rec may be nil.
func (m missingStepRecorder) passSkipped(rec *judge.InstanceRecord, c *statev1.Step) {
	if rec == nil || !rec.MissingSteps().Has(missingstep.Skipped) {
		return
	}
	m.dropBeforeInit(rec, c)
	if c.GetEventTime() == 0 {
		return
	}
	until := c.GetEventTime() - 1
	if in := rec.Live; in != nil { // a mark stays after the steps that have arrived before it
		until = max(until, judge.FaultExcuser{In: in}.Since(in.Latest()))
	}
	at, all := dedupePosition(c.GetObservation()), rec.MissingSteps()
	for i, old := range *all {
		untimed := old.Reason == missingstep.Skipped && old.EventTime == 0 && old.Request != 0
		if !untimed || old.Until <= until || !liesBefore(old, at) {
			continue
		}
		bounded := proto.CloneOf(old)
		bounded.From, bounded.Until = min(old.From, until), until
		*all = slices.Replace(slices.Clone(*all), i, i+1, bounded)
		m.shard.storeRecord(rec)
	}
}
