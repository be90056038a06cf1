package judge

import (
	"math"
	"slices"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rounds"
	"github.com/spexio/spex/internal/verdict/rows"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Instance is one incarnation of an identifier.
type Instance struct {
	// ID is that of its key, for rules.
	ID          string
	Incarnation uint64
	Spec        machine.SpecKey
	Meta        rules.Data
	CreatedAt   int64
	// Seq is the sequence number of the step that arrived last: StepHistory.First + StepHistory.Len() - 1.
	Seq     uint64
	State   string
	History StepHistory
	// OffModel is set once a step was a deviation, and stays set.
	OffModel bool
	// Adopted is set if the instance was first seen in the middle of its life.
	Adopted bool
	// Awaiting counts the steps of this incarnation that have no verdict.
	Awaiting uint32
	// Worst is the worst conformance of the steps from feature.Lookup on; it is empty if all were ok.
	Worst string
	// TimedOut is the sequence number of the last step whose timeout was reported, 0 for none.
	TimedOut uint64
	// Migrated is the last step before the instance got its version, 0 if it began with it. It is computed from InstanceRecord.Earlier.
	Migrated uint64
	// Run is nil until the instance leaves the model.
	Run *RunState
	// Rules changes in place. It is nil until a rule or the timeout of a state has to remember something.
	Rules *statev1.RuleState
	// Rows has the keys and links of the instance.
	Rows rows.Keys
	// Deviations has the deviations of the instance, or is nil. It is replaced, never changed.
	Deviations *statev1.Involvements
	// Missing has the steps that the instance lacks.
	Missing missingstep.Steps
	// Rounds says which steps have come from outboxes, and when.
	Rounds rounds.Log
	OrderState
	// The request that began the incarnation is remembered as long as the incarnation lives.
	InitRequest string
	InitHash    uint64
}

// Ref returns the reference of the step of the instance that arrived last.
func (in *Instance) Ref(key machine.Key) machine.StepRef {
	return machine.StepRef{Key: key, Incarnation: in.Incarnation, Seq: in.Seq}
}

// UpdatedAt returns when the last step was stored. For a mocked instance without steps it returns the time of
// creation.
func (in *Instance) UpdatedAt() int64 {
	if in.History.Has(in.Seq) {
		return in.History.At(in.Seq).Time
	}
	return in.CreatedAt
}

// releaseAt returns the release of a step, if the history has the step. in may be nil.
func (in *Instance) releaseAt(seq uint64) provenance.Release {
	if in == nil || !in.History.Has(seq) {
		return ""
	}
	return in.History.At(seq).Stamp.Release()
}

// staysSince reports whether no kept step has changed the state of an instance after a step.
func (in *Instance) staysSince(seq uint64) bool {
	h := &in.History
	for n := in.Latest(); n != seq && h.Has(n); n = h.Before(n) {
		if t := h.At(n).T; t.From != t.To {
			return false
		}
	}
	return true
}

// alongside returns rules.Step.SameTransaction. Two changes of the state have an order, also within a transaction.
func (in *Instance) alongside(seq uint64) (list []rules.Step) {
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

// KeepFinding puts a finding into the history, if that still has its step. A withdrawn one replaces the first.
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

// HasFindings is true at least if the conformance of the instance is forbidden, or it has a broken or an overdue rule.
func (in *Instance) HasFindings() bool {
	return in.OffModel || in.Worst == conformance.Forbidden || in.Run != nil && len(in.Run.Violations) > 0 ||
		in.Rules.GetBroken()|in.Rules.GetLate() != 0 || AnyOverdue(in.Rules)
}

func (in *Instance) Overdue() bool { return in.TimedOut == in.Latest() || AnyOverdue(in.Rules) }

func AnyOverdue(state *statev1.RuleState) bool {
	return slices.ContainsFunc(state.GetDeadlines(), (*statev1.RuleDeadline).GetOverdue)
}

// TimedOutSince reports whether a timeout was reported for the time that an instance has spent in its state since a step.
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

// Clock returns the time by the clock of an instance. For an event clock it returns the time that its deadlines prove.
func (in *Instance) Clock(now int64) int64 {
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

// goLive puts an instance from a log on the clock of the cluster, if a step shows that it goes on in a running system.
func (in *Instance) goLive(req *StepRequest) (did bool) {
	r := in.Rules
	if did = r.GetEventClock() && !req.FromLog && (req.Sourced || r.LogEnded && (req.EventTime == 0 || req.EventTime >= req.Arrived-rules.Skew)); did {
		r.EventClock, r.LogEnded = false, false
	}
	return did
}

// setImpossibleTime lets an instance remember a step whose time cannot be true. seq may be 0.
func (in *Instance) setImpossibleTime(seq uint64) {
	if seq <= in.Rules.GetImpossibleSeq() {
		return
	}
	if in.Rules == nil {
		in.Rules = &statev1.RuleState{}
	}
	in.Rules.ImpossibleSeq = seq
}

// PossibleDeviations returns the possible deviations of an instance. A doubt without any has one without a name.
func (in *Instance) PossibleDeviations() possible.List {
	list := possible.List(in.Possible.GetDeviations())
	for _, doubt := range possibleDeviationKinds {
		if in.isExcusedBy(doubt) && len(list.Of(doubt)) == 0 {
			list = list.With(possible.Unnamed(doubt))
		}
	}
	return list
}

// This file counts the possible deviations of instances. See "Possible deviations" in doc.go.

// possibleDeviationKinds are the two ways in which a fault can be in doubt.
var possibleDeviationKinds = [...]ledger.Outcome{ledger.OrderUnknown, ledger.LacksStep}

// isExcusedBy reports whether an instance is excused by one kind of doubt.
func (in *Instance) isExcusedBy(doubt ledger.Outcome) bool {
	if doubt == ledger.OrderUnknown {
		return in.OrderUnknown
	}
	return in.Possible.GetExcused()
}

// hasExcused reports whether the history has an excuse in place of a missed deadline.
func (in *Instance) hasExcused(missed faultKey) bool {
	if !missed.isOfDeadline() || !in.History.Has(missed.seq) {
		return false
	}
	if stored := in.storedFinding(missed); stored != nil && !stored.Withdrawn {
		return false
	}
	missed.kind = rules.Unchecked
	excuse := in.storedFinding(missed)
	return excuse != nil && standsForFinding(excuse)
}

// EditPossible replaces the possibilities of an instance by a copy, and returns that for the caller to change.
func (in *Instance) EditPossible() *statev1.Possibilities {
	in.Possible = copyOfPossibilities(in.Possible)
	return in.Possible
}

// copyOfPossibilities returns a copy that shares its lists, since those are replaced and never changed. It takes nil.
func copyOfPossibilities(p *statev1.Possibilities) *statev1.Possibilities {
	return &statev1.Possibilities{
		States: p.GetStates(), Actions: p.GetActions(), Excused: p.GetExcused(), Unplaced: p.GetUnplaced(), Deviations: p.GetDeviations(), Resynced: p.GetResynced(),
		Ways: p.GetWays(),
	}
}

func (in *Instance) mayLackSteps() bool { return len(in.Missing) > 0 || rules.HasUnseen(in.Rules) }

// whyUnseen returns rules.Step.UnseenReason.
func (in *Instance) whyUnseen() string {
	switch {
	case in.Adopted:
		return missingstep.Adoption
	case in.Migrated > 0:
		return missingstep.Migration
	}
	return ""
}

// LatestTimeOf returns by when a missing step had happened, as far as its time and the kept steps prove.
// tolerance is how far the time of the missing step may be behind.
func (in *Instance) LatestTimeOf(m *statev1.MissingStep, tolerance int64) int64 {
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

// LatestBefore returns the time at of a held step, or the later time of a stored step that may precede it all the same.
func (in *Instance) LatestBefore(held *statev1.Step, at, tolerance int64) int64 {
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

// QuietSince returns the moment after the last kept step before a time, or else that time.
func (in *Instance) QuietSince(at int64) int64 {
	h := &in.History
	for seq := in.Latest(); h.Has(seq); seq = h.Before(seq) {
		if happened := h.At(seq).TimelineStep(seq, 0).NotAfter; happened < at {
			return happened + 1
		}
	}
	return at
}

// Novelty returns whether the step of an observation is new to the instance.
func (in *Instance) Novelty(c *statev1.Step) rows.Novelty {
	o := c.GetObservation()
	return in.Rows.Judge(c.GetAction(), o.GetOnce(), o.GetPast(), in.Adopted)
}

// A position does not always tell whether a record was read: a merged file has old records at new positions, and a lost update
// is a new record with an old number. The history then tells, as far as it can.

// MayBe reports whether a step of the history has the action and the state of a request.
func (in *Instance) MayBe(seq uint64, c *statev1.Step) bool {
	t := in.History.At(seq).T
	begins := seq == 1 && c.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS
	return (c.GetAction() == "" || c.GetAction() == t.Action || begins || in.Adopted && seq == 1) && (c.GetToState() == "" || c.GetToState() == t.To)
}

// flagSteplessData notes that the history lacks a record with data, for a later version that reads previous values. It reports whether that
// was not known.
func (in *Instance) flagSteplessData() bool {
	if in.hasStepless() {
		return false
	}
	in.Rows.RecordDropped(rules.NoAction)
	return true
}

// hasStepless reports whether the history may lack records that had data, and were no step. A sender that names states sends many.
func (in *Instance) hasStepless() bool {
	if slices.Contains(in.Rows.Record.GetUnrecorded(), rules.NoAction) {
		return true
	}
	return in.History.LastWith(featureOfState) > 1 // any sender names the state of a beginning
}

// RepeatsEarlierState reports whether a late record names only the state that the instance had at its time.
func (in *Instance) RepeatsEarlierState(c *statev1.Step, req *StepRequest) bool {
	from, to := c.GetObservation().GetFromState(), c.GetToState()
	if c.GetAction() != "" || from != "" && from != to {
		return false
	}
	earlier := in.stepsUntil(req.EventTime)
	return len(earlier) > 0 && earlier[0].T.To == to
}

// DataUntil returns the data of the result of stepsUntil.
func (in *Instance) DataUntil(at int64) (list []rules.Data) {
	for _, st := range in.stepsUntil(at) {
		list = append(list, st.Data)
	}
	return list
}

// stepsUntil returns the recent steps that happened by a time, the latest first.
func (in *Instance) stepsUntil(at int64) (list []*Step) {
	h := &in.History
	for seq, n := in.Latest(), 0; h.Has(seq) && n < MaxReplayed; seq, n = h.Before(seq), n+1 {
		if st := h.At(seq); st.TimelineStep(seq, 0).Time <= at {
			list = append(list, st)
		}
	}
	return list
}
