package rules

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	marks "github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A Change describes how the rules of two versions of a specification differ, and converts the rule state of instances from the old version
// to the new one. Rules are matched by name. A Change is immutable.
//
// Each new rule that needs state is either *kept*, so that its state is carried over, or *rebuilt* by a replay of the instance's history.
// For example, if sum.refund.amount <= 100 becomes sum.refund.amount <= 200, the rule reads the same total and is kept. If it becomes
// count.refund <= 3, it is rebuilt.
type Change struct {
	from, to *Set
	// newIndex has the index of each old rule in the new version, or -1 if the rule is gone.
	newIndex []int
	// same and kept are sets of new rules. same has the rules whose meaning is unchanged, and kept the rules whose state can be carried
	// over, which include same.
	same, kept uint64
	// rebuilt is the new Set with only the rules that need a replay.
	rebuilt *Set
}

// Compare matches the rules of an old and a new version, and returns the Change that migrates instances between them.
func Compare(from, to *Set) *Change {
	c := &Change{from: from, to: to, rebuilt: &Set{rules: to.rules, types: to.types, timeouts: to.timeouts, stays: to.stays, byAction: map[string][]actionRole{}}}
	equal := func(a, b *typesv1.Instruction) bool { return proto.Equal(a, b) }
	sameField := func(a, b string) bool { return a == b && from.types[a] == to.types[b] }
	for _, old := range from.rules {
		i := to.Index(old.Name)
		if c.newIndex = append(c.newIndex, i); i < 0 {
			continue
		}
		switch r := to.rules[i]; {
		case !slices.EqualFunc(old.Per, r.Per, sameField), !slices.EqualFunc(old.ForEvery, r.ForEvery, sameField):
		case sameNames(old.Actions, r.Actions) && sameNames(old.Expect, r.Expect) && slices.EqualFunc(old.Program, r.Program, equal):
			c.same, c.kept = c.same|r.bit(), c.kept|r.bit()
		case len(old.Expect)+len(r.Expect) == 0 && slices.EqualFunc(old.totals, r.totals, equal) && slices.EqualFunc(old.previous, r.previous, equal):
			c.kept |= r.bit()
		}
	}
	for action, uses := range to.byAction {
		if uses = slices.DeleteFunc(slices.Clone(uses), func(u actionRole) bool { return !c.rebuilds(u.rule) }); len(uses) > 0 {
			c.rebuilt.byAction[action] = uses
		}
	}
	c.rebuilt.following = slices.DeleteFunc(slices.Clone(to.following), func(r *rule) bool { return !c.rebuilds(r) })
	c.rebuilt.readers, c.rebuilt.kept = to.readers, c.kept
	return c
}

func sameNames(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// rebuilds reports whether the new rule r has state that cannot be carried over, and must be rebuilt by a replay of the history.
func (c *Change) rebuilds(r *rule) bool {
	return c.kept&r.bit() == 0 && (len(r.totals)+len(r.Expect) > 0 || r.follows())
}

// SameRule reports whether both versions have the named rule, with the same meaning.
func (c *Change) SameRule(name string) bool { return c.same&(1<<uint(c.to.Index(name))) != 0 }

// SameTimeout reports whether both versions limit the stay in a state alike. sameIdle says whether their transition timeouts are equal,
// which matters only if neither version gives the state a timeout of its own.
func (c *Change) SameTimeout(state string, sameIdle bool) bool {
	a, was := c.from.timeouts[state]
	b, is := c.to.timeouts[state]
	return a == b && was == is && (is || sameIdle && slices.EqualFunc(c.from.stays, c.to.stays, func(a, b *typesv1.Stay) bool { return proto.Equal(a, b) }))
}

// convertRuleSet converts a bit set of old rules into the bit set of their counterparts in the new version. Removed rules are dropped.
func (c *Change) convertRuleSet(old uint64) (rules uint64) {
	for i, place := range c.newIndex {
		rules |= (old >> i & 1) << uint(place) // 0 for a rule that is gone
	}
	return rules
}

// carriedIndex returns the new index of the rule with the index old. ok is false if the rule is gone, or its state is not carried over.
func (c *Change) carriedIndex(old int) (place int, ok bool) {
	if c.convertRuleSet(1<<uint(old))&c.kept == 0 {
		return 0, false
	}
	return c.newIndex[old], true
}

// A MigrationInput is what Change.Migrate needs to know about one instance: its old rule state, its history, what that history may lack,
// and which feature levels apply.
type MigrationInput struct {
	// State is the rule state under the old version, whose number is Version. Its passed deadlines must have been reported.
	State   *statev1.RuleState
	Version uint64
	// Step returns the steps of the history, numbered from First to Last in the order in which they happened. First is 1 only if the
	// history begins with the instance's first step.
	First, Last uint64
	Step        func(seq uint64) *Step
	// SameTimeout is set if both versions limit the stay in the instance's present state alike; see Change.SameTimeout.
	SameTimeout bool
	// Now is the present time by the instance's clock, in Unix nanoseconds.
	Now int64
	// Unseen, unless it is nil, reports whether the instance may have taken an action that its earlier versions did not know.
	Unseen func(action string) bool
	// Unrecorded, unless it is nil, reports whether the steps may lack an action for another reason. It is set from feature.Past on,
	// where only the totals of such actions become unknown, and a gap among the steps leaves the carried totals as they are.
	Unrecorded func(action string) bool
	// Bounds is set from feature.Bounds on. Every step must then have Step.Bounds set, and a MissingStepInfo.
	Bounds bool
	// LeavesRollout is set if the instance leaves a rollout, during which the service's other release may have changed fields without
	// reporting them.
	LeavesRollout bool
	// Inherits is set if a rebuilt rule may take over the totals of old rules. Moves then reports whether an action changes the state.
	// Existing rows do not show such actions, so MigrationResult.Unchecked disregards them.
	Inherits bool
	Moves    func(action string) bool
	// KeepsFindings is set from feature.EventTime on: a rebuilt deadline remembers the overdue one that it replaces.
	KeepsFindings bool
	// Reports is set from feature.Proof on, where a migration has findings. The fields after it are needed only then.
	Reports bool
	// Latest is the step that happened last, and At the state that it has led to.
	Latest uint64
	At     string
	// TimedOut reports whether a timeout was reported after the step seq, or after a later step.
	TimedOut func(seq uint64) bool
}

// A MigrationResult holds an instance's rule state under the new version, and what Change.Migrate found while converting it.
type MigrationResult struct {
	State *statev1.RuleState
	// Unchecked is set if a rule lacks earlier steps, Overdue if a rebuilt deadline has passed.
	Unchecked, Overdue bool
	// Findings has the passed deadlines that no version has reported, and the rules that the migration leaves unchecked.
	Findings []*typesv1.Finding
	// Work is the cost of the migration. One unit is about one application of a rule with few keys.
	Work int
}

// Migrate converts the rule state of an instance to the new version. It carries over the state of the kept rules, and replays the history
// for the other rules. If the replay costs more than maxWork, in the unit of MigrationResult.Work, it starts again with only the last step,
// and the rebuilt rules lack the earlier steps.
func (c *Change) Migrate(p MigrationInput, maxWork int) (m MigrationResult) {
	state := c.carry(p)
	replayed := Clone(state)
	timed := !p.SameTimeout && (len(c.to.timeouts) > 0 || state.EventClock || c.to.KeepsTransitionTimeout())
	lacksRecords, unrecorded := c.lacksRecords(p), c.unrecordedLasts(p)
	for seq := p.First; seq <= p.Last && (timed || len(c.rebuilt.byAction) > 0); seq++ {
		if m.Work > maxWork {
			seq, p.First = p.Last, p.Last
			state = c.carry(p)
			replayed = Clone(state)
		}
		st := p.Step(seq)
		if lacksRecords {
			st.Unsure, st.recordsUntil = true, p.Now
		}
		m.Work += (1 + len(c.rebuilt.byAction[st.Action]) + len(c.rebuilt.following)) * replayWeight(replayed)
		st.undated = slices.Contains(unrecorded, st.Action)
		replayed = c.rebuilt.Check(replayed, st).State
	}
	m.Work += replayWeight(replayed)
	if p.Reports {
		c.suspendUnrecordedDeadlines(p, replayed)
	}
	for _, doubt := range replayed.Doubts {
		if c.rebuilds(c.to.rules[doubt.Rule]) {
			doubt.KeysTell, doubt.OtherReason = false, doubt.OtherReason || p.First > 1
			state.Doubts = append(state.Doubts, doubt)
		}
	}
	replayed = c.rebuilt.Expire(replayed, p.Now).State
	if p.Unrecorded != nil {
		replayed.Incomplete = replayed.Incomplete&^c.kept | state.Incomplete
	}
	state.Totals, state.Incomplete, state.Full, state.Recall = replayed.Totals, replayed.Incomplete, replayed.Full, replayed.Recall
	if p.Bounds {
		state.Partial, state.Unseen = replayed.Partial, replayed.Unseen
	}
	if p.Inherits {
		c.inherit(p.State, state)
	}
	c.forgetUnseen(p, state)
	for _, d := range replayed.Deadlines {
		if d.Rule == StateTimeout && timed || d.Rule != StateTimeout && c.rebuilds(c.to.rules[d.Rule]) {
			d.Unreported, m.Overdue = d.Overdue, m.Overdue || d.Overdue
			if state.Deadlines = append(state.Deadlines, d); p.KeepsFindings {
				d.Earlier = c.replaced(p, d)
			}
		}
	}
	for _, d := range p.State.GetDeadlines() {
		if d.Rule == StateTimeout && p.SameTimeout {
			state.Deadlines = append(state.Deadlines, p.carryDeadline(d, StateTimeout))
		}
	}
	slices.SortStableFunc(state.Deadlines, func(a, b *statev1.RuleDeadline) int {
		return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(uint32(a.Rule), uint32(b.Rule))) // the order in which Check opens them
	})
	for _, r := range c.to.rules {
		lacks := r.lacksEarlier(state)
		if lacks { // a changed rule that was unchecked stays so while its totals are unknown
			state.Unchecked |= c.convertRuleSet(p.State.GetUnchecked()) & r.bit()
		}
		if !c.rebuilds(r) || p.Inherits && r.lacksOnlyMoves(state, p.Moves) {
			continue
		}
		if len(r.Expect) > 0 && (p.First > 1 || replayed.Unchecked&r.bit() != 0) { // no later step would show that a deadline is missing
			state.Unchecked |= r.bit()
		}
		m.Unchecked = m.Unchecked || lacks || state.Unchecked&r.bit() != 0
	}
	if p.Reports {
		m.Findings = c.findings(p, state)
	}
	if proto.Size(state) > 0 {
		m.State = state
	}
	return m
}

// lacksRecords reports whether the history may lack previous values or keys for a rebuilt rule, because they came from records that were no
// step, or because nobody reported them during a rollout.
func (c *Change) lacksRecords(p MigrationInput) bool {
	return c.rebuilt.Follows() && (p.LeavesRollout || p.Unrecorded(NoAction))
}

// unrecordedLasts returns the actions whose last step a rebuilt rule reads, and whose steps may be absent anywhere in the history. The last
// such step in the history need not be the true last one.
func (c *Change) unrecordedLasts(p MigrationInput) (actions []string) {
	for _, r := range c.to.rules {
		for _, t := range r.totals {
			isRead := p.Bounds && c.rebuilds(r) && isLast(t)
			if isRead && (p.Unrecorded(t.Action) || p.Unseen(t.Action)) {
				actions = append(actions, t.Action)
			}
		}
	}
	return actions
}

// forgetUnseen makes a rule's previous values unknown in the new state if a step that the history would not show may have changed them.
func (c *Change) forgetUnseen(p MigrationInput, state *statev1.RuleState) {
	for _, r := range c.to.following {
		mayLack := func(action string) bool {
			if c.rebuilds(r) {
				return p.Unrecorded(action) || p.Unseen(action)
			}
			return !slices.Contains(c.from.actions, action) && p.Unseen(action)
		}
		if slices.ContainsFunc(c.to.actions, mayLack) {
			r.forgetPrevious(state, &unknownReason{reason: noTotals})
		}
	}
}

// lacksEarlier reports whether a total, a previous value or a key that the rule needs from earlier steps is unknown in state.
func (r *rule) lacksEarlier(state *statev1.RuleState) bool {
	if r.follows() && r.lacksRecall(state) {
		return true
	}
	if r.follows() && len(r.totals) == 0 {
		return false
	}
	return (state.Incomplete|state.Full|partialRules(state))&r.bit() != 0 || lacksData(state.Totals, r)
}

// suspendUnrecordedDeadlines moves each rebuilt deadline whose expected step the history would not show into a DeadlineDoubt, where it
// cannot pass, and leaves its rule unchecked. A deadline that replaces one with a finding keeps running.
func (c *Change) suspendUnrecordedDeadlines(p MigrationInput, state *statev1.RuleState) {
	lacks := func(action string) bool { return p.Unrecorded(action) || p.Unseen(action) }
	work := c.to.newCheck(state, nil)
	for _, d := range slices.Clone(state.Deadlines) {
		if d.Rule == StateTimeout {
			continue
		}
		r := c.to.rules[d.Rule]
		if !c.rebuilds(r) || !slices.ContainsFunc(r.Expect, lacks) || len(c.replaced(p, d)) > 0 {
			continue
		}
		opened := d.EventDue - d.Within
		doubt := cmp.Or(work.takeDoubt(r), &statev1.DeadlineDoubt{
			Rule: uint32(r.index), Seq: p.Latest, From: p.At, Since: opened, OtherReason: state.Unchecked&r.bit() != 0,
		})
		work.removeDeadline(d)
		d.Overdue = false
		doubt.Deadlines = append(doubt.Deadlines, d)
		state.Doubts = append(state.Doubts, doubt)
		state.Unchecked |= r.bit()
	}
}

// ofMigration is the Field of an unchecked finding about a deadline that a migration could not rebuild.
const ofMigration = "__migration__"

// findings returns the findings of a migration: the passed deadlines that no version has reported, and the rules that are newly unchecked.
// It records in state, the new rule state, that those deadlines are reported.
func (c *Change) findings(p MigrationInput, state *statev1.RuleState) (list []*typesv1.Finding) {
	for _, d := range state.Deadlines {
		if !owesReport(d) {
			continue
		}
		d.Repeats = d.Rule == StateTimeout && p.TimedOut(d.Seq)
		if !d.Repeats {
			d.Unreported = false
			list = append(list, c.to.lateFinding(d))
		}
	}
	reported := c.convertRuleSet(p.State.GetUnchecked()) & c.same
	for _, r := range c.to.rules {
		if state.Unchecked&^reported&r.bit() == 0 {
			continue
		}
		f := &typesv1.Finding{Kind: Unchecked, Rule: r.Name, Seq: p.Latest, Reason: noTotals}
		if len(r.Expect) > 0 {
			f.Reason, f.Field = unseen, ofMigration
		} else if p.Bounds {
			f.Text = cmp.Or(r.whyUnseen(state), marks.Migration)
		}
		list = append(list, f)
	}
	return list
}

// replaced returns the reported deadlines of earlier versions that the rebuilt deadline d replaces, so that a late step can still withdraw
// their findings.
func (c *Change) replaced(p MigrationInput, d *statev1.RuleDeadline) []*statev1.ReplacedDeadline {
	for _, old := range p.State.GetDeadlines() {
		if old.Seq != d.Seq || old.Key != d.Key || old.Rule == StateTimeout != (d.Rule == StateTimeout) || old.Rule != StateTimeout && c.newIndex[old.Rule] != int(d.Rule) {
			continue
		}
		if old = p.carryDeadline(old, int(d.Rule)); !old.Overdue || old.Unreported {
			return old.Earlier
		}
		return append(old.Earlier, &statev1.ReplacedDeadline{ReportedBy: old.ReportedBy, Within: old.Within, Due: old.Due, EventDue: old.EventDue})
	}
	return nil
}

// replayWeight returns the factor, at least 1, by which the size of a rule state raises the cost of applying a rule to it.
func replayWeight(s *statev1.RuleState) int {
	return 1 + (len(s.Totals)+len(s.GetRecall().GetEntries()))/512 + len(s.Deadlines)/32
}

// lacksData reports whether one of a rule's stored totals is unknown because of a step's data, such as an absent or malformed amount.
func lacksData(totals []byte, of *rule) bool {
	for r := entryReader(totals); len(r) > 0; {
		n, _, values := r.uvarint(), r.bytes(), entryReader(r.bytes())
		for n == uint64(of.index) && len(values) > 0 {
			if why := values.value().unknown; why != nil && why.reason != noStep {
				return true
			}
		}
	}
	return false
}

// carry returns a new rule state with what the kept rules carry over, and records which steps the rebuilt rules will lack. The replay
// begins with this state, so that the limits on keys and bytes hold for all rules together.
func (c *Change) carry(p MigrationInput) *statev1.RuleState {
	old := p.State
	state := &statev1.RuleState{
		Incomplete: c.convertRuleSet(old.GetIncomplete()) & c.kept, Full: c.convertRuleSet(old.GetFull()) & c.kept, Unchecked: c.convertRuleSet(old.GetUnchecked()) & c.same,
		Broken: c.convertRuleSet(old.GetBroken()), Late: c.convertRuleSet(old.GetLate()), EventClock: old.GetEventClock(), LogEnded: old.GetLogEnded(),
		ImpossibleSeq: old.GetImpossibleSeq(), ListedElsewhere: c.convertRuleSet(old.GetListedElsewhere()) & c.same,
		ListedAsAdoption: old.GetListedAsAdoption(), ListedAsUnseen: old.GetListedAsUnseen(), ListedSeq: old.GetListedSeq(),
	}
	for _, doubt := range old.GetDoubts() {
		if place, ok := c.carriedIndex(int(doubt.Rule)); ok {
			doubt = proto.CloneOf(doubt)
			doubt.Rule = uint32(place)
			for _, d := range doubt.Deadlines {
				d.Rule = int32(place)
			}
			state.Doubts = append(state.Doubts, doubt)
		}
	}
	state.Totals, state.Partial = c.carryEntries(old.GetTotals()), c.carryPartial(old.GetPartial())
	if entries := c.carryEntries(old.GetRecall().GetEntries()); len(entries) > 0 {
		state.Recall = &statev1.Recall{Entries: entries}
	}
	if p.First > 1 || c.lacksRecords(p) {
		c.rebuilt.forgetPrevious(state)
	}
	for _, d := range old.GetDeadlines() {
		if place, ok := c.carriedIndex(int(d.Rule)); ok {
			state.Deadlines = append(state.Deadlines, p.carryDeadline(d, place))
		}
	}
	for _, r := range c.to.rules {
		switch {
		case !c.rebuilds(r):
		case p.First == 1 && p.Unrecorded != nil:
			r.invalidateTotalsOf(state, func(action string) bool { return p.Unrecorded(action) || p.Unseen != nil && p.Unseen(action) })
		case p.First > 1 || p.Unseen != nil && r.counts(p.Unseen):
			state.Incomplete |= r.bit()
		}
	}
	for _, u := range old.GetUnseen() {
		if rules := c.convertRuleSet(u.Rules) & c.kept; rules != 0 {
			setUnseenReason(state, rules, u.Reason)
		}
	}
	if rules := (state.Incomplete | partialRules(state)) &^ c.kept; p.Bounds && rules != 0 {
		setUnseenReason(state, rules, marks.Migration)
	}
	return state
}

// carryEntries returns the encoded entries, such as totals, that belong to kept rules, with the new indexes of those rules.
func (c *Change) carryEntries(old []byte) (list []byte) {
	for r := entryReader(old); len(r) > 0; {
		n, key, values := r.uvarint(), r.bytes(), r.bytes()
		if place, ok := c.carriedIndex(int(n)); ok {
			list = appendEntry(list, place, key, values)
		}
	}
	return list
}

// carryPartial converts, for the kept rules, the record of which actions have unknown totals and the data of an unfinished backfill. It
// returns nil if nothing remains.
func (c *Change) carryPartial(old *statev1.PartialTotals) *statev1.PartialTotals {
	var actions []*statev1.ActionTotals
	for _, a := range old.GetActions() {
		if unknown := c.convertRuleSet(a.Unknown) & c.kept; unknown != 0 || a.Whole {
			actions = append(actions, &statev1.ActionTotals{Action: a.Action, Unknown: unknown, Filling: c.convertRuleSet(a.Filling) & c.kept, Whole: a.Whole})
		}
	}
	if len(actions) == 0 {
		return nil
	}
	return &statev1.PartialTotals{Actions: actions, Steps: slices.Clone(old.Steps), TooMany: old.TooMany, Times: c.carryEntries(old.Times)}
}

// carryDeadline returns a copy of the old deadline d for the rule with the given new index. If d was reported as overdue, the copy says
// which version reported it.
func (p MigrationInput) carryDeadline(d *statev1.RuleDeadline, place int) *statev1.RuleDeadline {
	d = proto.CloneOf(d)
	if d.Rule = int32(place); d.Overdue && !d.Unreported {
		d.ReportedBy = cmp.Or(d.ReportedBy, p.Version)
	}
	return d
}
