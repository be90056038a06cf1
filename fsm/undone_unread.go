package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rounds"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// A database may lose a payment before its relay reads the row, and after another service has heard of it. The only trace is a shipment
// at that time that looks forbidden. So only those instances are marked whose fault a row of that outbox would explain.

// mayHaveCaused reports whether a step at a time may have followed from a row that was lost unread.
func (l commitLoss) mayHaveCaused(at int64) bool {
	return l.GetUnread().GetFrom() <= at && at <= l.GetUnread().GetUntil()
}

// mayHaveHad reports whether the outbox has rows with an action.
func (l commitLoss) mayHaveHad(action string) bool {
	return slices.Contains(l.GetUnread().GetActions(), action) || slices.Contains(l.GetUnread().GetActions(), "")
}

// hasInferred reports whether recordUnread has made a mark for this loss.
func (l commitLoss) hasInferred(m *statev1.MissingStep) bool {
	return l.hasMade(m) && m.Undone.Commit.Inferred
}

// suspects returns the steps of other reporters that are at fault, and may have followed from a row that was lost unread.
func (l commitLoss) suspects(in *instance) (list []uint64) {
	for seq := max(in.history.first, 2); in.history.has(seq); seq++ {
		st := in.history.at(seq)
		atFault := st.verdict != typesv1.Verdict_VERDICT_OK || st.broken() || in.run.provedBy(seq) != nil
		if atFault && l.mayHaveCaused(st.timelineStep(seq, 0).NotAfter) && !l.hasSent(in.rounds.All(), seq) {
			list = append(list, seq)
		}
	}
	return list
}

func (l commitLoss) hasSent(all []rounds.Delivery, seq uint64) bool {
	return slices.ContainsFunc(all, func(d rounds.Delivery) bool { return d.Seq == seq && d.Outbox == l.GetOutbox() })
}

// mayHaveBegun reports whether a held step may wait for a beginning that was lost unread.
func (l commitLoss) mayHaveBegun(st heldStep) bool {
	isOwn := deliveryOf(st.cmd, 0).Outbox == l.GetOutbox()
	return !isOwn && l.mayHaveHad(spec.Initialisation) && l.mayHaveCaused(st.happened())
}

// missingStepForUnread returns the mark for the unread rows with some of the outbox's actions.
func (l commitLoss) missingStepForUnread(fits func(action string) bool) *statev1.MissingStep {
	from := l.GetUnread().GetFrom()
	missingStep := &statev1.MissingStep{Reason: missingstep.LostCommit, Actions: []string{missingstep.NoStep}, From: from, Until: from, EventTime: from}
	var steps []*typesv1.UndoneStep
	for _, action := range l.GetUnread().GetActions() {
		if action == "" || action != spec.Initialisation && fits(action) {
			missingStep.Actions, steps = append(missingStep.Actions, action), append(steps, &typesv1.UndoneStep{Action: action})
		}
	}
	if l.mayHaveHad("") {
		missingStep.Actions = nil
	}
	missingStep.Undone = &statev1.Undone{Commit: l.commit(steps), Since: from}
	return missingStep
}

// recordUnread marks an identifier if unread rows would explain what is wrong with it. rec may be nil.
func (u lostCommitHandler) recordUnread(key Key, rec *instanceRecord) {
	if rec != nil && slices.ContainsFunc(*rec.missingSteps(), u.loss.hasInferred) {
		return
	}
	in := rec.instance()
	if in == nil {
		u.recordUnreadBeginning(key)
		return
	}
	version, draft := u.judge.spec(in.spec), *in
	missingStep := u.loss.missingStepForUnread(version.table().HasAction)
	missingStep.Seq, missingStep.Until, missingStep.MayLower = in.seq, u.loss.GetUnread().GetUntil(), version.hasNegativeAmounts(in)
	undone := missingStep.Undone
	if u.loss.mayHaveHad("") {
		undone.Commit = u.loss.commit(u.leftByOthers(version, in))
	}
	missingStep.Undone = nil // only a missing step may explain the fault
	draft.missing, draft.possible = missingstep.Steps{missingStep}, nil
	x := faultExcuser{u.judge, version, key, &draft}
	explained := slices.DeleteFunc(u.loss.suspects(in), func(seq uint64) bool { return !x.explainsStep(seq) })
	if len(explained) == 0 || len(undone.Commit.Steps) == 0 {
		return
	}
	if first := in.history.at(explained[0]); first.verdict != typesv1.Verdict_VERDICT_OK {
		undone.BackTo = []string{first.t.From}
	}
	missingStep.Undone, missingStep.Until = undone, x.since(in.history.latestOf(explained))
	u.add(rec, missingStep)
}

// leftByOthers guesses the steps of an outbox whose actions are unknown: those that no other reporter has lately taken in the instance.
func (u lostCommitHandler) leftByOthers(version *specVersionState, in *instance) (steps []*typesv1.UndoneStep) {
	all, taken := in.rounds.All(), map[string]bool{}
	for _, seq := range in.history.upTo(in.latest(), rounds.Exact) {
		if !u.loss.hasSent(all, seq) {
			taken[in.history.at(seq).t.Action] = true
		}
	}
	actions, _ := version.table().Ahead(version.definition.GetInitialState())
	for _, action := range actions {
		if !taken[action] {
			steps = append(steps, &typesv1.UndoneStep{Action: action})
		}
	}
	return steps
}

// explainsStep reports whether the marks could explain the transition of a step, or a rule that it has broken.
func (x faultExcuser) explainsStep(seq uint64) bool {
	st := x.in.history.at(seq)
	explainsRule := func(f *typesv1.Finding) bool { return f.Kind == rules.Broken && x.explains(x.version, f, seq, nil) }
	return x.accuses(seq) && x.cross(seq, st, 0).Explains() || slices.ContainsFunc(st.findings.List(), explainsRule)
}

// recordUnreadBeginning marks an identifier whose held steps may lack their beginning, and the steps after that.
func (u lostCommitHandler) recordUnreadBeginning(key Key) {
	missingStep := u.loss.missingStepForUnread(func(string) bool { return true })
	missingStep.Specs = slices.Clone(u.loss.specs)
	waits := false
	for _, st := range u.shard.heldBy(key).all() {
		if u.loss.mayHaveBegun(st) {
			waits, missingStep.Until = true, max(missingStep.Until, st.happened())
		}
	}
	if !waits {
		return
	}
	u.recordStep(&statev1.Step{Key: key.Proto(), Action: spec.Initialisation, Specs: u.loss.specs}, missingstep.LostCommit, u.entry.now)
	if rec := u.shard.loadRecord(key); rec != nil && len(rec.missingBeforeInit) > 0 && len(missingStep.Undone.Commit.Steps) > 0 {
		rec.missingBeforeInit = rec.missingBeforeInit.With(missingStep).Bounded(func() []int64 { return nil })
		u.shard.storeRecord(rec)
	}
}
