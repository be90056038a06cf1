// Package rules checks the steps of an instance against the rules of its specification, and against the timeouts of its states. The
// replicated state machines run it and store its results, so any change of a result needs a feature level. Package compile turns the
// expressions of rules into the programs that this package runs.
//
// A rule is a requirement or a deadline. A requirement ("require") is a condition on each step with some actions, such as
// "sum.refund.amount + data.amount <= sum.pay.amount" on each refund. A deadline ("expect" and "within") says that a step must follow
// another in time, such as ship within 2 days of pay. A condition ("when") can exempt steps from either kind. A rule that needs a value
// which is unknown is unchecked.
//
// A Set holds the rules of one version of a specification. Set.Check takes the rule state of an instance and its next Step, and returns the
// new rule state and the findings.
//
// # Terms
//
//   - The rule state (statev1.RuleState) is all that the rules remember of one instance: totals, the recall and open deadlines.
//   - A total is an operand that sums up the earlier steps with one action: count.pay, sum.pay.amount, last.pay.amount or last.pay.time.
//     The latter two kinds are called last values.
//   - A previous value, such as last.balance, comes from the latest earlier step that has the field, whatever its action.
//   - A key is the values of the fields that a rule lists in "per" and "for_every". Each key has its own totals, previous values and
//     deadline.
//   - The recall (statev1.Recall) is the part of the rule state that holds the previous values and the keys of for_every.
//   - A set of rules is a uint64 in which bit n stands for rule n of the Set.
//   - Unseen steps happened without being reported: before an adoption, or in a gap of a source. One stored step stands for them: the
//     adoption, a resync (which tells the present state after a gap) or a step with the action spec.Missed.
//   - A backfill (statev1.PastPart) is the earlier steps of an instance as the existing rows of a database show them, one step for each
//     row. It may instead give opening values for an action, which count only where its totals would otherwise be unknown.
//   - A doubt (statev1.DeadlineDoubt) records that unseen steps may have opened or met the deadlines of a rule.
//   - An instance that is replayed from a log file has an event clock: only event times make its deadlines pass. All other instances follow
//     the cluster's clock.
//
// Old entries of the Raft log must keep their results, so several flags say which behaviour applies at the feature level of the entry.
// "From feature.X on" means at that level or a higher one.
package rules

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	marks "github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rowsteps"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The kinds of findings.
const (
	Broken    = typesv1.ReportKind_REPORT_KIND_RULE_BROKEN
	Overdue   = typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE
	Unchecked = typesv1.ReportKind_REPORT_KIND_RULE_UNCHECKED
	Timeout   = typesv1.ReportKind_REPORT_KIND_TIMEOUT
)

// Set holds the compiled rules and the state timeouts of one version of a specification. It is immutable, and all instances of the version
// share it. What the rules remember of one instance is in a statev1.RuleState, which is nil for a new instance. Check and Expire change
// that state in place, so whoever keeps a state to read it later needs a Clone.
//
// For example, take the rule "sum.refund.amount + data.amount <= sum.pay.amount" on refunds. Check adds a payment of 100 to the state,
// passes a first refund of 60, and returns a finding for a second one.
type Set struct {
	// rules is in the order of the specification. byAction lists the rules that each action concerns, and types has the declared type of
	// each data field.
	rules    []*rule
	byAction map[string][]actionRole
	types    map[string]typesv1.DataType
	// timeouts maps each state that has its own timeout to that limit, in nanoseconds. 0 means that the state has no limit.
	timeouts map[string]int64
	// stays lists the actions that keep a state without being progress. It is empty unless the specification also has a transition timeout.
	// That timeout then need not count from the last step, so the Set keeps it as a deadline.
	stays []*typesv1.Stay
	// following lists the rules that look at every step, whatever its action, for previous values or the keys of for_every. If there is no
	// such rule, actions and readers are empty.
	following []*rule
	// actions lists all actions of the specification, sorted.
	actions []string
	// readers maps each field F that some rule reads as last.F to the rules that read data.F.
	readers map[string][]*rule
	// kept is the set of the rules whose totals a migration carries over, so that its replay of the history must not change them.
	kept uint64
	// encoding says which change of a database row each action stands for, or is nil if the actions are ordinary ones. It affects only the
	// wording of explanations, never a result.
	encoding rowsteps.Encoding
}

// rule is one rule of a specification, prepared for evaluation: its definition, its program and the fields of its key.
type rule struct {
	*typesv1.Rule
	program
	// index is the position of the rule in Set.rules, which is also its bit in a set of rules.
	index int
	// keyFields lists the fields of Per and then the fields of ForEvery. keyTypes has the type of each.
	keyFields []string
	keyTypes  []typesv1.DataType
	// limit describes the inequality of a rule that limits a sum, such as refunds by payments. It is nil for any other rule.
	limit *sumLimit
}

// bit returns the set of rules that contains only r.
func (r *rule) bit() uint64 { return 1 << r.index }

// actionRole says what a step with one action does to one rule. With the rule "pay expects ship", pay triggers and ship closes.
type actionRole struct {
	*rule
	// triggers is set if the rule checks the step, or the step opens its deadline. closes is set if the deadline expects the action. counts
	// is set if the rule has a total of the action.
	triggers, closes, counts bool
}

// New returns the Set of a specification whose rules are compiled. A nil specification gives an empty Set.
func New(s *typesv1.Specification) *Set {
	set := &Set{byAction: map[string][]actionRole{}, types: map[string]typesv1.DataType{}, timeouts: map[string]int64{}}
	set.encoding = rowsteps.Of(lookup.Stays(s))
	for _, f := range s.GetData() {
		set.types[f.GetName()] = f.GetType()
	}
	for _, t := range s.GetTimeouts() {
		set.timeouts[t.GetState()] = int64(t.GetTimeout().AsDuration())
	}
	if s.GetTransitionTimeout() != nil {
		set.stays = lookup.Stays(s)
	}
	for i, m := range s.GetRules()[:min(len(s.GetRules()), spec.MaxRules)] {
		r := &rule{Rule: m, program: load(m.GetProgram()), index: i}
		r.limit = limitOf(r.code, m.Actions)
		set.rules = append(set.rules, r)
		r.keyFields = slices.Concat(m.Per, m.ForEvery)
		for _, field := range r.keyFields {
			r.keyTypes = append(r.keyTypes, set.types[field])
		}
		if r.follows() {
			set.following = append(set.following, r)
		}
		var counted []string
		for _, t := range r.totals {
			counted = append(counted, t.Action)
		}
		for _, action := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(m.Actions, m.Expect, counted)))) {
			set.byAction[action] = append(set.byAction[action], actionRole{r, slices.Contains(m.Actions, action), slices.Contains(m.Expect, action), slices.Contains(counted, action)})
		}
	}
	if set.Follows() {
		set.actions, set.readers = actionsOf(s), readersOf(set.rules)
	}
	return set
}

// Len returns the number of rules.
func (s *Set) Len() int { return len(s.rules) }

// Index returns the position of the rule with the given name, or -1 if there is none.
func (s *Set) Index(name string) int {
	return slices.IndexFunc(s.rules, func(r *rule) bool { return r.Name == name })
}

// Names returns the names of a set of rules, in which bit n stands for rule n.
func (s *Set) Names(rules uint64) (names []string) {
	for _, r := range s.rules {
		if rules&r.bit() != 0 {
			names = append(names, r.Name)
		}
	}
	return names
}

// Unknown returns the rule state for an instance whose earlier steps nobody knows: all its totals and previous values are unknown. It
// returns nil if the Set has no rules.
func (s *Set) Unknown() *statev1.RuleState {
	if len(s.rules) == 0 {
		return nil
	}
	state := &statev1.RuleState{Incomplete: 1<<len(s.rules) - 1}
	s.forgetPrevious(state)
	return state
}

// Step is the input of a check: one step of an instance, with what the caller knows about the steps before it and about the feature level.
// For example, Step{Seq: 2, From: "unpaid", Action: "pay", To: "paid"} with an amount in Data is the payment of an order.
//
// A Step with Gap is no event of its own, but stands for unseen steps, as an adoption does. Times are Unix nanoseconds, and durations
// nanoseconds.
type Step struct {
	// Seq is the sequence number of the step in its instance, starting at 1. From is empty for a beginning or an adoption.
	Seq              uint64
	From, Action, To string
	// Now is the cluster's time when the step was stored. Arrived is when it reached Spex, which is earlier if it was held. EventTime is 0
	// if the sender gave none.
	Now, Arrived, EventTime int64
	// Uncertainty is how long after EventTime the step may really have happened. The deadlines that it opens count from that later time.
	Uncertainty int64
	Data        Data
	// ID is the id of the instance, and Meta its metadata.
	ID   string
	Meta Data
	// MissingCauses lists the request ids that the step named as its causes, and was held for in vain.
	MissingCauses []string
	// TransitionTimeout is how long the next step may take if the state To has no timeout of its own. With 0, the rules open no deadline
	// for it, and leave that timeout to the caller.
	TransitionTimeout int64
	// Stays is set if the step is no progress, nor is any unseen step that it stands for. The timeout of the state then keeps running.
	Stays bool
	// Gap is non-nil if the step stands for unseen steps. It reports whether one of them may have had the given action.
	Gap func(action string) bool
	// Unseen describes those unseen steps further. From feature.Proof on, it is set whenever Gap is.
	Unseen *Unseen
	// WholePast is set if Gap covers all earlier steps of the instance, as at an adoption. Ahead, if not nil, reports whether the instance
	// can still take the given action.
	WholePast bool
	Ahead     func(action string) bool
	// Forbidden is set, together with Ahead, if the step deviates. It then opens no deadline that only another forbidden step could meet.
	Forbidden bool
	// Maybe lists the actions that the step may have had, if its sender named only a state.
	Maybe []string
	// NamesMissingKey is set from feature.Proof on. A step with Maybe that lacks the key of a rule then leaves the rule unchecked, just as
	// a step with a known action does.
	NamesMissingKey bool
	// HeedsLeftOut is set from feature.LeftOut on. A field that the sender says it has left out is then unknown, rather than absent.
	HeedsLeftOut bool
	// BlamesOwnFields is set from feature.ListedOnce on. A finding then names a field that this step lacks before it names the unknown past.
	BlamesOwnFields bool
	// ByEvents is set from feature.EventTime on, where deadlines count from event times. Sourced is set for a step from a source. The
	// source says by itself how far time has come, so on the cluster's clock its step makes no deadline expire. WentLive is set if this
	// step moved the instance from an event clock onto the cluster's clock.
	ByEvents, Sourced, WentLive bool
	// Undated is set for a source's record without a time. It may have been read at any time after it happened.
	Undated bool
	// DoubtsFuture is set from feature.FutureTimes on. A deadline then gains no time from a step that opens it and is dated in the future.
	DoubtsFuture bool
	// Earliest is 0 unless the step is dated in the future, and that time is doubted. It is then the earliest time that the step may have.
	Earliest int64
	// BackfillFollows is set if the step has Gap and the caller will call ApplyBackfill next. Only the totals of the actions that Gap
	// accepts become unknown then.
	BackfillFollows bool
	// SameTransaction, if not nil, returns the earlier steps of the same database transaction that may as well have come after this one.
	SameTransaction func() []Step
	// Bounds is set from feature.Bounds on, where rules go on counting after unseen steps, and judge by the bounds that remain known.
	//
	// With Bounds, MissingBefore describes the steps that may be missing before this one. It is nil unless the instance has a missing step
	// or HasUnseen is true. UnseenReason is the reason of package missingstep to give where the rule state lacks steps and does not say
	// why.
	//
	// Without Bounds, LegacyMissing describes the missing steps instead. It is nil if there are none.
	Bounds        bool
	MissingBefore MissingStepInfo
	UnseenReason  string
	LegacyMissing *LegacyMissingSteps
	// Unranked is set for a late step that could not be put at its rank, so it may have happened before steps that were checked earlier.
	Unranked bool
	// Unsure is set if the fields of Data may have had other values when the next step happened. As previous values, they can then confirm
	// that step, but cannot refute it.
	Unsure bool
	// OfRow is set if the Step describes a record that is no step (see Set.Notice), and that record is a change of a database row.
	OfRow bool
	// Terse is set if the findings need not list the values of operands, because nobody will read them.
	Terse bool
	// ofBackfill is set for a step of a backfill, which has no time but its event time.
	ofBackfill bool
	// undated is set by a migration if unseen steps with the same action may follow, so that the last values of this step may be outdated.
	undated bool
	// recordsUntil is set by a migration. Until that time, records that were no step may have changed the fields of the step.
	recordsUntil int64
}

// time returns the event time of the step, or else the time of its arrival.
func (st *Step) time() int64 { return cmp.Or(st.EventTime, st.Arrived) }

// timeValue returns the time of the step as an operand. It is unknown for a step of a backfill or a source that has no event time,
// and for a step that is dated in the future.
func (st *Step) timeValue() value {
	if st.ofBackfill && st.EventTime == 0 {
		return value{unknown: &unknownReason{reason: noBackfillTime, field: st.Action}}
	}
	if st.Undated {
		return value{unknown: &unknownReason{reason: missing, field: "event_time", seq: st.Seq}}
	}
	if st.Earliest != 0 {
		return value{unknown: &unknownReason{reason: malformed, field: "event_time", seq: st.Seq}}
	}
	return value{n: numberOf(st.time())}
}

// data returns the operand data.FIELD, parsed as type t.
func (st *Step) data(field string, t typesv1.DataType) value {
	return st.read(st.Data, field, t, st.Seq)
}

// meta returns the operand meta.FIELD, parsed as type t.
func (st *Step) meta(field string, t typesv1.DataType) value {
	return st.read(st.Meta, field, t, 1)
}

// read parses one field of from as type t. If the field is absent, left out or malformed, the value is unknown, and its reason names the
// step seq.
func (st *Step) read(from Data, field string, t typesv1.DataType, seq uint64) value {
	text, present := from.get(field)
	if !present && st.HeedsLeftOut && from.leavesOut(field) {
		return leftOutValue(field, seq)
	}
	if !present {
		return value{unknown: &unknownReason{reason: missing, field: field, seq: seq}}
	}
	if v, ok := parse(t, text); ok {
		return v
	}
	return value{unknown: &unknownReason{reason: malformed, field: field, text: shortened(text), seq: seq}}
}

// Result is the outcome of checking a step, applying a backfill or letting time pass: the new rule state, and what the rules found.
type Result struct {
	// State is the new rule state. It is the state that was passed in, changed in place, unless that was nil.
	State *statev1.RuleState
	// Findings lists the broken and unchecked rules, and the missed deadlines and timeouts. A finding about a deadline belongs to the
	// earlier step that opened it. A finding with Withdrawn repeats an earlier finding in order to take it back.
	Findings []*typesv1.Finding
	// Passed is the set of the rules that the step fulfilled, or whose deadline it met.
	Passed uint64
	// WasUnchecked is the set of the rules that were already unchecked for the instance before this call.
	WasUnchecked uint64
	// Impossible is set if the step opened or closed a deadline with a time that cannot be true.
	Impossible bool
	// FlaggedInGap lists earlier findings about deadlines whose InGap is newly set: a gap may have begun before the deadline fell due.
	FlaggedInGap []*typesv1.Finding
	// Signs says, for the rules that limit a sum, which signs the amounts of the step or of the backfill had.
	Signs AmountSigns
	// Suspicions lists the rules that the step breaks unless a missing or unseen step explains it. An element counts only if the step
	// leaves its rule unchecked.
	Suspicions []Suspicion
	// Unordered lists the elements of Findings whose deadline a step may have met, had the steps come in another possible order.
	Unordered []*typesv1.Finding
	// MaybeMet has a finding for each deadline that the step has closed, and may have met (Step.MayMeet). These are not among Findings.
	MaybeMet []*typesv1.Finding
	// Undated is set if the step is a record without a time. Only its arrival then says that it has missed a deadline.
	Undated bool
}

// stepCheck is the working state of one call that applies rules to an instance, such as Set.Check. It changes the rule state in place, and
// collects the parts of the Result. For example, checking the step ship removes the deadline that pay has opened from state, and adds its
// rule to passed. Step is nil in calls that have no step, such as Set.Expire.
type stepCheck struct {
	*Step
	set          *Set
	state        *statev1.RuleState
	findings     []*typesv1.Finding
	flaggedInGap []*typesv1.Finding
	unordered    []*typesv1.Finding
	maybeMet     []*typesv1.Finding
	passed       uint64
	signs        AmountSigns
	// wasUnchecked is the set of the rules that were unchecked before the call. suspicions lists the rules that are broken unless a missing
	// step explains it. impossible is set once a deadline was opened or closed with a time that cannot be true.
	wasUnchecked uint64
	suspicions   []Suspicion
	impossible   bool
	// spareDeadline is nil, or an unused deadline that the next one to be opened overwrites, which saves an allocation.
	spareDeadline *statev1.RuleDeadline
}

// newCheck starts a check of st, which may be nil, on a rule state. It allocates the state if that is nil.
func (s *Set) newCheck(state *statev1.RuleState, st *Step) stepCheck {
	if state != nil {
		return stepCheck{Step: st, set: s, state: state, wasUnchecked: state.Unchecked}
	}
	// One allocation holds all that a step usually needs, which saves it three cache misses.
	near := new(struct {
		state     statev1.RuleState
		totals    [40]byte
		deadlines [1]*statev1.RuleDeadline
		deadline  statev1.RuleDeadline
	})
	near.state.Totals, near.state.Deadlines = near.totals[:0], near.deadlines[:0]
	return stepCheck{Step: st, set: s, state: &near.state, spareDeadline: &near.deadline}
}

func (c *stepCheck) result() Result {
	return Result{c.state, c.findings, c.passed, c.wasUnchecked, c.impossible, c.flaggedInGap, c.signs, c.suspicions, c.unordered, c.maybeMet, false}
}

// Concerns reports whether Check may do anything for a step with the given action that leads to the state to. If not, the caller can skip
// Check.
func (s *Set) Concerns(state *statev1.RuleState, action, to string) bool {
	return len(s.byAction[action]) > 0 || s.timeouts[to] > 0 || len(state.GetDeadlines()) > 0 || state.GetEventClock() || s.KeepsTransitionTimeout() || s.Follows()
}

// KeepsTransitionTimeout reports whether the Set tracks the transition timeout (the limit on the time between two steps) of every instance
// as a deadline. If so, the caller must fill in Step.TransitionTimeout.
func (s *Set) KeepsTransitionTimeout() bool { return len(s.stays) > 0 }

// Remembers reports whether a step with one of the given actions may change a total, a previous value, a key or the deadline of a rule.
func (s *Set) Remembers(actions []string) bool {
	return slices.ContainsFunc(actions, func(action string) bool {
		return s.Follows() || slices.ContainsFunc(s.byAction[action], func(u actionRole) bool { return u.counts || len(u.Expect) > 0 })
	})
}

// Check applies the rules and timeouts to the next step of an instance. It changes state, which may be nil, in place.
func (s *Set) Check(state *statev1.RuleState, st *Step) Result {
	c := s.newCheck(state, st)
	if st.MissingBefore != nil {
		c.resumeCounting()
	}
	uses := s.byAction[st.Action]
	if st.Gap != nil {
		uses = nil
		c.applyGap()
	}
	if len(st.Maybe) > 0 {
		uses = c.applyAmbiguousAction()
	}
	for _, u := range uses {
		if why := c.apply(u); why != nil {
			c.uncheck(u.rule, c.blameOwnField(u, why))
		}
	}
	for _, r := range s.following {
		c.recordPreviousAndKey(r)
	}
	c.meetAlongside()
	if c.updateStateTimeout(); !st.Sourced || c.state.EventClock {
		c.expire(c.clock(c.state.EventClock))
	}
	return c.result()
}

// uncheck records that rule r could not be checked at this step, and adds a finding with the reason why.
func (c *stepCheck) uncheck(r *rule, why *unknownReason) {
	c.state.Unchecked |= r.bit()
	c.passed &^= r.bit()
	f := c.addFinding(Unchecked, r)
	f.Reason, f.Field, f.Text, f.FieldSeq = why.reason, why.field, why.text, why.seq
	lacksCause := why.text == "" && why.seq == 0 && (why.reason == noTotals || why.reason == previousUnknown)
	switch {
	case !c.Bounds || !lacksCause:
	case why.ofRecord:
		f.Text = ofRecord
	default:
		f.Text = cmp.Or(r.whyUnseen(c.state), c.UnseenReason, marks.Unseen)
	}
}

// apply applies one rule to the step: it closes the deadline that expects the step, checks the requirement or opens a deadline, and adds
// the step to the totals, as far as u calls for each. It returns why the rule is unchecked, or nil.
func (c *stepCheck) apply(u actionRole) *unknownReason {
	if u.triggers && len(u.ForEvery) > 0 {
		return c.applyEvery(u)
	}
	c.endDoubt(u)
	key, why := c.key(u.rule)
	if why != nil {
		if !u.counts && !u.closes && u.exempts(c.Step, stepOperands) {
			return nil
		}
		if u.counts {
			c.recordUnseen(u.rule, c.isOwnAction, marks.NoKey)
		}
		if u.closes {
			c.abandonDeadlines(u.rule, func(string) bool { return true })
		}
		return why
	}
	if u.closes {
		c.close(u.index, key)
	}
	var e entryLocation
	if len(u.totals) > 0 {
		e = findEntry(c.state.Totals, u.index, key)
	}
	totals, known := c.totals(make([]value, 0, 4), u.rule, e)
	found := len(c.findings)
	if u.triggers {
		why = c.trigger(u.rule, key, c.earlierValuesOf(u.rule, key, e, totals))
	}
	if u.counts && known && !c.addToTotals(u.rule, key, e, totals) && why == nil && len(c.findings) == found {
		return &unknownReason{reason: overLimit}
	}
	return why
}

// trigger checks the requirement of r at the step, or opens the deadline of r, unless the rule's when exempts the step. m has the earlier
// values for key. It returns why the rule is unchecked, or nil.
func (c *stepCheck) trigger(r *rule, key string, m earlierValues) *unknownReason {
	if c.MissingBefore != nil && len(r.Expect) == 0 {
		return c.requireDespiteMissing(r, key, m)
	}
	if c.Forbidden && len(r.Expect) > 0 && !slices.ContainsFunc(r.Expect, c.Ahead) {
		return nil
	}
	m = c.withoutUnseen(r, m, false)
	switch selected := r.selects(c.Step, m.values); {
	case selected == truth(false):
		return nil
	case selected.unknown != nil:
		return selected.unknown
	case len(r.Expect) == 0:
		return c.require(r, key, m)
	case m.unsure:
		return r.whyUnsure(m)
	}
	return c.open(r.index, key, r.run(c.Step, m.values))
}

// require evaluates the requirement of r at a step that its when selects, and records the result. It returns why the rule is unchecked, or
// nil.
func (c *stepCheck) require(r *rule, key string, m earlierValues) *unknownReason {
	v := r.run(c.Step, m.values)
	if c.LegacyMissing != nil && v.unknown == nil {
		v = c.resultWithMissingLegacy(r, m, v)
	}
	return c.conclude(r, key, m, c.despiteUnsure(r, m, v))
}

// conclude records v, the result of the requirement of r, as a pass or a finding. If v is unknown, it returns the reason, and otherwise
// nil.
func (c *stepCheck) conclude(r *rule, key string, m earlierValues, v value) *unknownReason {
	c.recordSigns(r, m.values)
	switch v {
	case truth(true):
		c.passed |= r.bit()
	case truth(false):
		c.addBrokenFinding(r, key, m)
	}
	return v.unknown
}

// addBrokenFinding records that the step breaks rule r for key, and returns the finding that it has added.
func (c *stepCheck) addBrokenFinding(r *rule, key string, m earlierValues) *typesv1.Finding {
	c.state.Broken |= r.bit()
	f := c.addFinding(Broken, r)
	f.Key, f.FieldSeq = shortKey(key), m.since
	if !c.Terse {
		f.Values = r.operandTexts(c.Step, m.values)
	}
	return f
}

// key returns the step's key for rule r: the values of the fields of per and for_every, encoded as a list of texts. If one of the values is
// unknown, it returns the reason instead.
func (c *stepCheck) key(r *rule) (string, *unknownReason) { return c.keyOf(r, r.keyFields) }

// keyOf encodes the step's values of fields, which must be a prefix of r.keyFields, as a key. The metadata stands in for a field that the
// step lacks. If a value is unknown, keyOf returns the reason instead.
func (c *stepCheck) keyOf(r *rule, fields []string) (string, *unknownReason) {
	if len(fields) == 0 {
		return "", nil
	}
	key := make([]byte, 0, 64)
	for i, field := range fields {
		t := r.keyTypes[i]
		v := c.data(field, t)
		if v.absent() && !c.meta(field, t).absent() {
			v = c.meta(field, t)
		}
		if v.unknown != nil {
			return "", v.unknown
		}
		key = appendText(key, v.format(t))
	}
	return string(key), nil
}

// shortKey decodes a key into its values, each cut to the length that a finding may quote.
func shortKey(key string) []string {
	values := Key(key)
	for i, v := range values {
		values[i] = shortened(v)
	}
	return values
}

// addFinding adds a finding of the given kind about the step and rule r, and returns it for the caller to complete.
func (c *stepCheck) addFinding(kind typesv1.ReportKind, r *rule) *typesv1.Finding {
	f := &typesv1.Finding{Kind: kind, Rule: r.Name, Seq: c.Seq, Action: c.Action, MissingCauses: c.MissingCauses}
	c.findings = append(c.findings, f)
	return f
}
