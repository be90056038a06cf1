package judge

import (
	"math"
	"slices"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Instance is one order, claim or job: the state that its steps have led to, its last steps, and all that the judge must remember to judge
// the next one. It is one incarnation of an identifier, and lies in that identifier's [InstanceRecord].
//
// Seq is the step that arrived last, and [Instance.Latest] the step that happened last. State is the target of the latter. Take
// unpaid --[pay]-> paid --[ship]-> shipped. If ship arrives before pay, but happened after it, then History has the beginning, ship and pay
// with the sequence numbers 1, 2 and 3. Seq is 3, Latest is 2, and State is shipped.
//
// A shallow copy, such as a draft, shares the rule state (Rules) with the original. [InstanceRecord.Copy] makes a copy with its own.
type Instance struct {
	// ID is the id of the identifier, without the namespace. Rules may read it.
	ID string
	// Incarnation tells the instances of one identifier apart. A later instance has a higher number.
	Incarnation uint64
	// Spec is the version of the specification that the instance has now.
	Spec machine.SpecKey
	// Meta is the metadata, which is set when the instance begins.
	Meta      rules.Data
	CreatedAt int64
	// Seq is the sequence number of the step that arrived last: StepHistory.First + StepHistory.Len() - 1.
	Seq     uint64
	State   string
	History StepHistory
	// OffModel is set once a step has deviated from the model. Later steps do not clear it; only the withdrawal of that finding can.
	OffModel bool
	// Adopted is set if the instance was first seen in the middle of its life.
	Adopted bool
	// Awaiting counts the steps that still await the verdict of a learned model.
	Awaiting uint32
	// Worst is the worst conformance among the steps that were judged from feature.Lookup on. It is empty if all were ok.
	Worst string
	// TimedOut is the sequence number of the last step after which a transition timeout was reported, 0 for none.
	TimedOut uint64
	// Migrated is the sequence number of the last step before the migration to the present version, 0 if the instance began with that
	// version. It is derived from the list of earlier versions in the instance's record.
	Migrated uint64
	// Run says at which nodes of the specification the instance may be, and at which steps its run has violated the specification. It is
	// nil until the instance takes a step that its model lacks.
	Run *RunState
	// Rules has the totals, previous values and open deadlines of the rules. It changes in place. It is nil until a rule or the timeout of
	// a state has to remember something.
	Rules *statev1.RuleState
	// Rows has the keys of the database rows whose steps the instance has had, so that a row which is read again counts once. It also has
	// the instance's links to other instances.
	Rows RowKeys
	// Deviations lists the deviations of which the instance has findings, or is nil. It is replaced, never changed.
	Deviations *statev1.Involvements
	// Missing has an entry for each step that is known to have happened, but is not stored.
	Missing missingstep.Steps
	// Rounds says in which rounds (numbered periods of a relay's reading) the last steps were delivered from outboxes. After a failover of
	// an outbox's database, that tells which steps belong to commits that the database has lost.
	Rounds missingstep.RoundLog
	StepReorderingState
	// InitRequest and InitHash are the id and the hash of the request that began the instance. They are kept as long as the instance lives,
	// so that a late retry cannot begin it again.
	InitRequest string
	InitHash    uint64
}

// Ref returns a reference to the step that arrived last. key is the identifier of the instance.
func (in *Instance) Ref(key machine.Key) machine.StepRef {
	return machine.StepRef{Key: key, Incarnation: in.Incarnation, Seq: in.Seq}
}

// UpdatedAt returns when the last step was stored. If the history is empty, as for a mocked instance, it returns the time of creation.
func (in *Instance) UpdatedAt() int64 {
	if in.History.Has(in.Seq) {
		return in.History.At(in.Seq).Time
	}
	return in.CreatedAt
}

// releaseAt returns the release of the service that sent the step seq, or "" if the history lacks the step. in may be nil.
func (in *Instance) releaseAt(seq uint64) provenance.Release {
	if in == nil || !in.History.Has(seq) {
		return ""
	}
	return in.History.At(seq).Stamp.Release()
}

// staysSince reports whether all steps of the history that happened after the step seq have left the state as it was.
func (in *Instance) staysSince(seq uint64) bool {
	h := &in.History
	for n := in.Latest(); n != seq && h.Has(n); n = h.Before(n) {
		if t := h.At(n).T; t.From != t.To {
			return false
		}
	}
	return true
}

// sameTransactionSteps returns the steps that are ranked before the step seq in the same database transaction, but may as well have come
// after it, so that rules can allow for either order. Two steps that both change the state have an order, also within a transaction.
func (in *Instance) sameTransactionSteps(seq uint64) (list []rules.Step) {
	h := &in.History
	st := h.At(seq)
	for n := 0; n < MaxReplayed; n++ {
		if seq = h.Before(seq); seq == 0 || !st.sameTransaction(h.At(seq)) {
			break
		}
		if other := h.At(seq); other.T.From == other.T.To || st.T.From == st.T.To {
			list = append(list, rules.Step{Seq: seq, Action: other.T.Action, Data: other.Data, ID: in.ID, Meta: in.Meta})
		}
	}
	return list
}

// KeepFinding stores a finding with its step, if the history still has that step. A broken rule makes the instance's worst conformance
// forbidden, and a timeout sets or clears the step's flag TimedOut. The finding replaces the step's finding of the same kind and rule, as a
// withdrawn finding replaces the original. It counts and reports nothing.
func (in *Instance) KeepFinding(f *typesv1.Finding) {
	if f.Kind == rules.Broken {
		in.Worst = conformance.Forbidden
	}
	if !in.History.Has(f.Seq) {
		return
	}
	st := *in.History.At(f.Seq)
	others := slices.DeleteFunc(slices.Clone(st.Findings.List()), func(o *typesv1.Finding) bool {
		return o.Kind == f.Kind && o.Rule == f.Rule && (!isExcuse(f) || len(o.Key) == len(f.Key))
	})
	if st.Findings = FindingsOf(append(others, f)); f.Kind == rules.Timeout {
		st.TimedOut = !f.Withdrawn
	}
	in.History.Set(f.Seq, st)
}

// storedFinding returns the finding that the history has for a fault, or nil.
func (in *Instance) storedFinding(what faultKey) *typesv1.Finding {
	if !in.History.Has(what.seq) {
		return nil
	}
	for _, f := range in.History.At(what.seq).Findings.List() {
		if faultOf(f) == what {
			return f
		}
	}
	return nil
}

// ReportedOverdue reports whether an instance still waits for a step whose deadline or timeout was reported.
func (in *Instance) ReportedOverdue() bool {
	return in.TimedOut != 0 && in.TimedOut == in.Latest() || AnyOverdue(in.Rules)
}

// HasFindings reports whether something may be held against the instance. It is true at least if the conformance of the instance is
// forbidden, or if the instance has broken a rule or missed a rule's deadline.
func (in *Instance) HasFindings() bool {
	return in.OffModel || in.Worst == conformance.Forbidden || in.Run != nil && len(in.Run.Violations) > 0 ||
		in.Rules.GetBroken()|in.Rules.GetLate() != 0 || AnyOverdue(in.Rules)
}

// Overdue reports whether the instance has missed a deadline, or the transition timeout after its latest step, and still waits for the
// step.
func (in *Instance) Overdue() bool { return in.TimedOut == in.Latest() || AnyOverdue(in.Rules) }

// AnyOverdue reports whether a rule state, which may be nil, has a deadline that has passed and whose step has still not come.
func AnyOverdue(state *statev1.RuleState) bool {
	return slices.ContainsFunc(state.GetDeadlines(), (*statev1.RuleDeadline).GetOverdue)
}

// TimedOutSince reports whether a timeout was reported for the state that the instance is in, since it last entered that state, or any
// timeout after the step seq or a later step.
func (in *Instance) TimedOutSince(seq uint64) bool {
	for _, d := range in.Rules.GetDeadlines() {
		if d.Rule == rules.StateTimeout && d.Overdue && !d.Unreported {
			return true
		}
	}
	for n := in.Latest(); n != 0 && in.History.Has(n); n = in.History.Before(n) {
		if in.History.At(n).TimedOut {
			return true
		}
		if n == seq {
			break
		}
	}
	return false
}

// ClockTime returns the present time by the clock of the instance, which is usually now. On an event clock it is the moment after the
// latest deadline that has passed, or math.MinInt64 if none has.
func (in *Instance) ClockTime(now int64) int64 {
	if !in.Rules.GetEventClock() {
		return now
	}
	now = math.MinInt64
	for _, d := range in.Rules.Deadlines {
		if d.Overdue {
			now = max(now, d.Due+1)
		}
	}
	return now
}

// goLive moves an instance that came from an event log from its event clock to the cluster's clock, if the request req shows that the
// instance goes on in a running system. It reports whether it did.
func (in *Instance) goLive(req *StepRequest) (did bool) {
	r := in.Rules
	if did = r.GetEventClock() && !req.FromLog && (req.Sourced || r.LogEnded && (req.EventTime == 0 || req.EventTime >= req.Arrived-rules.Skew)); did {
		r.EventClock, r.LogEnded = false, false
	}
	return did
}

// setImpossibleTime records that the event time of the step seq cannot be true. The instance remembers only the highest such sequence
// number. seq may be 0, for no step.
func (in *Instance) setImpossibleTime(seq uint64) {
	if seq <= in.Rules.GetImpossibleSeq() {
		return
	}
	if in.Rules == nil {
		in.Rules = &statev1.RuleState{}
	}
	in.Rules.ImpossibleSeq = seq
}

// PossibleDeviations returns the possible deviations of the instance. Below feature.Possible, an instance stored only that an unproved
// order or a missing step had excused some fault, and not which. For such a reason the list has a placeholder that names no fault.
func (in *Instance) PossibleDeviations() possible.List {
	list := possible.List(in.Possible.GetDeviations())
	for _, kind := range possibleDeviationKinds {
		if in.isExcusedBy(kind) && len(list.Of(kind)) == 0 {
			list = list.With(possible.Unnamed(kind))
		}
	}
	return list
}

// possibleDeviationKinds has the two kinds of reason why a fault is only a possible deviation: an unproved order, and a missing step.
var possibleDeviationKinds = [...]ledger.Outcome{ledger.OrderUnknown, ledger.LacksStep}

// isExcusedBy reports whether the instance is flagged as having a fault that is excused for the given kind of reason: an unproved order
// (ledger.OrderUnknown), or else a missing step.
func (in *Instance) isExcusedBy(kind ledger.Outcome) bool {
	if kind == ledger.OrderUnknown {
		return in.OrderUnknown
	}
	return in.Possible.GetExcused()
}

// hasExcusedDeadline reports whether a fault is a missed deadline or timeout that a missing step has excused: the history has an unchecked
// finding for it, and does not hold the fault itself against the instance.
func (in *Instance) hasExcusedDeadline(missed faultKey) bool {
	if !missed.isDeadline() || !in.History.Has(missed.seq) {
		return false
	}
	if stored := in.storedFinding(missed); stored != nil && !stored.Withdrawn {
		return false
	}
	missed.kind = rules.Unchecked
	excuse := in.storedFinding(missed)
	return excuse != nil && standsForExcusedFault(excuse)
}

// EditPossible replaces in.Possible, which has what missing steps and unproved orders leave open, by a copy. It returns the copy for the
// caller to change.
func (in *Instance) EditPossible() *statev1.Possibilities {
	in.Possible = copyOfPossibilities(in.Possible)
	return in.Possible
}

// copyOfPossibilities returns a shallow copy of p, which may be nil. The copy shares the lists, since those are replaced, never changed.
func copyOfPossibilities(p *statev1.Possibilities) *statev1.Possibilities {
	return &statev1.Possibilities{
		States: p.GetStates(), Actions: p.GetActions(), Excused: p.GetExcused(), Unplaced: p.GetUnplaced(),
		Deviations: p.GetDeviations(), Resynced: p.GetResynced(),
		Ways: p.GetWays(),
	}
}

// mayLackSteps reports whether the instance has a missing step, or its rules have not seen some of its other steps, such as those before an
// adoption.
func (in *Instance) mayLackSteps() bool { return len(in.Missing) > 0 || rules.HasUnseen(in.Rules) }

// unseenReason returns why the rules may not have seen the instance's early steps: it was adopted or migrated. The result is a reason of
// package missingstep, or "" if neither holds. An unchecked finding gives this reason if the rule state has no more exact one.
func (in *Instance) unseenReason() string {
	switch {
	case in.Adopted:
		return missingstep.Adoption
	case in.Migrated > 0:
		return missingstep.Migration
	}
	return ""
}

// LatestTimeOfMissing returns the latest time at which the missing step m can have happened, as far as its event time and the history
// prove. tolerance is how far the clock of its sender may be behind. If m may have happened even later than that tolerance explains, and no
// stored step provably follows it, the result is machine.MaxTime.
func (in *Instance) LatestTimeOfMissing(m *statev1.MissingStep, tolerance int64) int64 {
	h, until := &in.History, m.EventTime+tolerance
	if until >= m.Until {
		return until
	}
	for _, seq := range h.UpTo(in.Latest(), h.Len()) {
		st := h.At(seq)
		when := st.TimelineStep(seq, 0)
		follows := seq > 1 && st.Happened() > m.EventTime+tolerance
		if m.Version != nil {
			follows = when.OnlyByVersion && when.Version[0] > *m.Version
		}
		if follows {
			return max(until, when.NotAfter-1)
		}
		until = max(until, when.NotAfter)
	}
	return machine.MaxTime
}

// LatestTimeBeforeHeld returns the latest time at which the missing cause of a held step can have happened. That is the time of the held
// step (the parameter at), or else the later time of a recent stored step that may precede the held one all the same: by the version of its
// row, or because clocks may differ by the tolerance.
func (in *Instance) LatestTimeBeforeHeld(held *statev1.Step, at, tolerance int64) int64 {
	latest, h := at, &in.History
	for _, seq := range h.UpTo(in.Latest(), MaxReplayed) {
		when := h.At(seq).TimelineStep(seq, 0)
		mayPrecede := when.NotAfter <= at+tolerance
		if held.Version != nil && when.OnlyByVersion {
			mayPrecede = when.Version[0] <= *held.Version
		}
		if mayPrecede {
			latest = max(latest, when.NotAfter)
		}
	}
	return latest
}

// QuietSince returns since when the instance had been without a step at the time at: one nanosecond after the last step of the history that
// happened before then. If there is no such step, it returns at.
func (in *Instance) QuietSince(at int64) int64 {
	h := &in.History
	for seq := in.Latest(); h.Has(seq); seq = h.Before(seq) {
		if happened := h.At(seq).TimelineStep(seq, 0).NotAfter; happened < at {
			return happened + 1
		}
	}
	return at
}

// Novelty says whether the instance has already had the step c. It is for observations that must count only once for each database row,
// however often the row is read, and goes by the row's key.
func (in *Instance) Novelty(c *statev1.Step) RowNovelty {
	o := c.GetObservation()
	return in.Rows.Judge(c.GetAction(), o.GetOnce(), o.GetPast(), in.Adopted)
}

// StepMatches reports whether the step seq of the history has the action and the target state of the request c, as far as c names them.
//
// That helps to tell whether a source's record was read before, which its position does not always show: a merged file has old records at
// new positions, and a lost update is a new record with an old row version.
func (in *Instance) StepMatches(seq uint64, c *statev1.Step) bool {
	t := in.History.At(seq).T
	begins := seq == 1 && c.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS
	return (c.GetAction() == "" || c.GetAction() == t.Action || begins || in.Adopted && seq == 1) && (c.GetToState() == "" || c.GetToState() == t.To)
}

// flagSteplessData records that a source's record had data for the instance but was no step, so that the history lacks these values. That
// matters after a migration to a version whose rules read previous values. It reports whether the instance was not known to lack such
// values before.
func (in *Instance) flagSteplessData() bool {
	if in.hasSteplessData() {
		return false
	}
	in.Rows.RecordDropped(rules.NoAction)
	return true
}

// hasSteplessData reports whether the history may lack values from a source's records that had data, but were no step. A sender that
// reports states sends many such records, which only repeat the state, so any step of such a sender counts as a sign of them.
func (in *Instance) hasSteplessData() bool {
	if slices.Contains(in.Rows.Record.GetUnrecorded(), rules.NoAction) {
		return true
	}
	return in.History.LastWith(propertyOfState) > 1 // any sender names the state of a beginning
}

// RepeatsEarlierState reports whether c, a source's record that has arrived late, tells nothing new: it has no action, and names only the
// state that the instance had at its event time.
func (in *Instance) RepeatsEarlierState(c *statev1.Step, req *StepRequest) bool {
	from, to := c.GetObservation().GetFromState(), c.GetToState()
	if c.GetAction() != "" || from != "" && from != to {
		return false
	}
	earlier := in.stepsUntil(req.EventTime)
	return len(earlier) > 0 && earlier[0].T.To == to
}

// DataUntil returns the data of the recent steps that happened at or before a time, the latest step first.
func (in *Instance) DataUntil(at int64) (list []rules.Data) {
	for _, st := range in.stepsUntil(at) {
		list = append(list, st.Data)
	}
	return list
}

// stepsUntil returns the steps among the last MaxReplayed that happened at or before a time, the latest first.
func (in *Instance) stepsUntil(at int64) (list []*Step) {
	h := &in.History
	for seq, n := in.Latest(), 0; h.Has(seq) && n < MaxReplayed; seq, n = h.Before(seq), n+1 {
		if st := h.At(seq); st.TimelineStep(seq, 0).Time <= at {
			list = append(list, st)
		}
	}
	return list
}
