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

// hasInferred reports whether markUnread has made a mark for this loss.
func (l commitLoss) hasInferred(m *statev1.MissingStep) bool {
	return l.hasMade(m) && m.Undone.Commit.Inferred
}

// suspects returns the steps of other reporters that are at fault, and may have followed from a row that was lost unread.
func (l commitLoss) suspects(in *instance) (list []uint64) {
	for seq := max(in.history.first, 2); in.history.has(seq); seq++ {
		st := in.history.at(seq)
		atFault := st.verdict != typesv1.Verdict_VERDICT_OK || st.broken() || in.trail.provedBy(seq) != nil
		if atFault && l.mayHaveCaused(st.when(seq, 0).NotAfter) && !l.hasSent(in.rounds.All(), seq) {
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

// markForUnread returns the mark for the unread rows with some of the outbox's actions.
func (l commitLoss) markForUnread(fits func(action string) bool) *statev1.MissingStep {
	from := l.GetUnread().GetFrom()
	mark := &statev1.MissingStep{Reason: missingstep.LostCommit, Actions: []string{missingstep.NoStep}, From: from, Until: from, EventTime: from}
	var steps []*typesv1.UndoneStep
	for _, action := range l.GetUnread().GetActions() {
		if action == "" || action != spec.Initialisation && fits(action) {
			mark.Actions, steps = append(mark.Actions, action), append(steps, &typesv1.UndoneStep{Action: action})
		}
	}
	if l.mayHaveHad("") {
		mark.Actions = nil
	}
	mark.Undone = &statev1.Undone{Commit: l.commit(steps), Since: from}
	return mark
}

// markUnread marks an identifier if unread rows would explain what is wrong with it. rec may be nil.
func (u undoer) markUnread(key Key, rec *record) {
	if rec != nil && slices.ContainsFunc(*rec.marks(), u.loss.hasInferred) {
		return
	}
	in := rec.instance()
	if in == nil {
		u.markUnreadBeginning(key)
		return
	}
	p, draft := u.judge.spec(in.spec), *in
	mark := u.loss.markForUnread(p.table().HasAction)
	mark.Seq, mark.Until, mark.MayLower = in.seq, u.loss.GetUnread().GetUntil(), p.hasNegativeAmounts(in)
	undone := mark.Undone
	if u.loss.mayHaveHad("") {
		undone.Commit = u.loss.commit(u.leftByOthers(p, in))
	}
	mark.Undone = nil // only a missing step may explain the fault
	draft.missing, draft.possible = missingstep.Steps{mark}, nil
	x := excuser{u.judge, p, key, &draft}
	explained := slices.DeleteFunc(u.loss.suspects(in), func(seq uint64) bool { return !x.explainsStep(seq) })
	if len(explained) == 0 || len(undone.Commit.Steps) == 0 {
		return
	}
	if first := in.history.at(explained[0]); first.verdict != typesv1.Verdict_VERDICT_OK {
		undone.BackTo = []string{first.t.From}
	}
	mark.Undone, mark.Until = undone, x.since(in.history.latestOf(explained))
	u.add(rec, mark)
}

// leftByOthers guesses the steps of an outbox whose actions are unknown: those that no other reporter has lately taken in the instance.
func (u undoer) leftByOthers(p *specState, in *instance) (steps []*typesv1.UndoneStep) {
	all, taken := in.rounds.All(), map[string]bool{}
	for _, seq := range in.history.upTo(in.latest(), rounds.Exact) {
		if !u.loss.hasSent(all, seq) {
			taken[in.history.at(seq).t.Action] = true
		}
	}
	actions, _ := p.table().Ahead(p.definition.GetInitialState())
	for _, action := range actions {
		if !taken[action] {
			steps = append(steps, &typesv1.UndoneStep{Action: action})
		}
	}
	return steps
}

// explainsStep reports whether the marks could explain the transition of a step, or a rule that it has broken.
func (x excuser) explainsStep(seq uint64) bool {
	st := x.in.history.at(seq)
	explainsRule := func(f *typesv1.Finding) bool { return f.Kind == rules.Broken && x.explains(x.p, f, seq, nil) }
	return x.accuses(seq) && x.cross(seq, st, 0).Explains() || slices.ContainsFunc(st.findings.List(), explainsRule)
}

// markUnreadBeginning marks an identifier whose held steps may lack their beginning, and the steps after that.
func (u undoer) markUnreadBeginning(key Key) {
	mark := u.loss.markForUnread(func(string) bool { return true })
	mark.Specs = slices.Clone(u.loss.specs)
	waits := false
	for _, st := range u.shard.heldBy(key).all() {
		if u.loss.mayHaveBegun(st) {
			waits, mark.Until = true, max(mark.Until, st.happened())
		}
	}
	if !waits {
		return
	}
	u.mark(&statev1.Step{Key: key.Proto(), Action: spec.Initialisation, Specs: u.loss.specs}, missingstep.LostCommit, u.entry.now)
	if rec := u.shard.record(key); rec != nil && len(rec.unborn) > 0 && len(mark.Undone.Commit.Steps) > 0 {
		rec.unborn = rec.unborn.With(mark).Bounded(func() []int64 { return nil })
		u.shard.put(rec)
	}
}
