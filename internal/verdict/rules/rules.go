// Package rules checks the steps of an instance against the rules of its specification, and against the timeouts of its states.
// State machines run it and store its results, so any change of a result raises fsm.FeatureLevel. Package compile makes its programs.
package rules

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/lookup"
	marks "github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rowsteps"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// The kinds of findings.
const (
	Broken    = typesv1.ReportKind_REPORT_KIND_RULE_BROKEN
	Overdue   = typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE
	Unchecked = typesv1.ReportKind_REPORT_KIND_RULE_UNCHECKED
	Timeout   = typesv1.ReportKind_REPORT_KIND_TIMEOUT
)

// Set has the rules and timeouts of a specification. It is immutable. Check and Expire change the state of an instance in place, so
// a reader keeps a Clone. The state of a new instance is nil.
type Set struct {
	rules    []*rule
	byAction map[string][]use
	types    map[string]typesv1.DataType
	// timeouts is 0 for a state without a limit.
	timeouts map[string]int64
	// stays is empty unless the specification also has a transition timeout. Such a timeout need not count from the last step, so
	// it is a deadline of the Set.
	stays []*typesv1.Stay
	// following has the rules that steps with any action concern. Without such a rule, the fields after it are empty.
	following []*rule
	// actions are those of the specification.
	actions []string
	// readers has the rules that read a field of their step, for each field whose previous value a rule reads.
	readers map[string][]*rule
	// kept is the set of the rules whose totals the replay of a migration leaves alone.
	kept uint64
	// encoding is nil unless the steps encode rows. It decides only words, and no result.
	encoding rowsteps.Encoding
}

type rule struct {
	*typesv1.Rule
	program
	index int
	// keyFields has those of Per and then those of ForEvery, and keyTypes their types.
	keyFields []string
	keyTypes  []typesv1.DataType
	// limit is nil unless the rule limits a sum.
	limit *limit
}

func (r *rule) bit() uint64 { return 1 << r.index }

// use is what an action means to a rule.
type use struct {
	*rule
	triggers, closes, counts bool
}

// New prepares the compiled rules of a specification, which may be nil.
func New(s *typesv1.Specification) *Set {
	set := &Set{byAction: map[string][]use{}, types: map[string]typesv1.DataType{}, timeouts: map[string]int64{}}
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
			set.byAction[action] = append(set.byAction[action], use{r, slices.Contains(m.Actions, action), slices.Contains(m.Expect, action), slices.Contains(counted, action)})
		}
	}
	if set.Follows() {
		set.actions, set.readers = actionsOf(s), readersOf(set.rules)
	}
	return set
}

// Len returns the number of rules.
func (s *Set) Len() int { return len(s.rules) }

// Index returns the position of a rule, -1 if there is none with the name.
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

// Unknown returns the state of an instance whose earlier steps nobody knows.
func (s *Set) Unknown() *statev1.RuleState {
	if len(s.rules) == 0 {
		return nil
	}
	state := &statev1.RuleState{Incomplete: 1<<len(s.rules) - 1}
	s.forget(state)
	return state
}

// Step is a step as rules see it. Times are Unix nanoseconds.
type Step struct {
	Seq              uint64
	From, Action, To string
	// Now is the time of the log. Arrived is earlier for a step that was held. EventTime is 0 if the caller gave none.
	Now, Arrived, EventTime int64
	// Doubt is how long after EventTime the step may have happened. The deadlines that it opens count from then.
	Doubt int64
	Data  Data
	// ID and Meta are those of the instance.
	ID   string
	Meta Data
	// MissingCauses has the requests that the step waited for in vain.
	MissingCauses []string
	// Idle is how long the next step may take if the state has no timeout of its own; 0 leaves that to the caller.
	Idle int64
	// Stays is set if the step, or all that it stands for, is no progress. The time in the state goes on.
	Stays bool
	// Gap is set if the step stands for steps that nobody has seen. It reports whether one of them may have had an action.
	Gap func(action string) bool
	// Unseen is set with Gap from feature.Proof on.
	Unseen *Unseen
	// WholePast is set if Gap is about all earlier steps of the instance. Ahead, if not nil, reports whether an action can still come.
	WholePast bool
	Ahead     func(action string) bool
	// Maybe has the actions that the step may have had, if it does not say.
	Maybe []string
	// NamesMissingKey is set from feature.Proof on: a step with Maybe that lacks a key is unchecked, as one with a known action is.
	NamesMissingKey bool
	// HeedsLeftOut is set from feature.LeftOut on.
	HeedsLeftOut bool
	// ByEvents is set from feature.EventTime on. Sourced is set for a step of a source, which says by itself how far time has come.
	// WentLive is set if the instance had an event clock until this step.
	ByEvents, Sourced, WentLive bool
	// PastFollows is set if TakePast comes after a Gap. Only the totals of the actions in the gap become unknown then.
	PastFollows bool
	// Alongside, if not nil, returns the earlier steps of the same transaction that may as well have come after this one.
	Alongside func() []Step
	// Bounds is set from feature.Bounds on. Holes is then set if the instance has a mark or HasUnseen, and Origin is why it may lack
	// steps of which its state does not tell the cause. Lacks is for the marks below that level.
	Bounds bool
	Holes  Holes
	Origin string
	Lacks  *Lacks
	// Unplaced is set for a step that may have happened before the steps that it follows here.
	Unplaced bool
	// Unsure is set if the next step may have found other values in the fields of Data.
	Unsure bool
	// OfRow is set for a record that is no step, if it is a change in a database.
	OfRow bool
	// Terse is set if nobody will read the values of a finding.
	Terse bool
	// ofPast is set for a step of a past, which has no time but its event time.
	ofPast bool
	// undated is set by a migration if unseen steps with the same action may follow.
	undated bool
	// shown is set by a migration: until then, records that were no step may have changed the fields of the step.
	shown int64
}

func (st *Step) time() int64 { return cmp.Or(st.EventTime, st.Arrived) }

// timeValue returns the time of the step as an operand.
func (st *Step) timeValue() value {
	if st.ofPast && st.EventTime == 0 {
		return value{unknown: &cause{reason: pastTime, field: st.Action}}
	}
	return value{n: numberOf(st.time())}
}

func (st *Step) data(field string, t typesv1.DataType) value {
	return st.read(st.Data, field, t, st.Seq)
}

func (st *Step) meta(field string, t typesv1.DataType) value {
	return st.read(st.Meta, field, t, 1)
}

func (st *Step) read(from Data, field string, t typesv1.DataType, seq uint64) value {
	text, present := from.get(field)
	if !present && st.HeedsLeftOut && from.leavesOut(field) {
		return leftOutValue(field, seq)
	}
	if !present {
		return value{unknown: &cause{reason: missing, field: field, seq: seq}}
	}
	if v, ok := parse(t, text); ok {
		return v
	}
	return value{unknown: &cause{reason: malformed, field: field, text: shortened(text), seq: seq}}
}

// Result is what a step, or the passing of time, did.
type Result struct {
	State *statev1.RuleState
	// Findings about deadlines belong to earlier steps. A withdrawn one repeats an earlier finding.
	Findings []*typesv1.Finding
	// Passed is the set of the rules that the step fulfilled, or whose deadline it met.
	Passed uint64
	// WasUnchecked is the set of the rules that were unchecked before.
	WasUnchecked uint64
	// Impossible is set if the step opened or closed a deadline with a time that cannot be true.
	Impossible bool
	// Remarked has earlier findings that have got the field InGap.
	Remarked []*typesv1.Finding
	// Signs is about the amounts of the step, or of the rows of a past.
	Signs Signs
	// Suspicions count only for the rules that the step leaves unchecked.
	Suspicions []Suspicion
	// Unordered has the findings about deadlines that a step may have met in another order.
	Unordered []*typesv1.Finding
}

// check is the work on one step.
type check struct {
	*Step
	set       *Set
	state     *statev1.RuleState
	findings  []*typesv1.Finding
	remarked  []*typesv1.Finding
	unordered []*typesv1.Finding
	passed    uint64
	signs     Signs
	// wasUnchecked, suspicions and impossible are those of the result.
	wasUnchecked uint64
	suspicions   []Suspicion
	impossible   bool
	// closed is a deadline that is not in use, whose memory the next one takes.
	closed *statev1.RuleDeadline
}

func (s *Set) begin(state *statev1.RuleState, st *Step) check {
	if state != nil {
		return check{Step: st, set: s, state: state, wasUnchecked: state.Unchecked}
	}
	// What a step usually needs lies side by side, which saves it three reads from main memory.
	near := new(struct {
		state     statev1.RuleState
		totals    [40]byte
		deadlines [1]*statev1.RuleDeadline
		deadline  statev1.RuleDeadline
	})
	near.state.Totals, near.state.Deadlines = near.totals[:0], near.deadlines[:0]
	return check{Step: st, set: s, state: &near.state, closed: &near.deadline}
}

func (c *check) result() Result {
	return Result{c.state, c.findings, c.passed, c.wasUnchecked, c.impossible, c.remarked, c.signs, c.suspicions, c.unordered}
}

// Concerns reports whether Check may do anything for a step with this action and target.
func (s *Set) Concerns(state *statev1.RuleState, action, to string) bool {
	return len(s.byAction[action]) > 0 || s.timeouts[to] > 0 || len(state.GetDeadlines()) > 0 || state.GetEventClock() || s.KeepsIdle() || s.Follows()
}

// KeepsIdle reports whether the Set keeps the transition timeout of every instance, and so needs Step.Idle.
func (s *Set) KeepsIdle() bool { return len(s.stays) > 0 }

// Remembers reports whether a step with one of some actions may change what rules remember.
func (s *Set) Remembers(actions []string) bool {
	return slices.ContainsFunc(actions, func(action string) bool {
		return s.Follows() || slices.ContainsFunc(s.byAction[action], func(u use) bool { return u.counts || len(u.Expect) > 0 })
	})
}

// Check applies the rules and timeouts to the next step of an instance.
func (s *Set) Check(state *statev1.RuleState, st *Step) Result {
	c := s.begin(state, st)
	if st.Holes != nil {
		c.resume()
	}
	uses := s.byAction[st.Action]
	if st.Gap != nil {
		uses = nil
		c.bridge()
	}
	if len(st.Maybe) > 0 {
		uses = c.doubt()
	}
	for _, u := range uses {
		if why := c.apply(u); why != nil {
			c.uncheck(u.rule, why)
		}
	}
	for _, r := range s.following {
		c.follow(r)
	}
	c.meetAlongside()
	if c.timeState(); !st.Sourced || c.state.EventClock {
		c.expire(c.clock(c.state.EventClock))
	}
	return c.result()
}

func (c *check) uncheck(r *rule, why *cause) {
	c.state.Unchecked |= r.bit()
	c.passed &^= r.bit()
	f := c.find(Unchecked, r)
	f.Reason, f.Field, f.Text, f.FieldSeq = why.reason, why.field, why.text, why.seq
	lacksCause := why.text == "" && why.seq == 0 && (why.reason == noTotals || why.reason == previousUnknown)
	switch {
	case !c.Bounds || !lacksCause:
	case why.ofRecord:
		f.Text = ofRecord
	default:
		f.Text = cmp.Or(r.whyUnseen(c.state), c.Origin, marks.Unseen)
	}
}

// apply applies one rule. It returns why the rule is unchecked, or nil.
func (c *check) apply(u use) *cause {
	if u.triggers && len(u.ForEvery) > 0 {
		return c.applyEvery(u)
	}
	c.outliveDoubt(u)
	key, why := c.key(u.rule)
	if why != nil {
		if !u.counts && !u.closes && u.exempts(c.Step, ofStep) {
			return nil
		}
		if u.counts {
			c.overlook(u.rule, c.isOwnAction, marks.NoKey)
		}
		if u.closes {
			c.abandon(u.rule, func(string) bool { return true })
		}
		return why
	}
	if u.closes {
		c.close(u.index, key)
	}
	var e entry
	if len(u.totals) > 0 {
		e = findEntry(c.state.Totals, u.index, key)
	}
	totals, known := c.totals(make([]value, 0, 4), u.rule, e)
	found := len(c.findings)
	if u.triggers {
		why = c.trigger(u.rule, key, c.memoryOf(u.rule, key, e, totals))
	}
	if u.counts && known && !c.add(u.rule, key, e, totals) && why == nil && len(c.findings) == found {
		return &cause{reason: overLimit}
	}
	return why
}

// trigger checks a step with an action of a rule, or opens its deadline. It returns why it cannot, or nil.
func (c *check) trigger(r *rule, key string, m memory) *cause {
	if c.Holes != nil && len(r.Expect) == 0 {
		return c.requireDespiteHoles(r, key, m)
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

func (c *check) require(r *rule, key string, m memory) *cause {
	v := r.run(c.Step, m.values)
	if c.Lacks != nil && v.unknown == nil {
		v = c.despiteMissing(r, m, v)
	}
	return c.conclude(r, key, m, c.despiteUnsure(r, m, v))
}

// conclude notes the result v of a requirement. It returns why that is unknown, or nil.
func (c *check) conclude(r *rule, key string, m memory, v value) *cause {
	c.weigh(r, m.values)
	switch v {
	case truth(true):
		c.passed |= r.bit()
	case truth(false):
		c.findBroken(r, key, m)
	}
	return v.unknown
}

// findBroken adds the finding that the step breaks a rule.
func (c *check) findBroken(r *rule, key string, m memory) *typesv1.Finding {
	c.state.Broken |= r.bit()
	f := c.find(Broken, r)
	f.Key, f.FieldSeq = shortKey(key), m.since
	if !c.Terse {
		f.Values = r.operands(c.Step, m.values)
	}
	return f
}

// key returns the values of the fields of per and for_every, as a list of texts.
func (c *check) key(r *rule) (string, *cause) { return c.keyOf(r, r.keyFields) }

// keyOf is key for the first of those fields.
func (c *check) keyOf(r *rule, fields []string) (string, *cause) {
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

func shortKey(key string) []string {
	values := Key(key)
	for i, v := range values {
		values[i] = shortened(v)
	}
	return values
}

// find adds a finding about the step.
func (c *check) find(kind typesv1.ReportKind, r *rule) *typesv1.Finding {
	f := &typesv1.Finding{Kind: kind, Rule: r.Name, Seq: c.Seq, Action: c.Action, MissingCauses: c.MissingCauses}
	c.findings = append(c.findings, f)
	return f
}
