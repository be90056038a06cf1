package fsm

import (
	"math"
	"slices"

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

// What was not checked stays listed while instances are in doubt. The classes of the index count these instances, so the counts need
// no care when an instance finishes, migrates, moves with a split, or is pruned, deleted or erased.

// uncheckedReasons is the part of a class that says what the ledger does not know about its instances. The values are stored.
type uncheckedReasons struct {
	// unchecked is the set of the rules that are in doubt. unreported has the rules whose missed deadline has no finding, as after a
	// migration by an earlier release.
	unchecked, unreported uint64
	flags                 uint64
}

// The flags of doubts.
const (
	uncheckedOrder = 1 << iota
	uncheckedTime
	// uncheckedTimeout is set for every instance that has timed out, since the ledger lacks the timeouts from before feature.Ledger.
	// uncheckedUnreportedTimeout is set too if the timeout is known to have no finding.
	uncheckedTimeout
	uncheckedUnreportedTimeout
	uncheckedExcused
	uncheckedRestored
)

// catchAll returns doubts that the instances of many classes can share.
func (d uncheckedReasons) catchAll() uncheckedReasons {
	d.unchecked = flagIf(d.unchecked != 0, math.MaxUint64)
	return d
}

// stayIsUnreported reports whether the history proves that no timeout was reported since the instance entered its state. A migration
// or a gap carries a reported timeout to a later step.
func (in *instance) stayIsUnreported() bool {
	seq := in.latest()
	for n := 0; n < MaxReplayed && in.history.has(seq); n++ {
		st := in.history.at(seq)
		if st.timedOut || st.t.From != in.state {
			return !st.timedOut
		}
		seq = in.history.before(seq)
	}
	return false
}

// goLive puts an instance from a log on the clock of the cluster, if a step shows that it goes on in a running system.
func (in *instance) goLive(req *stepRequest) (did bool) {
	r := in.rules
	if did = r.GetEventClock() && !req.fromLog && (req.sourced || r.LogEnded && (req.eventTime == 0 || req.eventTime >= req.arrived-rules.Skew)); did {
		r.EventClock, r.LogEnded = false, false
	}
	return did
}

// setImpossibleTime lets an instance remember a step whose time cannot be true. seq may be 0.
func (in *instance) setImpossibleTime(seq uint64) {
	if seq <= in.rules.GetImpossibleSeq() {
		return
	}
	if in.rules == nil {
		in.rules = &statev1.RuleState{}
	}
	in.rules.ImpossibleSeq = seq
}

// releaseAt returns the release of a step, if the history has the step. in may be nil.
func (in *instance) releaseAt(seq uint64) provenance.Release {
	if in == nil || !in.history.has(seq) {
		return ""
	}
	return in.history.at(seq).stamp.Release()
}

// timedOutSince reports whether a timeout was reported for the time that an instance has spent in its state since a step.
func (in *instance) timedOutSince(seq uint64) bool {
	for _, d := range in.rules.GetDeadlines() {
		if d.Rule == rules.StateTimeout && d.Overdue && !d.Unreported {
			return true
		}
	}
	for n := in.latest(); n != 0 && in.history.has(n); n = in.history.before(n) {
		if in.history.at(n).timedOut {
			return true
		}
		if n == seq {
			break
		}
	}
	return false
}

// clock returns the time by the clock of an instance. For an event clock it returns the time that its deadlines prove.
func (in *instance) clock(now int64) int64 {
	if !in.rules.GetEventClock() {
		return now
	}
	now = math.MinInt64
	for _, d := range in.rules.Deadlines {
		if d.Overdue {
			now = max(now, d.Due+1)
		}
	}
	return now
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

// latestBefore returns the time at of a held step, or the later time of a stored step that may precede it all the same.
func (in *instance) latestBefore(held *statev1.Step, at, tolerance int64) int64 {
	latest, h := at, &in.history
	for _, seq := range h.upTo(in.latest(), MaxReplayed) {
		when := h.at(seq).timelineStep(seq, 0)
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

// quietSince returns the moment after the last kept step before a time, or else that time.
func (in *instance) quietSince(at int64) int64 {
	h := &in.history
	for seq := in.latest(); h.has(seq); seq = h.before(seq) {
		if happened := h.at(seq).timelineStep(seq, 0).NotAfter; happened < at {
			return happened + 1
		}
	}
	return at
}

// standsForFinding reports whether faultExcuser.excuse has made a finding. Only its instance is counted.
func standsForFinding(f *typesv1.Finding) bool { return f.Reason == rules.MissingStep && f.Field == "" }

// editPossible replaces the possibilities of an instance by a copy, and returns that for the caller to change.
func (in *instance) editPossible() *statev1.Possibilities {
	in.possible = copyOfPossibilities(in.possible)
	return in.possible
}

// copyOfPossibilities returns a copy that shares its lists, since those are replaced and never changed. It takes nil.
func copyOfPossibilities(p *statev1.Possibilities) *statev1.Possibilities {
	return &statev1.Possibilities{
		States: p.GetStates(), Actions: p.GetActions(), Excused: p.GetExcused(), Unplaced: p.GetUnplaced(), Deviations: p.GetDeviations(), Resynced: p.GetResynced(),
		Ways: p.GetWays(),
	}
}

// staysSince reports whether no kept step has changed the state of an instance after a step.
func (in *instance) staysSince(seq uint64) bool {
	h := &in.history
	for n := in.latest(); n != seq && h.has(n); n = h.before(n) {
		if t := h.at(n).t; t.From != t.To {
			return false
		}
	}
	return true
}

func (in *instance) mayLackSteps() bool { return len(in.missing) > 0 || rules.HasUnseen(in.rules) }

// whyUnseen returns rules.Step.UnseenReason.
func (in *instance) whyUnseen() string {
	switch {
	case in.adopted:
		return missingstep.Adoption
	case in.migrated > 0:
		return missingstep.Migration
	}
	return ""
}

// hasExcused reports whether the history has an excuse in place of a missed deadline.
func (in *instance) hasExcused(missed faultKey) bool {
	if !missed.isOfDeadline() || !in.history.has(missed.seq) {
		return false
	}
	if stored := in.storedFinding(missed); stored != nil && !stored.Withdrawn {
		return false
	}
	missed.kind = rules.Unchecked
	excuse := in.storedFinding(missed)
	return excuse != nil && standsForFinding(excuse)
}

// novelty returns whether the step of an observation is new to the instance.
func (in *instance) novelty(c *statev1.Step) rows.Novelty {
	o := c.GetObservation()
	return in.rows.Judge(c.GetAction(), o.GetOnce(), o.GetPast(), in.adopted)
}

func (in *instance) overdue() bool { return in.timedOut == in.latest() || anyOverdue(in.rules) }

// hasFindings is true at least if the conformance of the instance is forbidden, or it has a broken or an overdue rule.
func (in *instance) hasFindings() bool {
	return in.offModel || in.worst == conformance.Forbidden || in.run != nil && len(in.run.violations) > 0 ||
		in.rules.GetBroken()|in.rules.GetLate() != 0 || anyOverdue(in.rules)
}

func anyOverdue(state *statev1.RuleState) bool {
	return slices.ContainsFunc(state.GetDeadlines(), (*statev1.RuleDeadline).GetOverdue)
}

// A position does not always tell whether a record was read: a merged file has old records at new positions, and a lost update
// is a new record with an old number. The history then tells, as far as it can.

// mayBe reports whether a step of the history has the action and the state of a request.
func (in *instance) mayBe(seq uint64, c *statev1.Step) bool {
	t := in.history.at(seq).t
	begins := seq == 1 && c.GetObservation().GetMode() == statev1.Observation_MODE_BEGINS
	return (c.GetAction() == "" || c.GetAction() == t.Action || begins || in.adopted && seq == 1) && (c.GetToState() == "" || c.GetToState() == t.To)
}

// This file counts the possible deviations of instances. See "Possible deviations" in doc.go.

// possibleDeviationKinds are the two ways in which a fault can be in doubt.
var possibleDeviationKinds = [...]ledger.Outcome{ledger.OrderUnknown, ledger.LacksStep}

// isExcusedBy reports whether an instance is excused by one kind of doubt.
func (in *instance) isExcusedBy(doubt ledger.Outcome) bool {
	if doubt == ledger.OrderUnknown {
		return in.orderUnknown
	}
	return in.possible.GetExcused()
}

// possibleDeviations returns the possible deviations of an instance. A doubt without any has one without a name.
func (in *instance) possibleDeviations() possible.List {
	list := possible.List(in.possible.GetDeviations())
	for _, doubt := range possibleDeviationKinds {
		if in.isExcusedBy(doubt) && len(list.Of(doubt)) == 0 {
			list = list.With(possible.Unnamed(doubt))
		}
	}
	return list
}

// alongside returns rules.Step.SameTransaction. Two changes of the state have an order, also within a transaction.
func (in *instance) alongside(seq uint64) (list []rules.Step) {
	h := &in.history
	st := h.at(seq)
	for n := 0; n < MaxReplayed; n++ {
		if seq = h.before(seq); seq == 0 || !st.sameTransaction(h.at(seq)) {
			break
		}
		if other := h.at(seq); other.t.From == other.t.To || st.t.From == st.t.To {
			list = append(list, rules.Step{Seq: seq, Action: other.t.Action, Data: other.data, ID: in.id, Meta: in.meta})
		}
	}
	return list
}

// keepFinding puts a finding into the history, if that still has its step. A withdrawn one replaces the first.
func (in *instance) keepFinding(f *typesv1.Finding) {
	if f.Kind == rules.Broken {
		in.worst = conformance.Forbidden
	}
	if !in.history.has(f.Seq) {
		return
	}
	st := *in.history.at(f.Seq)
	others := slices.DeleteFunc(slices.Clone(st.findings.List()), func(o *typesv1.Finding) bool {
		return o.Kind == f.Kind && o.Rule == f.Rule && (!isExcuse(f) || len(o.Key) == len(f.Key))
	})
	if st.findings = findingsOf(append(others, f)); f.Kind == rules.Timeout {
		st.timedOut = !f.Withdrawn
	}
	in.history.set(f.Seq, st)
}

// flagSteplessData notes that the history lacks a record with data, for a later version that reads previous values. It reports whether that
// was not known.
func (in *instance) flagSteplessData() bool {
	if in.hasStepless() {
		return false
	}
	in.rows.RecordDropped(rules.NoAction)
	return true
}

// hasStepless reports whether the history may lack records that had data, and were no step. A sender that names states sends many.
func (in *instance) hasStepless() bool {
	if slices.Contains(in.rows.Record.GetUnrecorded(), rules.NoAction) {
		return true
	}
	return in.history.lastWith(featureOfState) > 1 // any sender names the state of a beginning
}

// repeatsEarlierState reports whether a late record names only the state that the instance had at its time.
func (in *instance) repeatsEarlierState(c *statev1.Step, req *stepRequest) bool {
	from, to := c.GetObservation().GetFromState(), c.GetToState()
	if c.GetAction() != "" || from != "" && from != to {
		return false
	}
	earlier := in.stepsUntil(req.eventTime)
	return len(earlier) > 0 && earlier[0].t.To == to
}

// stepsUntil returns the recent steps that happened by a time, the latest first.
func (in *instance) stepsUntil(at int64) (list []*step) {
	h := &in.history
	for seq, n := in.latest(), 0; h.has(seq) && n < MaxReplayed; seq, n = h.before(seq), n+1 {
		if st := h.at(seq); st.timelineStep(seq, 0).Time <= at {
			list = append(list, st)
		}
	}
	return list
}

// dataUntil returns the data of the result of stepsUntil.
func (in *instance) dataUntil(at int64) (list []rules.Data) {
	for _, st := range in.stepsUntil(at) {
		list = append(list, st.data)
	}
	return list
}

// newInstance returns an empty record with an empty instance. They share one allocation.
func newInstance() (*instanceRecord, *instance) {
	both := &struct {
		instanceRecord
		instance
	}{}
	both.instanceRecord.live = &both.instance
	return &both.instanceRecord, &both.instance
}

// instance is one incarnation of an identifier.
type instance struct {
	// id is that of its key, for rules.
	id          string
	incarnation uint64
	spec        SpecKey
	meta        rules.Data
	createdAt   int64
	// seq is the sequence number of the step that arrived last: stepHistory.first + stepHistory.len() - 1.
	seq     uint64
	state   string
	history stepHistory
	// offModel is set once a step was a deviation, and stays set.
	offModel bool
	// adopted is set if the instance was first seen in the middle of its life.
	adopted bool
	// awaiting counts the steps of this incarnation that have no verdict.
	awaiting uint32
	// worst is the worst conformance of the steps from LevelLookup on; it is empty if all were ok.
	worst string
	// timedOut is the sequence number of the last step whose timeout was reported, 0 for none.
	timedOut uint64
	// migrated is the last step before the instance got its version, 0 if it began with it. It is computed from instanceRecord.earlier.
	migrated uint64
	// run is nil until the instance leaves the model.
	run *runState
	// rules changes in place. It is nil until a rule or the timeout of a state has to remember something.
	rules *statev1.RuleState
	// rows has the keys and links of the instance.
	rows rows.Keys
	// deviations has the deviations of the instance, or is nil. It is replaced, never changed.
	deviations *statev1.Involvements
	// missing has the steps that the instance lacks.
	missing missingstep.Steps
	// rounds says which steps have come from outboxes, and when.
	rounds rounds.Log
	orderState
	// The request that began the incarnation is remembered as long as the incarnation lives.
	initRequest string
	initHash    uint64
}

// ref returns the reference of the step of the instance that arrived last.
func (in *instance) ref(key Key) StepRef {
	return StepRef{Key: key, Incarnation: in.incarnation, Seq: in.seq}
}

// updatedAt returns when the last step was stored. For a mocked instance without steps it returns the time of
// creation.
func (in *instance) updatedAt() int64 {
	if in.history.has(in.seq) {
		return in.history.at(in.seq).time
	}
	return in.createdAt
}
