package judge

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// MissingStepOf returns what an instance stores to remember that the step c is missing. To what the step itself tells (NewMissingStep), it
// adds what the specification and the history tell: the actions that the step may have had, whether it may have lowered a sum that a rule
// reads, and the span of time in which it happened. That span grows by the clock tolerance, and to include the stored steps that are close
// to it; the parameter tolerance decides which are. reason says why the step is missing, and arrived is when Spex heard of it.
func (sv *SpecVersionState) MissingStepOf(in *Instance, c *statev1.Step, reason string, arrived int64, tolerance closeStepCriteria) *statev1.MissingStep {
	m := NewMissingStep(c, reason, arrived)
	m.Seq = in.Seq
	m.MayLower = sv.RuleSet.Lowers(c.GetAction(), rules.Data(c.GetData())) || sv.HasNegativeAmounts(in)
	if c.GetAction() == "" && c.GetToState() != "" {
		m.Actions = sv.ActionsInto(c.GetToState())
	}
	// Without an event time, a later step with this action may be another one, so it must not be recognised as the missing step by its
	// action.
	if m.EventTime == 0 && sv.RuleSet.Counts(c.GetAction()) {
		m.Event = 0
	}
	// A call that is dropped for its rank may have happened before the steps that arrived just before it.
	isUntimedCall := m.EventTime == 0 && c.GetObservation().GetPosition() == nil
	if isUntimedCall && reason == missingstep.TooLate && tolerance.threads {
		m.EventTime = arrived
	}
	switch {
	case m.EventTime == 0:
	case sv.Definition.GetArrivalOrder(), sv.beforeBeginning(in, m.Until):
		m.EventTime, m.From, m.Until = 0, arrived, arrived
	case reason == missingstep.NoAction && in.endsBeforeRecord(c): // a repeat follows the step whose state it repeats
		m.EventTime = 0
	default:
		m.Until = min(m.Until+sv.TimeSettings.Tolerance, arrived)
		afterUntimed := in.History.Has(in.Seq) && in.History.At(in.Seq).Untimed()
		if afterUntimed || m.Version != nil { // event times do not tell which stored steps came before the missing one
			m.Until = arrived
		}
		lost := Step{Time: arrived, StepPayload: PayloadOf(c)}
		lost.EventTime = m.EventTime
		if tolerance.sourcesApart {
			lost.OrderEvidence = EvidenceOf(c, &StepRequest{StepPayload: lost.StepPayload, Arrived: arrived}, arrived)
		}
		for st := range in.stepsCloseTo(&lost, in.Seq, tolerance) {
			m.From = min(m.From, st.Happened())
		}
	}
	return m
}

// endsBeforeRecord reports whether c is a record of a source, and the latest step of the instance is one too and is not later.
func (in *Instance) endsBeforeRecord(c *statev1.Step) bool {
	if c.GetObservation().GetPosition() == nil || !in.History.Has(in.Latest()) {
		return false
	}
	last := in.History.At(in.Latest())
	return last.HasFlag(FromSource) && last.Happened() <= c.GetEventTime()
}

// NewMissingStep returns what an instance stores to remember that the step c is missing, as far as the step alone tells: its action, its
// time, and hashes by which it is recognised if it still arrives. reason says why it is missing, as a constant of package missingstep, and
// arrived is when the news of the step reached Spex.
func NewMissingStep(c *statev1.Step, reason string, arrived int64) *statev1.MissingStep {
	m := &statev1.MissingStep{Reason: reason, From: arrived, Until: arrived}
	what := cmp.Or(c.GetAction(), c.GetToState())
	m.Event = requests.HashOf(requests.Step, what, strconv.FormatInt(c.GetEventTime(), 36))
	if c.GetRequestId() != "" {
		m.Request = requests.HashOf(requests.Step, what, c.GetRequestId())
	}
	if f := PayloadOf(c).Stamp.Fields(); f.Replica != "" {
		m.Process = requests.HashOf(requests.Step, f.Service, f.Replica, f.Process)
	}
	if c.Version != nil {
		m.Version = new(*c.Version)
	}
	if c.GetAction() != "" {
		m.Actions = []string{strings.Clone(c.GetAction())}
	}
	if at := c.GetEventTime(); at != 0 {
		uncertainty := int64(c.GetDoubtMillis()) * int64(time.Millisecond)
		m.EventTime, m.From = at, min(at, arrived)
		m.Until = min(m.From+uncertainty, arrived)
	}
	return m
}

// HasNegativeAmounts reports whether an instance, or another one of its version on this shard, is known to have lowered a sum that a rule
// reads. If so, a missing step may have lowered it too.
func (sv *SpecVersionState) HasNegativeAmounts(in *Instance) bool {
	first := max(in.History.First, in.Seq+1-min(in.Seq, MaxReplayed))
	for _, m := range in.Missing {
		if m.Steps > 0 && m.Seq > in.Migrated { // this missing step already records (MayLower) whether a step before it has lowered a sum
			first = max(first, m.Seq+1)
		}
	}
	for seq := first; in.History.Has(seq); seq++ {
		if st := in.History.At(seq); sv.RuleSet.Lowers(st.T.Action, st.Data) {
			return true
		}
	}
	ofMissingStep := slices.ContainsFunc(in.Missing, (*statev1.MissingStep).GetMayLower)
	return ofMissingStep || slices.ContainsFunc(sv.RuleCounts, (*typesv1.RuleCounts).GetAwayFromLimit)
}

// ActionsInto returns the action of each transition of the specification that leads to a state.
func (sv *SpecVersionState) ActionsInto(state string) (actions []string) {
	for _, t := range sv.TransitionsFor("", state) {
		actions = append(actions, t.Action)
	}
	return actions
}

// TimesOfFindings returns the sorted times of those steps in an instance's history that are forbidden, were followed by a timeout, or have
// a finding that is held against the instance.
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

// MayHaveBroken reports whether a step of an instance may have broken a rule. The instance's rule state tells that, except for a rule that
// a migration has changed, whose findings only the history keeps. So if some rule looks at every step, any forbidden conformance counts.
func (sv *SpecVersionState) MayHaveBroken(in *Instance) bool {
	return in.Rules.GetBroken() != 0 || sv.RuleSet.Follows() && in.Worst == conformance.Forbidden
}

// maxCandidateTransitions bounds the list of transitions under which a step may have been counted as a deviation. The judge guesses that
// list from the specification when it withdraws findings that another shard may have counted.
const maxCandidateTransitions = 4096

// candidateTransitions returns the transitions under which a step with an action of the specification may have been counted as a deviation:
// from any state, also one that forbids the action, to a target of the action or to the same state. The list may have duplicates. For a
// large specification it leaves out states, so as not to exceed maxCandidateTransitions.
func (sv *SpecVersionState) candidateTransitions() (list []model.Transition) {
	all, seen := sv.Definition.GetTransitions(), map[string]bool{}
	for _, specified := range all {
		for _, state := range []string{specified.From, specified.To} {
			if seen[state] || len(list)+2*len(all) > maxCandidateTransitions {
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

// StatesIfUndone returns the states to which an instance may have gone back if its step st is undone, because the database of an outbox has
// lost the commit in a failover. It returns nil for an allowed step that has kept the state.
func (sv *SpecVersionState) StatesIfUndone(st *Step) []string {
	switch {
	case st.Kind.afterGap(): // the step is an adoption or ends a gap, so nobody has seen the state before it
		return sv.StatesBefore("")
	case sv.ActionToRepeat(st) == spec.Initialisation:
		return []string{st.T.To}
	// The step was not plainly allowed, so the step before it may be late or missing, and its stored old state may be wrong.
	case st.Verdict != typesv1.Verdict_VERDICT_OK || st.Excused():
		return sv.StatesBefore(st.T.Action)
	case st.T.From == st.T.To:
		return nil
	case sv.Table().HasState(st.T.From):
		return []string{st.T.From}
	}
	return append([]string{st.T.From}, sv.standsFor(st.T.From)...)
}

// StatesBefore returns the states of the specification from which an action leads to another state. An empty action stands for any. The
// list may have duplicates.
func (sv *SpecVersionState) StatesBefore(action string) (states []string) {
	for _, t := range sv.Definition.GetTransitions() {
		if t.From != t.To && (action == "" || t.Action == action) {
			states = append(states, t.From)
		}
	}
	return states
}

// ActionToRepeat returns the action by which to tell whether a step repeats one whose commit a database has lost. That is its own action,
// or spec.Initialisation for the beginning of an instance. A second beginning that names the initial state is stored as a step there whose
// action Spex has inferred, so such a step counts as a beginning too.
func (sv *SpecVersionState) ActionToRepeat(st *Step) string {
	if st.T.From == "" || st.Kind == StepInferred && st.T.To == sv.Definition.GetInitialState() {
		return spec.Initialisation
	}
	return st.T.Action
}
