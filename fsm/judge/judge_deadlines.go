package judge

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// DeadlineKind says what falls due at a deadline of an instance: its transition timeout, a deadline of its rules, or its pruning.
type DeadlineKind uint8

// The kinds of deadlines. Timeouts come before prunes: if both deadlines of an instance have passed, the shard reports the timeout before
// it removes the instance.
const (
	// TimeoutDeadline is when the transition timeout passes.
	TimeoutDeadline DeadlineKind = iota
	// RuleDeadline is the earliest of the deadlines in the instance's rule state, which package rules keeps.
	RuleDeadline
	// PruneDeadline is when the instance has had no step for its retention time, and is removed.
	PruneDeadline
	// DeadlineKinds is the number of kinds.
	DeadlineKinds
)

// JudgeDeadlines reports the rule deadlines and the transition timeout of the live instance in rec as missed, if they lie before both the
// time until and the time of the log entry. fired is set if any of them had passed. If changed is set, the caller must store rec.
func (j *Judge) JudgeDeadlines(rec *InstanceRecord, until int64) (fired, changed bool) {
	in, until := rec.Live, min(until, j.Entry.Now)
	if due, ok := rules.Next(in.Rules); ok && due < until {
		j.ExpireRules(rec, until)
		fired = true
	}
	if at, over := j.PastDeadline(TimeoutDeadline, in, until); over {
		j.ReportTimeout(rec.Key, in, at)
		return true, true
	}
	// The transition timeout, dated by the last step's event time, has passed but is not in force in this state. Forget that date. If the
	// timeout ever comes into force, the timers find it by the time at which the last step was stored.
	if due := in.Rules.GetIdleDue(); due != 0 && due < until && in.TimedOut != in.Latest() {
		in.Rules.IdleDue = 0
		return fired, true
	}
	return fired, fired
}

// MayBeAtFault reports whether an instance has a finding, or would get one if its deadlines before the time until passed.
func (j *Judge) MayBeAtFault(in *Instance, until int64) bool {
	due, expects := rules.Next(in.Rules)
	_, timesOut := j.PastDeadline(TimeoutDeadline, in, until)
	return in.HasFindings() || in.Deviations != nil || expects && due < until || timesOut
}

// AwaitsStep reports whether an instance has a deadline or a timeout that has yet to pass. The transition timeout of a finished instance
// does not count.
func (j *Judge) AwaitsStep(in *Instance) bool {
	version := j.Spec(in.Spec)
	_, timedByRules := rules.Next(in.Rules)
	_, timed := j.DeadlineOf(TimeoutDeadline, in)
	mayTimeOut := (timed || timedByRules) && j.TerminalStatusOf(version, in.State) < UnconfirmedEnd
	return mayTimeOut || version.RuleSet.HasPendingDeadline(in.Rules, in.State)
}

// NeedsLoop reports whether the lack of an action that keeps a state could cause a finding: a rule expects or counts the action, or it
// restarts the transition timeout.
func (sv *SpecVersionState) NeedsLoop(state, action string) bool {
	timed := sv.TimeSettings.Timeout > 0 && !sv.RuleSet.OwnsTimeout(nil, state)
	return sv.RuleSet.Needs(action) || timed && !sv.Table().MakesNoProgress(model.Transition{From: state, Action: action, To: state})
}

// PastDeadline returns when an instance's deadline of the given kind falls due. The result over is set if that is before now, and such
// deadlines are in force in the instance's state.
func (j *Judge) PastDeadline(kind DeadlineKind, inst *Instance, now int64) (at int64, over bool) {
	version := j.Spec(inst.Spec)
	at, ok := j.DeadlineOf(kind, inst)
	return at, ok && now > at && j.DeadlineApplies(version, kind, inst.State)
}

// DeadlineOf returns when an instance times out or may be pruned, whether or not such a deadline is in force in its state. ok is false if
// there is no such deadline, and always for RuleDeadline. The time runs from when the last step was stored, or from the end of a later
// restore. But if that step happened noticeably before it was stored, the timeout runs from its event time (see BeginTimeout).
func (j *Judge) DeadlineOf(kind DeadlineKind, inst *Instance) (at int64, ok bool) {
	d, ok := j.Spec(inst.Spec).TimeAllowed(kind, inst)
	if !ok {
		return 0, false
	}
	if due := inst.Rules.GetIdleDue(); due != 0 && kind == TimeoutDeadline {
		return due, true
	}
	return max(inst.History.At(inst.Seq).Time, j.LastRestore.Ended) + d, true
}

// DeadlineFromIndex computes a deadline of an instance from the store's index alone, without loading the instance. indexed is the time that
// the index has: the deadline itself for RuleDeadline, and otherwise the time of the last step. If it is machine.NoDeadline, so is the
// result.
func (j *Judge) DeadlineFromIndex(version *SpecVersionState, kind DeadlineKind, indexed int64) int64 {
	switch {
	case kind == RuleDeadline || indexed == machine.NoDeadline:
		return indexed
	case kind == TimeoutDeadline:
		return max(indexed, j.LastRestore.Ended) + version.TimeSettings.Timeout
	}
	return max(indexed, j.LastRestore.Ended) + version.TimeSettings.prune
}

// DeadlineApplies reports whether the deadlines of a kind are in force for instances in a state. The shard acts on no others.
//
// With a learned model it may be uncertain whether a state is terminal. An instance there is not pruned as finished, and times out only if
// the specification lets terminal states time out. The exception is a state after a deviating transition that a person has accepted into
// the model. It keeps its timeout, since that person has not said that instances end there.
func (j *Judge) DeadlineApplies(version *SpecVersionState, kind DeadlineKind, state string) bool {
	if kind == RuleDeadline {
		return true
	}
	if kind == TimeoutDeadline {
		if stateVersion := version.versionForState(state); stateVersion != version && !version.timesOutLike(stateVersion, state) {
			return false
		}
		status := j.TerminalStatusOf(version, state)
		accepted := status == UnconfirmedEnd && j.Entry.Level >= feature.Proof && version.Accepted.Reaches(state)
		return version.TimeSettings.InTerminal || status == notTerminal || accepted
	}
	if version.TimeSettings.Prunable == typesv1.PrunableStates_KIND_TERMINAL {
		return j.TerminalStatusOf(version, state) == IsTerminal
	}
	return version.TimeSettings.mayPrune(state)
}

// TransitionTimeout returns how long an instance in a state may wait for its next step, in nanoseconds, or 0 for no limit. The limit also
// holds in a state that seems terminal only because a learning model has not seen a step out of it yet. Otherwise the result would depend
// on the order in which the instances of an event log are sent.
func (j *Judge) TransitionTimeout(version *SpecVersionState, state string) int64 {
	if j.DeadlineApplies(version, TimeoutDeadline, state) || j.TerminalStatusOf(version, state) == unlearnedContinuation {
		return version.TimeSettings.Timeout
	}
	return 0
}

// terminalStatus says whether an instance in a state has finished, and how certain that is. The values rise with the certainty.
type terminalStatus int

const (
	// notTerminal: an instance can go on from the state, or the model does not know the state.
	notTerminal terminalStatus = iota
	// unlearnedContinuation: the specification has a transition out of the state, but the learning model has not seen one taken yet.
	unlearnedContinuation
	// UnconfirmedEnd: the learned model has no transition out of the state, but the specification does not confirm that it is terminal.
	UnconfirmedEnd
	// IsTerminal: an instance in the state has finished.
	IsTerminal
)

// TerminalStatusOf tells whether a state is terminal, and how certain that is, by the specification and the model of a version. From
// feature.Lookup on, a state is never terminal if the specification has a transition out of it.
func (j *Judge) TerminalStatusOf(version *SpecVersionState, state string) terminalStatus {
	version = version.versionForState(state)
	sealed := version.Mode == typesv1.ModelMode_MODEL_MODE_SEALED
	if j.Entry.Level >= feature.Lookup {
		switch table := version.Table(); {
		case table.HasState(state) && !table.Final(state):
			if !sealed && !lookup.Judges(version.Definition) && version.isTerminalInModel(state) {
				return unlearnedContinuation
			}
			return notTerminal
		case table.HasState(state) && (lookup.Judges(version.Definition) || sealed && version.Model.Reaches(state) && !version.continuesFrom(state)):
			return IsTerminal
		case !sealed || !version.isTerminalInModel(state):
		case len(version.standsFor(state)) == 0:
			return UnconfirmedEnd
		case !slices.ContainsFunc(version.standsFor(state), table.Final):
			return notTerminal
		}
	}
	switch {
	case !version.isTerminalInModel(state):
		return notTerminal
	case !sealed:
		return UnconfirmedEnd
	}
	return IsTerminal
}

// ReportTimeout records and reports that the transition timeout after the latest step of an instance has passed, at the time at. If a
// missing step would explain the timeout, or a search for another order of the steps has given up about it, it becomes a possible deviation
// instead. The caller must store the instance's record.
func (j *Judge) ReportTimeout(key machine.Key, in *Instance, at int64) {
	x := FaultExcuser{j, j.Spec(in.Spec), key, in}
	if x.excusesTimeout(in.Latest(), at) || x.leavesTimeoutUndecided(in.Latest()) {
		return
	}
	in.TimedOut = in.Latest()
	if j.Entry.Level >= feature.Lookup {
		last := *in.History.At(in.TimedOut)
		last.TimedOut = true
		in.History.Set(in.TimedOut, last)
	}
	if j.replaying == nil {
		j.countTimeout(key, in, in.TimedOut, at)
	}
}

// countTimeout counts and reports the transition timeout after the step seq, which has passed at the time at.
func (j *Judge) countTimeout(key machine.Key, in *Instance, seq uint64, at int64) {
	if j.Entry.Level >= feature.Lookup {
		j.Reports.SeparateTimeouts()
	}
	st := in.History.At(seq)
	j.ActivityOf(in.Spec).Timeouts++
	var f *typesv1.Finding // only a timeout after an adoption or a resync gets one, to say from when its time has counted
	if st.Kind.afterGap() && j.Entry.Level >= feature.Proof {
		f = j.Spec(in.Spec).timeoutAfterGap(st, seq, at)
	}
	r := &statev1.ReportRecord{
		Kind:       typesv1.ReportKind_REPORT_KIND_TIMEOUT,
		Spec:       in.Spec.Proto(),
		Step:       machine.StepRef{Key: key, Incarnation: in.Incarnation, Seq: seq}.Proto(),
		Transition: machine.TransitionProto(*st.T),
		State:      st.T.To,
		Deadline:   at,
		Rejected:   rejectsTimeout(j.Spec(in.Spec).Definition.GetErrorPolicy()),
		Revisable:  j.Entry.Level >= feature.Order && (st.EventTime != 0 || st.IsDatedByArrival()),
		Finding:    f,
	}
	j.Report(r)
	j.Impact.applyReport(in, r)
}

// timeoutAfterGap returns the finding that the transition timeout after st, an adoption or a resync with the sequence number seq, has
// passed at the time at.
func (sv *SpecVersionState) timeoutAfterGap(st *Step, seq uint64, at int64) *typesv1.Finding {
	return &typesv1.Finding{
		Kind: rules.Timeout, Seq: seq, Action: st.T.Action, Key: []string{st.T.To}, CountsFrom: st.timeoutCountsFrom(),
		Within: durationpb.New(time.Duration(sv.TimeSettings.Timeout)), Deadline: timestamppb.New(time.Unix(0, at)),
	}
}

// possibleTimeout returns the possible deviation for the transition timeout in a state, after the step seq of the history.
func (sv *SpecVersionState) possibleTimeout(h *StepHistory, seq uint64, state string) *possible.Deviation {
	f := &typesv1.Finding{Kind: rules.Timeout, Seq: seq}
	if st := h.At(seq); st.Kind.afterGap() {
		f = sv.timeoutAfterGap(st, seq, sv.TimeoutDueAfter(st))
	}
	f.Key = []string{state}
	return possible.OfFinding(f)
}

// rejectsTimeout reports whether an error policy treats a timeout as an error, which is the default.
func rejectsTimeout(p *typesv1.ErrorPolicy) bool {
	return p.GetTransitionTimeout() != typesv1.ErrorAction_ERROR_ACTION_ACCEPT
}

// noticeableLag decides from when the transition timeout after a step counts: from the step's event time if the step was stored more than
// this much later, and otherwise from when it was stored. A timeout may thus be reported up to this much too late. In return, a step that
// arrives promptly does not put its instance into a second index of the store, that of rule deadlines.
const noticeableLag = int64(time.Second)

// BeginTimeout lets the transition timeout count from the event time of an instance's latest step, as the deadlines of rules do. The timers
// usually find a timeout by the time at which the last step was stored. If that step happened noticeably earlier, BeginTimeout writes the
// time of the timeout into the rule state (RuleState.IdleDue), so that the timers find it in the index of rule deadlines. Otherwise it
// clears that field.
func (j *Judge) BeginTimeout(version *SpecVersionState, in *Instance) {
	if in.Rules != nil {
		in.Rules.IdleDue = 0
	}
	if version.TimeSettings.Timeout == 0 || in.History.Len() == 0 {
		return
	}
	last := in.History.At(in.Latest())
	happened := last.timeoutStart() + last.ClockUncertainty()
	if last.timeoutStart() == 0 || happened >= in.UpdatedAt()-noticeableLag {
		return
	}
	timedByRules := in.Rules.GetEventClock() || version.RuleSet.OwnsTimeout(in.Rules, in.State)
	if timedByRules || j.TransitionTimeout(version, in.State) == 0 {
		return
	}
	if in.Rules == nil {
		in.Rules = &statev1.RuleState{}
	}
	in.Rules.IdleDue = happened + version.TimeSettings.Timeout
}

// endTimeout checks whether the step req, which is about to be added to an instance, has come within the transition timeout after the
// previous step. If not, endTimeout reports the timeout, unless the timers have done so. The result impossible is set if the event time of
// the step cannot be true.
func (j *Judge) endTimeout(version *SpecVersionState, key machine.Key, in *Instance, req *StepRequest) (impossible bool) {
	last := in.Latest()
	if version.TimeSettings.Timeout == 0 || !in.History.Has(last) || in.Rules.GetEventClock() || req.StepKind.afterGap() ||
		req.EventTime == 0 && !req.Sourced && in.Rules.GetIdleDue() == 0 && last > in.Migrated || version.RuleSet.OwnsTimeout(in.Rules, in.State) {
		return false
	}
	met, impossible, due := j.meetsTimeout(in, version.TimeSettings.Timeout, req)
	if met {
		return impossible
	}
	x := FaultExcuser{j, version, key, in}
	if j.mayMeetTimeout(in, version.TimeSettings.Timeout, req) && j.DeadlineApplies(version, TimeoutDeadline, in.State) {
		x.addSkewDeviation(version.possibleTimeout(&in.History, last, in.State))
		return impossible
	}
	unreported := in.TimedOut != last || last <= in.Migrated && !in.History.At(last).TimedOut
	// A restore from a backup may have lost a step that came in time, and a program does not send that step again. A source is read again,
	// and so loses nothing.
	nothingLost := req.Sourced || in.History.At(last).Time >= j.LastRestore.Ended
	if !nothingLost && j.replaysExcusedTimeout(last) {
		x.excusesTimeout(last, due)
	}
	if !unreported || !nothingLost || !j.DeadlineApplies(version, TimeoutDeadline, in.State) {
		return impossible
	}
	if j.isUndatedRecord(req) {
		x.addUndatedDeviation(version.possibleTimeout(&in.History, last, in.State))
	} else if !x.excusesTimeoutBySkew(req, due) {
		j.ReportTimeout(key, in, due)
	}
	return impossible
}

// replaysExcusedTimeout reports whether a replay runs, and a missing step had excused the timeout after the step seq before that replay.
func (j *Judge) replaysExcusedTimeout(seq uint64) bool {
	if j.replaying == nil || j.Entry.Level < feature.MetAfterAll {
		return false
	}
	h := &j.replaying.stored.History
	return h.Has(seq) && h.At(seq).hasExcuse(true)
}

// withdrawTimeout withdraws the reported transition timeout of an instance if the step req, which is about to be added, happened in time
// after all. For a resync, the parameter gap says whether and by when the unseen steps have ended the wait. It is nil for an ordinary step.
// Below feature.Proof it is always nil, and each resync withdraws the timeout.
func (j *Judge) withdrawTimeout(version *SpecVersionState, rec *InstanceRecord, req *StepRequest, gap *gapTimeoutEffect) {
	key, in, byEvents := rec.Key, rec.Live, j.Entry.Level >= feature.EventTime
	seq := in.Latest()
	migrated := byEvents && seq <= in.Migrated
	hasTime := req.EventTime != 0 || req.IsDatedByArrival() || req.StepKind.afterGap()
	if !hasTime || in.TimedOut != seq && !migrated {
		return
	}
	if j.Entry.Level < feature.Rules || !in.History.Has(seq) {
		return
	}
	last := in.History.At(seq)
	if seq <= in.Migrated && !last.TimedOut { // a migration has flagged the instance as timed out, but nothing was reported
		return
	}
	if j.Entry.Level >= feature.Proof && last.Kind == StepResynced && !last.TimedOut { // the timeout belongs to a step before this resync
		return
	}
	if in.TimedOut != seq { // a version from before the migration has reported the timeout
		version, _ = j.VersionSpansOf(rec).At(seq, version, nil)
		if version.TimeSettings.Timeout == 0 || slices.ContainsFunc(last.Findings.List(), func(f *typesv1.Finding) bool { return f.Kind == rules.Timeout }) {
			return
		}
	}
	within := time.Duration(version.TimeSettings.Timeout)
	met, _, due := j.meetsTimeout(in, version.TimeSettings.Timeout, req)
	if !byEvents {
		met = time.Unix(0, req.EventTime).Sub(time.Unix(0, cmp.Or(last.EventTime, last.Time))) <= within
	}
	mayBeMet := !met && j.mayMeetTimeout(in, version.TimeSettings.Timeout, req)
	if !met && !mayBeMet && !req.StepKind.afterGap() {
		return
	}
	f := &typesv1.Finding{
		Kind: rules.Timeout, Seq: seq, Action: last.T.Action, Key: []string{in.State}, Withdrawn: true,
		Within: durationpb.New(within), Deadline: timestamppb.New(time.Unix(0, due)),
	}
	switch {
	case mayBeMet:
		f.Reason = rules.ImpossibleTime
	case gap != nil && gap.noProgress:
		return
	case gap != nil && (gap.leftBy == 0 || gap.leftBy > due):
		f.Withdrawn, f.InGap, f.CountsFrom = false, true, last.timeoutCountsFrom()
		j.redateFindingToGap(version, key, in, f)
		return
	case gap == nil && req.StepKind.afterGap():
		f.Reason = typesv1.UncheckedReason_UNCHECKED_REASON_NO_TOTALS
	}
	in.TimedOut = 0
	in.KeepFinding(f)
	if j.replaying == nil {
		j.countFindingActivity(version.Key, f)
		j.reportFinding(version, key, in, f)
	}
}

// meetsTimeout reports whether a requested step happened at most within nanoseconds after the latest step of an instance. due is when that
// time ends, and impossible is set if the event time of the request cannot be true.
func (j *Judge) meetsTimeout(in *Instance, within int64, req *StepRequest) (met, impossible bool, due int64) {
	next, d := j.TimesOf(req), j.timeoutDeadline(in, within)
	met, impossible = next.Meets(&d, false)
	return met, impossible, d.Due
}

// timeoutDeadline returns the deadline that ends within nanoseconds after the latest step of an instance.
func (j *Judge) timeoutDeadline(in *Instance, within int64) statev1.RuleDeadline {
	last := in.History.At(in.Latest())
	opener := rules.Step{Now: last.Time, Arrived: last.Time, EventTime: last.timeoutStart(), Uncertainty: last.ClockUncertainty()}
	opener.ByEvents = j.Entry.Level >= feature.EventTime
	return opener.Deadline(within)
}

// TimesOf returns the times of the step req in the form in which package rules compares them with deadlines. The result has nothing else.
func (j *Judge) TimesOf(req *StepRequest) rules.Step {
	return rules.Step{
		Now: j.Entry.Now, Arrived: req.Arrived, EventTime: req.EventTime, Sourced: req.Sourced,
		ByEvents: j.Entry.Level >= feature.EventTime, DoubtsFuture: j.Entry.Level >= feature.FutureTimes,
	}
}

// countImpossibleTime counts the step seq as unchecked in the shard's counters, because its event time cannot be true. It adds no report to
// the feed, since a wrong clock would cause a report for each step.
func (j *Judge) countImpossibleTime(key machine.Key, in *Instance, seq uint64) {
	if r := j.replaying; r != nil {
		r.impossible = append(r.impossible, seq)
		return
	}
	if j.Entry.Level >= feature.Accounts {
		in.setImpossibleTime(seq)
	}
	last := in.History.At(seq)
	j.Ledger.Take(&statev1.ReportRecord{
		Kind: rules.Unchecked, Spec: in.Spec.Proto(), Step: machine.StepRef{Key: key, Incarnation: in.Incarnation, Seq: seq}.Proto(),
		Time: j.Entry.Now, EventTime: last.EventTime,
		Finding: &typesv1.Finding{Kind: rules.Unchecked, Reason: rules.ImpossibleTime, Seq: seq, Action: last.T.Action},
	})
}

// timeoutAndPruneSettings has the settings of a specification about time: when its instances time out, when they are pruned, and how far clocks may
// differ. It is immutable.
type timeoutAndPruneSettings struct {
	// Timeout is the transition timeout, and prune the retention time after the last step. Both are in nanoseconds; 0 means never.
	Timeout, prune int64
	// Tolerance is how far the clocks of senders may differ, in nanoseconds.
	Tolerance int64
	// InTerminal is set when instances in terminal states time out too.
	InTerminal bool
	// Prunable says in which states an instance may be pruned: none, all, the terminal ones, or (KIND_LIST) those in listedStates.
	Prunable     typesv1.PrunableStates_Kind
	listedStates map[string]bool // never iterated: the order of a map differs between replicas
}

// timeSettingsOf extracts the settings for timeouts, pruning and clock tolerance from the definition of a specification, which may be nil.
func timeSettingsOf(d *typesv1.Specification) *timeoutAndPruneSettings {
	l := &timeoutAndPruneSettings{
		Timeout: DurationNanos(d.GetTransitionTimeout()), prune: DurationNanos(d.GetPruneTimeout()),
		InTerminal: d.GetTimeoutInTerminalStates(), Prunable: d.GetPrunableStates().GetKind(), listedStates: map[string]bool{},
	}
	l.Tolerance = int64(spec.DefaultClockTolerance)
	if d.GetClockTolerance() != nil {
		l.Tolerance = DurationNanos(d.GetClockTolerance())
	}
	for _, state := range d.GetPrunableStates().GetStates() {
		l.listedStates[state] = true
	}
	return l
}

// PruneTimeoutIn returns how long after its last step an instance in a state is pruned, in nanoseconds, or 0 for never. If the
// specification prunes only in terminal states, the caller must still check that the state is terminal.
func (l *timeoutAndPruneSettings) PruneTimeoutIn(state string) int64 {
	if l.mayPrune(state) {
		return l.prune
	}
	return 0
}

// mayPrune reports whether the settings allow an instance in the state to be pruned. If they allow that only in terminal states, it returns
// true, and the caller must still check that the state is terminal.
func (l *timeoutAndPruneSettings) mayPrune(state string) bool {
	switch l.Prunable {
	case typesv1.PrunableStates_KIND_ALL, typesv1.PrunableStates_KIND_TERMINAL:
		return true
	case typesv1.PrunableStates_KIND_LIST:
		return l.listedStates[state]
	}
	return false
}

// PrunesLike reports whether the settings l and o prune instances in the same states after the same time, or both never prune.
func (l *timeoutAndPruneSettings) PrunesLike(o *timeoutAndPruneSettings) bool {
	return !l.prunes() && !o.prunes() || l.prune == o.prune && l.Prunable == o.Prunable && maps.Equal(l.listedStates, o.listedStates)
}

// prunes reports whether the settings let any instance be pruned.
func (l *timeoutAndPruneSettings) prunes() bool {
	return l.prune > 0 && l.Prunable != typesv1.PrunableStates_KIND_UNSPECIFIED && l.Prunable != typesv1.PrunableStates_KIND_NONE
}

// DurationNanos returns a duration in nanoseconds. It returns 0 if the duration is absent, is not above 0, or is so long
// that adding it to a time could overflow.
func DurationNanos(d *durationpb.Duration) int64 {
	if n := int64(d.AsDuration()); n > 0 && n < machine.MaxTime {
		return n
	}
	return 0
}
