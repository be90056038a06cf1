package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// missingStepRecorder records the steps that have happened but are not stored, and withdraws the findings that they could explain. It has
// no state of its own: each such step gets an entry in Instance.Missing, or in InstanceRecord.MissingBeforeInit while there is no instance.
// See "Missing steps" in the comments of this package and of package judge.
//
// An entry is no step of the history, and takes no sequence number. A request that is reported missing twice gets one entry, and an
// instance keeps at most missingstep.MaxSteps entries.
//
// Take unpaid --[pay]-> paid --[ship]-> shipped. An unpaid order gets "ship, at 10:03", which is forbidden. Then a client reports that it
// has dropped "pay, at 10:01". The recorder adds an entry for pay and has ship judged again, which leaves only a possible deviation.
type missingStepRecorder struct {
	shard *Shard
	judge *judge.Judge
	entry *machine.EntryInfo
}

func (s *Shard) missingSteps() missingStepRecorder {
	return missingStepRecorder{shard: s, judge: &s.judge, entry: &s.machine.EntryInfo}
}

// active reports whether the shard records missing steps. It does from feature.MissingSteps on, except in a dry run.
func (m missingStepRecorder) active() bool {
	return m.entry.Level >= feature.MissingSteps && !m.judge.KeepsArrivalOrder
}

// missingStepNotice is the news that a step is missing.
type missingStepNotice struct {
	// step has what is known of the missing step.
	step *statev1.Step
	// reason says why the step is missing, such as missingstep.Refused. arrived is when the step reached the shard or, if it never did,
	// when the news of it did.
	reason  string
	arrived int64
	// several is set if the notice may stand for more than one missing step, since further ones cannot be told apart from this one.
	several bool
	// mayLower is set if the missing step had a negative number in its data, and so may have lowered a sum that a rule keeps. The notice
	// does not carry the data itself.
	mayLower bool
	// timeUnknown is set if the missing step has an event time that nobody can read. Unlike a step without one, it is not dated by its
	// arrival: it may have happened at any time until then, also before the stored steps.
	timeUnknown bool
}

// recordStep records that the one step c has happened but is not stored, so that the faults which it could explain are not held against its
// instance. reason says why, such as missingstep.Refused, and arrived is when the step reached the shard.
func (m missingStepRecorder) recordStep(c *statev1.Step, reason string, arrived int64) {
	m.recordNotice(missingStepNotice{step: c, reason: reason, arrived: arrived})
}

// recordNotice adds an entry for a missing step to its instance, or to its identifier if there is no instance, and withdraws the findings
// that the step could explain. It ignores a request that would have been no step, a step of an event log, a step that is meant for another
// instance, and one whose sender may not write the instance.
func (m missingStepRecorder) recordNotice(notice missingStepNotice) {
	c := notice.step
	mode := c.GetObservation().GetMode()
	onlyCreates := mode == statev1.Observation_MODE_BEGINS && c.GetAction() == "" && !c.GetObservation().GetReading().GetWholeHistory()
	noStep := mode > statev1.Observation_MODE_BEGINS || onlyCreates
	if !m.active() || judge.FromLog(c) || noStep {
		return
	}
	rec := m.shard.loadRecord(machine.KeyOf(c.GetKey()))
	in := rec.Instance()
	if in == nil {
		m.recordBeforeInit(rec, notice)
		return
	}
	otherInstance := c.GetIncarnation() != 0 && c.GetIncarnation() != in.Incarnation
	if otherInstance || refuseOutsideScope(rec, c.GetSpecs()) != nil || !belongsTo(rec, c) || in.Rules.GetEventClock() {
		return
	}
	version := m.judge.Spec(in.Spec)
	missing := version.MissingStepOf(in, c, notice.reason, notice.arrived, m.judge.CloseStepCriteria(version, in))
	if m.entry.Level >= feature.OneStep && missing.EventTime != 0 {
		missing.Until = min(missing.Until, in.LatestTimeOfMissing(missing, version.TimeSettings.Tolerance+int64(c.GetDoubtMillis())*int64(time.Millisecond)))
	}
	completeSkippedEntry(rec, missing, c, m.entry.Level)
	if entries, isNew := m.withEntry(in.Missing, missing, notice, version.RuleSet.Counts(c.GetAction())); isNew {
		m.excuseBy(rec, version, entries)
	}
}

// withEntry adds a newly missing step to entries, the missing steps of an identifier. In the result it comes last, on its own or merged
// with an entry that may be for the same step. isNew is false if the step was recorded already: the caller then ignores the result. The
// parameter missing is the new entry, which withEntry also completes from the notice. counted is set if rules remember steps with its
// action, as in a total.
func (m missingStepRecorder) withEntry(
	entries missingstep.Steps, missing *statev1.MissingStep, notice missingStepNotice, counted bool,
) (_ missingstep.Steps, isNew bool) {
	if notice.timeUnknown {
		missing.From, missing.Seq = 0, 0
	}
	i := entries.Find(missing)
	if m.entry.Level < feature.OneStep {
		return entries.With(missing), i < 0
	}
	unnamedAndNegative := notice.step.GetAction() == "" && rules.Data(notice.step.GetData()).HasNegative()
	missing.MayLower = missing.MayLower || notice.mayLower || unnamedAndNegative
	if !notice.several {
		missing.Steps = 1
	} else if missing.Request == 0 && len(missing.Actions) == 0 { // the event time is only that of the first of several steps
		missing.Until = notice.arrived
	}
	switch {
	case i < 0:
		return entries.With(missing), !awaitsCause(entries, notice.step.GetRequestId())
	case !missingstep.OnlySameTime(entries[i], missing):
		reusesID := notice.several && notice.reason == missingstep.Refused
		return entries.Absorbing(i, missing), reusesID
	case counted: // steps of one transaction share a time, and a rule's total needs an entry for each
		return entries.With(missing), true
	}
	return entries.Absorbing(i, missing), true // only the times agree: a retry under a new request id, or another step
}

// excuseBy makes entries the list of a live instance's missing steps, withdraws the findings that the last of them could explain, and
// stores the instance. It replays the steps after that missing step if it can, and otherwise withdraws their findings directly.
func (m missingStepRecorder) excuseBy(rec *judge.InstanceRecord, version *judge.SpecVersionState, entries missingstep.Steps) {
	in, missing := rec.Live, entries[len(entries)-1]
	draft := *in
	draft.Missing = entries
	if m.entry.Level < feature.OneStep { // later feature levels merge excess entries only after findings are withdrawn
		draft.Missing = entries.LegacyBounded()
	}
	x := judge.FaultExcuser{Judge: m.judge, Version: version, Key: rec.Key, In: in}
	first := x.FirstSeqAfterMissing(missing)
	revision := m.judge.ReviseMissedBeginning(rec, version, draft)
	// A replay cannot reach the steps from before a migration, nor those that have left the history.
	inReach := in.Migrated < first && !x.AnyForgotten(x.EarliestRecentMissing(missing))
	mayReplay := inReach && first <= in.Seq && m.judge.ReordersSteps(version, in)
	if revision == nil && mayReplay {
		revision = m.judge.Revise(rec, version, &draft, in.FirstRankFrom(first))
	}
	in.Missing = draft.Missing
	switch {
	case revision != nil && revision.Refused == nil:
		revision.MissingReason = missing.Reason
		m.judge.CommitRevision(rec, revision)
	case first <= in.Seq, in.BeganUndated():
		x.WithdrawSteps(rec, missing)
		x.UncheckPassedRules(rec, missing, first)
	}
	x.WithdrawDeadlines(rec)
	m.mergeIfTooMany(version, in)
	m.shard.storeRecord(rec)
}

// mergeIfTooMany keeps the list of an instance's missing steps bounded: if it has more than missingstep.MaxSteps entries, two are merged.
func (m missingStepRecorder) mergeIfTooMany(version *judge.SpecVersionState, in *judge.Instance) {
	if m.entry.Level < feature.OneStep {
		in.Missing = in.Missing.LegacyBounded()
		return
	}
	in.Missing = in.Missing.Bounded(func() []int64 { return version.TimesOfFindings(in) })
}

// recordBeforeInit records a missing step for an identifier without an instance, so that the instance gets it when it begins. Until then
// the identifier's record is kept like a tombstone. rec may be nil.
func (m missingStepRecorder) recordBeforeInit(rec *judge.InstanceRecord, notice missingStepNotice) {
	c := notice.step
	if rec == nil {
		// Steps with mistaken ids must not push out real tombstones.
		crowded := m.shard.records.Len()-m.shard.liveCount >= m.shard.retention.maxTombstones()/2
		if crowded || m.shard.erasedInitRequests.mayHaveErased(machine.KeyOf(c.GetKey())) {
			return
		}
		rec = &judge.InstanceRecord{Key: machine.Key{Namespace: strings.Clone(c.GetKey().GetNamespace()), ID: strings.Clone(c.GetKey().GetId())}}
	}
	missing := judge.NewMissingStep(c, notice.reason, notice.arrived)
	completeSkippedEntry(rec, missing, c, m.entry.Level)
	full := len(rec.MissingBeforeInit) == missingstep.MaxSteps && m.entry.Level < feature.OneStep
	// A record that spex ingest could not map is an exception: its source may bring an ended instance back.
	ofEarlierInstance := rec.Incarnation|c.GetIncarnation() != 0 && !isSkipped(c)
	if ofEarlierInstance || full {
		return
	}
	if m.entry.Level >= feature.AllHoles { // without an instance, the clock tolerance and the fields that rules sum are unknown
		missing.Until = min(missing.Until+int64(spec.DefaultClockTolerance), notice.arrived)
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
	if entries, isNew := m.withEntry(rec.MissingBeforeInit, missing, notice, false); isNew {
		rec.MissingBeforeInit, rec.DeletedAt = entries.Bounded(func() []int64 { return nil }), m.entry.Now
		m.shard.storeRecord(rec)
	}
}

// excuseByUninserted handles a late step that cannot be inserted where it happened, and is about to be appended to the history instead. It
// withdraws the findings of broken rules that the step could explain. It records no missing step, since the rules' totals include the step
// from now on. Unless it is late only within the clock tolerance, the instance also remembers that it has a step out of order.
func (m missingStepRecorder) excuseByUninserted(
	rec *judge.InstanceRecord, version *judge.SpecVersionState, c *statev1.Step, req *judge.StepRequest, withinTolerance bool,
) {
	in := rec.Live
	if m.active() && !withinTolerance {
		in.EditPossible().Unplaced = true
		m.shard.storeRecord(rec)
	}
	if !m.active() || !version.MayHaveBroken(in) {
		return
	}
	entries, late := in.Missing, version.MissingStepOf(in, c, missingstep.TooLate, req.Arrived, m.judge.CloseStepCriteria(version, in))
	in.Missing = append(slices.Clip(entries), late)
	judge.FaultExcuser{Judge: m.judge, Version: version, Key: rec.Key, In: in}.WithdrawSteps(rec, late)
	in.Missing = entries
	m.shard.storeRecord(rec)
}

// applyRefusal applies the command RefuseStep, which has two uses. It refuses a step because an earlier step of its instance was refused,
// and records it as missing like any refused step. Or, if the command's field Missing gives a reason, it only records as missing a step
// that has reached no shard.
func (m missingStepRecorder) applyRefusal(c *statev1.RefuseStep) machine.Result {
	step := c.GetStep()
	switch {
	case c.GetMissing() == "":
		m.recordRefused(step, c.GetReason())
		return machine.Refuse(c.GetReason(), "an earlier step of the same instance was refused")
	case !m.active():
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the shard has not reached feature level %d yet: try again", feature.MissingSteps)
	}
	m.shard.extendErasureIfGone(step.GetKey())
	if !m.hasArrived(step) {
		m.shard.lazyMigrator().migrateIfDue(m.shard.loadRecord(machine.KeyOf(step.GetKey())))
		m.recordNotice(missingStepNotice{
			step:        step,
			reason:      strings.Clone(c.GetMissing()),
			arrived:     m.entry.Now,
			several:     c.GetSeveral(),
			mayLower:    c.GetHasNegative(),
			timeUnknown: c.GetTimeUnknown() && m.entry.Level >= feature.UnknownTimes,
		})
	}
	return machine.Result{}
}

// recordRefused records a refused step as missing, if the reason of the refusal, the parameter why, means that the instance lacks it. The
// other reasons say that the step was not meant for this instance, that it was meant only under a condition, or that it will be sent again.
func (m missingStepRecorder) recordRefused(c *statev1.Step, why typesv1.Reason) {
	if !m.active() || cmp.Or(c.GetAction(), c.GetToState()) == "" || rowWaits(c, why) {
		return
	}
	exists := func() bool { return m.shard.loadRecord(machine.KeyOf(c.GetKey())).Instance() != nil }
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
	if another || !m.hasArrived(c) {
		m.recordNotice(missingStepNotice{step: c, reason: missingstep.Refused, arrived: m.entry.Now, several: another})
	}
}

// hasArrived reports whether a step is stored already, and so has overtaken the news that it is missing.
func (m missingStepRecorder) hasArrived(c *statev1.Step) bool {
	rec := m.shard.loadRecord(machine.KeyOf(c.GetKey()))
	if rec.Instance() == nil {
		return false
	}
	e, found := rec.Window.Find(c.GetRequestId())
	h := &rec.Live.History
	return c.GetAction() == spec.Initialisation || found && h.Has(e.Seq) && h.At(e.Seq).T.Action == c.GetAction()
}

// A held step waits for an earlier step that it names as its cause. A cause that never comes is a missing step. Nothing tells its action,
// and it may have had causes of its own. So its entry stands for any steps, from the stored step before the cause until the held step.
// A cause that would explain a fault gets its entry before the hold ends. That entry also stands for the held step itself.

// recordCauses records as missing, and counts, the causes for which the held step st of a live instance has waited in vain. ids are their
// request ids.
func (m missingStepRecorder) recordCauses(rec *judge.InstanceRecord, st heldStep, ids []string) {
	if rec.Instance() == nil || !m.active() || m.entry.Level < feature.AllHoles {
		return
	}
	for _, id := range ids {
		if entry := m.entryForCause(rec, st, id); entry != nil {
			m.excuseBy(rec, m.judge.Spec(rec.Live.Spec), rec.Live.Missing.With(entry))
		} else if !m.endWaitForCause(rec, id) {
			continue
		}
		m.judge.Ledger.CountOne(lostCausesKey(rec), m.entry.Now, m.shard.outcomes.exampleOf(rec, st.cmd, ledger.CauseLost))
	}
}

// endWaitForCause records that no step is held any more for the cause with a request id. It reports whether the instance had an entry for
// that cause from during the hold.
func (m missingStepRecorder) endWaitForCause(rec *judge.InstanceRecord, id string) bool {
	in := rec.Live
	i := indexOfCause(in.Missing, id)
	if i < 0 || !in.Missing[i].HeldFor {
		return false
	}
	in.Missing = slices.Clone(in.Missing)
	in.Missing[i] = proto.CloneOf(in.Missing[i])
	in.Missing[i].HeldFor = false
	m.shard.storeRecord(rec)
	return true
}

// recordAwaitedCauses records as missing the causes for which the held steps of a live instance still wait, if they may explain one of
// its faults. Otherwise a step that overtakes a held one would be a deviation until the hold ends. It records a cause only if a replay can
// take the excuse back when that cause arrives. arriving is the request id of the step that is being applied, or empty. rec may be nil.
func (m missingStepRecorder) recordAwaitedCauses(rec *judge.InstanceRecord, arriving string) {
	in := rec.Instance()
	mayHaveFault := in != nil && (in.Deviations != nil || in.Awaiting > 0 && m.entry.Level >= feature.LearnedOrder)
	if !mayHaveFault || m.entry.Level < feature.AwaitedCauses {
		return
	}
	x := judge.FaultExcuser{Judge: m.judge, Version: m.judge.Spec(in.Spec), Key: rec.Key, In: in}
	for _, st := range m.shard.heldStepsOf(rec.Key).all() {
		hasArrivalTime := m.entry.Level >= feature.ArrivalTimes && st.cmd.GetObservation().GetPosition() == nil
		mayBeEarlier := st.cmd.GetEventTime() != 0 || hasArrivalTime && st.arrived < in.UpdatedAt()
		if !mayBeEarlier || !judge.MayMove(st.cmd) || !scopeOf(st.cmd).Has(in.Spec.Name) {
			continue
		}
		for _, id := range judge.WithoutID(m.shard.findCauses(rec, st.cmd).missing, arriving) {
			entry := m.entryForCause(rec, st, id)
			if entry != nil && st.cmd.GetEventTime() == 0 { // only the steps that arrive later have overtaken it
				entry.From = st.arrived + 1
			}
			if entry != nil && x.MayExcuseUntilArrival(entry) {
				entry.HeldFor = true
				m.excuseBy(rec, x.Version, in.Missing.With(entry))
			}
		}
	}
}

// entryForCause returns the missing step for the request with the given id, which the held step st names as its cause. It returns nil if
// that request has arrived, or is recorded as missing.
func (m missingStepRecorder) entryForCause(rec *judge.InstanceRecord, st heldStep, id string) *statev1.MissingStep {
	in, version := rec.Live, m.judge.Spec(rec.Live.Spec)
	_, isHeld := m.shard.heldStepsOf(rec.Key).find(id)
	hasArrived := isHeld || id == spec.Initialisation || id == st.cmd.GetRequestId()
	if hasArrived || hasMissingRequest(in.Missing, id) || in.Rules.GetEventClock() {
		return nil
	}
	until := min(cmp.Or(st.cmd.GetEventTime(), st.arrived), st.arrived)
	earliest := min(until-int64(m.shard.causeTimeout(rec)), remembersRequestsSince(rec))
	if millis, dated := requests.TimeOf(id); dated {
		earliest = min(millis, until/int64(time.Millisecond))*int64(time.Millisecond) - version.TimeSettings.Tolerance
	}
	entry := &statev1.MissingStep{
		Reason: missingstep.Cause, Request: unnamedRequestHash(id), From: in.QuietSince(earliest), EventTime: until,
		Until: in.LatestTimeBeforeHeld(st.cmd, until, version.TimeSettings.Tolerance), Seq: in.Seq, MayLower: version.HasNegativeAmounts(in),
	}
	if st.cmd.GetEventTime() == 0 || !m.judge.ReordersSteps(version, in) { // the held step will be appended, not inserted by its time
		entry.Until = m.entry.Now
	}
	return entry
}

// lostCausesKey returns the key under which the ledger counts the causes that held steps have waited for in vain, for the specification of
// the instance in rec.
func lostCausesKey(rec *judge.InstanceRecord) ledger.Key {
	return ledger.OutcomeKey(rec.Key.Namespace, rec.Spec.Name, "", ledger.CauseLost)
}

// uncountArrivedCause corrects the ledger when a step arrives after all, for which a held step had waited in vain: it takes the step out of
// the count of causes that never came. id is the step's request id. The parameter before has the instance's missing steps from before the
// step was applied.
func (m missingStepRecorder) uncountArrivedCause(rec *judge.InstanceRecord, before missingstep.Steps, id string) {
	i := indexOfCause(before, id)
	if i >= 0 && !before[i].HeldFor && !awaitsCause(*rec.MissingSteps(), id) {
		m.judge.Ledger.Withdraw(lostCausesKey(rec), 1)
	}
}

// remembersRequestsSince returns from which time on a live instance knows the request ids of its steps, or 0 if it knows all. If a held
// step names a cause from before then, that is not known to be missing: it may be a stored step whose id is forgotten.
func remembersRequestsSince(r *judge.InstanceRecord) int64 {
	if r.Window.Len() < settings.MinRemembered || r.Window.At(0).Incarnation != r.Live.Incarnation {
		return 0
	}
	oldest, h := r.Window.At(0), &r.Live.History
	if !h.Has(oldest.Seq) {
		return oldest.At
	}
	return h.At(oldest.Seq).TimelineStep(0, 0).NotAfter
}

// unnamedRequestHash returns the hash of a request id by which a missing step is recognised when it arrives after all, if its action is
// unknown. It is stored in MissingStep.Request.
func unnamedRequestHash(id string) uint64 { return requests.HashOf(requests.Step, "", id) }

// hasMissingRequest reports whether the step with a request id is among an instance's missing steps, for any reason.
func hasMissingRequest(missingSteps missingstep.Steps, id string) bool {
	return slices.ContainsFunc(missingSteps, func(m *statev1.MissingStep) bool {
		return m.Request == unnamedRequestHash(id) || len(m.Actions) == 1 && m.Request == requests.HashOf(requests.Step, m.Actions[0], id)
	})
}

// awaitsCause reports whether the step with a request id is among an instance's missing steps because a held step has named it as its
// cause, and has waited for it in vain.
func awaitsCause(missingSteps missingstep.Steps, id string) bool {
	return indexOfCause(missingSteps, id) >= 0
}

// indexOfCause returns the index of the entry for the cause with a request id, or -1.
func indexOfCause(missingSteps missingstep.Steps, id string) int {
	return slices.IndexFunc(missingSteps, func(m *statev1.MissingStep) bool {
		return m.Reason == missingstep.Cause && m.Request == unnamedRequestHash(id)
	})
}

// A restore from a backup, or the recovery of a shard, may lose the newest steps of any instance, and the beginnings of others.

// unknownAfterRestore is how long after a restore or a recovery the shard assumes, when a step names an unknown instance, that it may
// itself have lost the beginning of that instance.
const unknownAfterRestore = int64(7 * 24 * time.Hour)

// mayHaveLostBeginning reports whether a held step may have waited in vain for its instance because Spex has lost the beginning: in a
// recent restore or recovery, or as a step that is recorded as missing. rec may be nil.
func (m missingStepRecorder) mayHaveLostBeginning(rec *judge.InstanceRecord, st heldStep) bool {
	if !m.active() || rec != nil && rec.Incarnation != 0 {
		return false
	}
	if m.shard.restore.mayLackInstance(machine.KeyOf(st.cmd.GetKey()), st.arrived) {
		return true
	}
	return rec != nil && slices.ContainsFunc(rec.MissingBeforeInit, func(one *statev1.MissingStep) bool {
		shared := len(one.Specs) == 0 || slices.ContainsFunc(one.Specs, scopeOf(st.cmd).Has)
		return shared && slices.Contains(one.Actions, spec.Initialisation)
	})
}

// lostBeforeBeginning returns the entry for the steps that a restore or a recovery may have lost together with an earlier beginning of the
// live instance of rec, or nil. A program may begin a voucher before each step, and nothing tells its second beginning from a first one.
// But such a beginning comes right before its step. A source is read again, or reports a gap.
func (m missingStepRecorder) lostBeforeBeginning(rec *judge.InstanceRecord, arrival judge.Arrival) *statev1.MissingStep {
	in, restore := rec.Live, &m.shard.restore
	beganSince := in.CreatedAt >= restore.Ended && restore.mayLackInstance(rec.Key, in.CreatedAt)
	if !beganSince || m.entry.Level < feature.SecondBeginnings || in.Missing.Has(missingstep.Restore) {
		return nil
	}
	onlyOfSources := !rec.SharedWithService() || rec.Positions == nil && arrival.Position != nil
	if onlyOfSources || in.Rules.GetEventClock() || in.Adopted {
		return nil
	}
	h, version := &in.History, m.judge.Spec(in.Spec)
	if h.Has(1) && h.Has(2) && h.At(2).Happened()-h.At(1).Happened() > version.TimeSettings.Tolerance {
		return nil
	}
	return &statev1.MissingStep{Reason: missingstep.Restore, Until: restore.Ended, Seq: 1, MayLower: version.HasNegativeAmounts(in)}
}

// recordRestored gives an instance a missing step that stands for any steps that a restore or a recovery may have lost, and reports whether
// it did. The caller stores the record. A finished instance gets none, unless further steps could matter to its rules. Nor does an instance
// that only sources report on: a source reads again what was lost, or reports a gap.
func (m missingStepRecorder) recordRestored(rec *judge.InstanceRecord) (recorded bool) {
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
	for _, d := range in.Rules.GetDeadlines() { // a deadline that was reported before the backup is not withdrawn
		if d.Overdue {
			from = max(from, d.Due+1)
		}
	}
	if last.MissedTransitionTimeout() {
		from = max(from, version.TimeoutDueAfter(last)+1)
	}
	in.Missing = in.Missing.With(&statev1.MissingStep{
		Reason:   missingstep.Restore,
		From:     from,
		Until:    m.entry.Now,
		Seq:      in.Seq,
		MayLower: version.HasNegativeAmounts(in),
	})
	m.mergeIfTooMany(version, in)
	return true
}

// doubtUnsettled goes through the instances with a report in a restored backup that is newer than since. Their findings had not settled, so
// a late step that would have withdrawn them may be among the lost ones.
func (m missingStepRecorder) doubtUnsettled(reports []*statev1.ReportRecord, since int64) {
	if m.entry.Level < feature.UnsettledRestored {
		return
	}
	seen := map[machine.Key]bool{}
	for _, r := range reports {
		key := machine.StepRefOf(r.GetStep()).Key
		if r.GetTime() <= since || seen[key] || !m.shard.restore.mayLackStepsOf(key) {
			continue
		}
		seen[key] = true
		m.excuseByLateSteps(m.shard.loadRecord(key), since)
	}
}

// excuseByLateSteps gives an instance the entry of lateStepsSince, if that explains one of its faults. rec may be nil.
func (m missingStepRecorder) excuseByLateSteps(rec *judge.InstanceRecord, since int64) {
	in := rec.Instance()
	if in == nil || in.Deviations == nil || !rec.SharedWithService() {
		return
	}
	version, late := m.judge.Spec(in.Spec), lateStepsSince(in, since)
	if late == nil || !m.judge.ReordersSteps(version, in) {
		return
	}
	late.MayLower = version.HasNegativeAmounts(in)
	draft := *in
	draft.Missing = in.Missing.With(late)
	revision := m.judge.Revise(rec, version, &draft, in.History.Rank(late.Seq)+1)
	if revision != nil && revision.ClearsFault(m.entry.Level) {
		m.excuseBy(rec, version, draft.Missing)
	}
}

// lateStepsSince returns the entry for any steps that happened before those that an instance has stored since a time, and were still on
// their way. It returns nil if one thread took all these steps and the one before them, since nothing then shows another sender.
func lateStepsSince(in *judge.Instance, since int64) *statev1.MissingStep {
	h := &in.History
	order := h.UpTo(in.Latest(), h.Len())
	first := slices.IndexFunc(order, func(seq uint64) bool { return h.At(seq).Time > since })
	if first < 0 {
		return nil
	}
	order = order[max(first-1, 0):]
	before, last := h.At(order[0]), h.At(in.Latest())
	if !slices.ContainsFunc(order[1:], func(seq uint64) bool { return !h.At(seq).Stamp.SameThread(before.Stamp) }) {
		return nil
	}
	from, until := before.TimelineStep(0, 0).NotAfter, last.TimelineStep(0, 0).NotAfter
	return &statev1.MissingStep{Reason: missingstep.Restore, From: from, Until: max(from, until), Seq: order[0]}
}

// A skipped record is a record of a source that spex ingest could not map. In place of its step, ingest sends a command that records the
// step as missing, and that is batched, ordered and confirmed like a step. The command does not advance the identifier's position in the
// source, so a mended mapping can still bring the step.

// isSkipped reports whether a command only stands for the step of a record that spex ingest could not map.
func isSkipped(c *statev1.Step) bool { return c.GetObservation().GetReading().GetSkipped() }

// applySkipped applies the command that stands for a source's record which spex ingest could not map. It records the step as missing,
// unless that record was read before or would have changed nothing. rec, the identifier's record in the shard, may be nil.
func (m missingStepRecorder) applySkipped(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step) machine.Result {
	if m.entry.Level < feature.AllHoles {
		return machine.Refuse(typesv1.Reason_REASON_UNAVAILABLE, "the shard has not reached feature level %d yet: try again", feature.AllHoles)
	}
	m.shard.extendErasureIfGone(c.GetKey())
	answer := m.shard.noStepAnswer(key, nil, judge.EffectSkipped)
	if m.reingestReplaces(rec, c) {
		answer.Reading = m.shard.beginReingest(rec, c)
	}
	if !m.isUnread(key, rec, c) || !m.wouldBeStep(rec, c) {
		return machine.Result{Value: answer}
	}
	m.dropSkippedBeforeInit(rec, c)
	if rec == nil || findSkipped(*rec.MissingSteps(), c) < 0 {
		// The steps of one source record are numbered in a few bits of the position. The highest number stands for any number of steps.
		several := c.GetObservation().GetPosition().GetMinor()&positions.EntryBits == positions.EntryBits
		m.recordNotice(missingStepNotice{step: c, reason: missingstep.Skipped, arrived: m.entry.Now, several: several})
		m.entry.Now++ // steps without event times are dated by this clock, and the next one must come after the missing step
	}
	return machine.Result{Value: answer}
}

// reingestReplaces reports whether a re-ingest may replace the instance in rec, so that all its source records are judged anew. c stands
// for the first of them, which spex ingest could not map. If the answer is no, a later source record decides: an unmapped one tells too
// little to decide that the instance stays.
func (m missingStepRecorder) reingestReplaces(rec *judge.InstanceRecord, c *statev1.Step) bool {
	o := c.GetObservation()
	if o.GetReading().GetAgain() == 0 || rec == nil || rec.Positions == nil {
		return false
	}
	return hasOnlyStepsOf(rec, o) && beginsWithinReingest(rec, c) && !m.shard.highWaterMarks.mayBeErased(rec.Key, c)
}

// isUnread reports whether a source record that spex ingest could not map, for which c stands, is new to its identifier: the identifier has
// seen neither its position nor a copy of its event.
func (m missingStepRecorder) isUnread(key machine.Key, rec *judge.InstanceRecord, c *statev1.Step) bool {
	o := c.GetObservation()
	last, read := m.shard.lookUpPosition(key, rec, o, positions.ForDedupe(o))
	if read != positionUnread && last.SkippedRangeOf(o.GetPosition().GetMajor()) < 0 {
		return false
	}
	if rec == nil {
		return true
	}
	_, repeated := rec.Window.Find(c.GetRequestId())
	return !repeated
}

// wouldBeStep reports whether a source record that spex ingest could not map, for which c stands, could have changed its instance if it had
// been mapped. rec may be nil.
func (m missingStepRecorder) wouldBeStep(rec *judge.InstanceRecord, c *statev1.Step) bool {
	o, in := c.GetObservation(), rec.Instance()
	if in == nil {
		return o.GetMode() != statev1.Observation_MODE_SKIP_UNKNOWN || o.GetSourceBehind()
	}
	repeatsState := c.GetAction() == "" && c.GetToState() == in.State && len(in.Missing) == 0
	late := c.GetEventTime() != 0 && c.GetEventTime() < latestEventTime(rec, o.GetPosition().GetSource())
	if repeatsState && !late {
		return m.judge.Spec(in.Spec).RuleSet.Follows() // rules with previous values read even a record that is no step
	}
	return in.Novelty(c) != judge.RowRepeated
}

// skippedHash returns the hash by which a source record that spex ingest could not map is recognised if it is read again, so that its
// missing step can end. It goes by the key of the database row, the id of the event, or the position, and not by action or time, which a
// mended mapping may change.
func skippedHash(c *statev1.Step) uint64 {
	o, name := c.GetObservation(), c.GetRequestId()
	_, madeUp := requests.TimeOf(name)
	switch at := o.GetPosition(); {
	case o.GetOnce() != nil:
		name = fmt.Sprint("row ", o.Once.Key, " ", o.Once.Ends)
	case at != nil && (madeUp || name == ""):
		return requests.HashOf(requests.Step, at.Source, strconv.FormatUint(at.Major, 36), strconv.FormatUint(at.Minor, 36))
	}
	return unnamedRequestHash(name)
}

// findSkipped looks among an instance's missing steps for the one that was recorded for the source record of the step c, when spex ingest
// could not map it earlier. It returns its index, or -1.
func findSkipped(all missingstep.Steps, c *statev1.Step) int {
	o := c.GetObservation()
	if o == nil || !all.Has(missingstep.Skipped) {
		return -1
	}
	hash, at := skippedHash(c), positions.ForDedupe(o)
	return slices.IndexFunc(all, func(m *statev1.MissingStep) bool {
		if m.Reason != missingstep.Skipped || m.Request == 0 {
			return false
		}
		if m.Request == hash {
			return true
		}
		// One source record may yield several numbered steps, and a mended mapping may give this step another number. Missing steps with
		// lower numbers are other steps of that record.
		return o.GetOnce() == nil && sameSourceRecord(m.Position, at) && m.Position.Minor >= at.Minor
	})
}

// sameSourceRecord reports whether two positions belong to one record of a source, even if they are for different steps that the mapping
// makes of it. It reports false if either is nil.
func sameSourceRecord(a, b *typesv1.Position) bool {
	sameMajor := a != nil && b != nil && a.Major == b.Major
	return sameMajor && a.Minor|positions.EntryBits == b.Minor|positions.EntryBits && a.Source == b.Source
}

// liesBefore reports whether m, the missing step of a source record that spex ingest could not map, comes before the given position in the
// same source. If neither has a position, the order of arrival decides, and it reports true.
func liesBefore(m *statev1.MissingStep, at *typesv1.Position) bool {
	if m.Position.GetSource() != at.GetSource() {
		return false
	}
	return at == nil || !positions.Of(m.Position, "", 0).Covers(positions.Of(at, "", 0))
}

// completeSkippedEntry completes the new missing step m, if c stands for a source record that spex ingest could not map. It adds the hash
// and the position by which that record is recognised later. If the record has no time, it is taken to have happened after the source's
// previous record. The next one will tell until when (updateSkippedEntries).
func completeSkippedEntry(r *judge.InstanceRecord, m *statev1.MissingStep, c *statev1.Step, level uint32) {
	if !isSkipped(c) {
		return
	}
	o := c.GetObservation()
	m.Request, m.Event = skippedHash(c), 0 // no match by event: two source records with one action and time are two steps
	m.Position, m.Again = proto.CloneOf(o.GetPosition()), o.GetReading().GetAgain()
	if m.Position != nil {
		m.Position.Source = strings.Clone(m.Position.Source)
	}
	switch own, known := r.Positions.Find(m.Position.GetSource()); {
	case c.GetEventTime() != 0:
	case r.Live != nil && level >= feature.UnknownTimes:
		placeAfterPreviousRecord(r, m, o.GetReading().GetSeveralStreams())
	case known:
		m.From = cmp.Or(own.EventTime, m.From)
	case r.Live != nil:
		m.From = cmp.Or(latestEventTime(r, m.Position.GetSource()), m.From)
	default:
		m.From = 0
	}
}

// placeAfterPreviousRecord sets from when on m, the missing step of a source record without a readable time, may have happened in the live
// instance of r. Only the earlier records of its mapping bound that: the steps of other reporters may have overtaken it. If those records
// and the latest step have no times, the arrival of the record dates it. If the mapping has several streams, only the record's own counts.
func placeAfterPreviousRecord(r *judge.InstanceRecord, m *statev1.MissingStep, severalStreams bool) {
	source := m.Position.GetSource()
	own, known := r.Positions.Find(source)
	if known && latestEventTime(r, source) == 0 {
		return
	}
	m.From = own.EventTime
	if m.From == 0 && !severalStreams {
		m.From = r.Positions.LatestEventTime(source)
	}
	h := &r.Live.History
	for seq := r.Live.Seq; seq > 1 && h.Has(seq); seq-- {
		if h.At(seq).EventTime > m.From {
			m.Seq = seq - 1
		}
	}
}

// dropSkippedBeforeInit removes missing steps from an identifier without an instance: those of source records that spex ingest could not
// map, and is now reading again, as the step c shows. A record that still cannot be mapped is then recorded anew. rec may be nil.
func (m missingStepRecorder) dropSkippedBeforeInit(rec *judge.InstanceRecord, c *statev1.Step) {
	if rec == nil || !rec.MissingBeforeInit.Has(missingstep.Skipped) {
		return
	}
	o := c.GetObservation()
	at, hash := positions.ForDedupe(o), skippedHash(c)
	rec.MissingBeforeInit = slices.DeleteFunc(slices.Clone(rec.MissingBeforeInit), func(old *statev1.MissingStep) bool {
		if old.Position == nil || o.GetOnce() != nil {
			return old.Reason == missingstep.Skipped && old.Request == hash
		}
		ofEarlierRun := old.Again < o.GetReading().GetAgain() && positions.SameMapping(old.Position.Source, at.GetSource())
		comesAgain := sameSourceRecord(old.Position, at) || at.GetGlobal() && old.Position.Source == at.Source
		return old.Request == hash || ofEarlierRun || comesAgain && !liesBefore(old, at)
	})
	m.shard.storeRecord(rec)
}

// updateSkippedEntries is called before the new observation c is applied, and updates the missing steps of source records that spex ingest
// could not map. If the instance has yet to begin, it removes those that are being read again. Those without a time have happened before
// the next record of their source, so it bounds them by the time of c. rec may be nil.
func (m missingStepRecorder) updateSkippedEntries(rec *judge.InstanceRecord, c *statev1.Step) {
	if rec == nil || !rec.MissingSteps().Has(missingstep.Skipped) {
		return
	}
	m.dropSkippedBeforeInit(rec, c)
	if c.GetEventTime() == 0 {
		return
	}
	until := c.GetEventTime() - 1
	if in := rec.Live; in != nil { // a missing step stays after the steps that have arrived before it
		until = max(until, judge.FaultExcuser{In: in}.EarliestTimeAfter(in.Latest()))
	}
	at, all := positions.ForDedupe(c.GetObservation()), rec.MissingSteps()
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
