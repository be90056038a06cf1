package judge

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
)

// A Pairing names the stored step that tells of the same event as a new one, as when a service reports a payment and its database shows the
// row as paid. It also says how sure that is.
type Pairing struct {
	// Seq is the sequence number of the stored step, and 0 if there is none.
	Seq uint64
	// Differs is set if the two have different values in a field that the specification declares.
	Differs bool
	// Guessed is set if one of the two is from a log, and they do not name the same sender.
	Guessed bool
	// MayBeSecond is set if other verdicts must allow for the new step being a second one with that action.
	MayBeSecond bool
	// Unknown has the fields whose values the merged step cannot vouch for.
	Unknown []string
}

// PairingWith returns the pairing of a new step, the parameter next, with the stored step seq, which may be 0.
func (sv *SpecVersionState) PairingWith(in *Instance, seq uint64, next *Step, level uint32) Pairing {
	if seq == 0 {
		return Pairing{}
	}
	stored := in.History.At(seq)
	disputed := sv.RuleSet.Disputed(cmp.Or(next.T.Action, stored.T.Action), stored.Data, next.Data)
	p := Pairing{Seq: seq, Differs: len(disputed) > 0}
	if level < feature.LoggedActions {
		return p
	}
	if !stored.isChangeOfTable() && !next.isChangeOfTable() { // a table has the values that were committed
		p.Unknown = disputed
	}
	if stored.IsLoggedAction() || next.IsLoggedAction() {
		p.Guessed = !stored.namesSenderOf(next)
		stays := stored.T.From == stored.T.To && !sv.forbids(stored)
		isInDoubt := p.Guessed || p.Differs
		p.MayBeSecond = stored.Stamp.OtherSender(next.Stamp) || stays && isInDoubt
	}
	return p
}

// FindPairing looks for the recent stored step that tells of the same event as a new one, the parameter next. Of several that fit equally
// well, the change of a table takes the nearest in time. A line of a log takes the earliest, as does the step that a log has told of:
// a line may be written well after its step, but both sides have the same order.
func (sv *SpecVersionState) FindPairing(in *Instance, next *Step, level uint32) Pairing {
	all := sv.sameEventCandidates(in, next, level)
	if len(all) == 0 {
		return Pairing{}
	}
	if level >= feature.LoggedActions {
		least := slices.MinFunc(all, func(a, b sameEventCandidate) int { return cmp.Compare(a.misfit, b.misfit) }).misfit
		all = slices.DeleteFunc(all, func(c sameEventCandidate) bool { return c.misfit != least })
	}
	nearest := slices.MinFunc(all, func(a, b sameEventCandidate) int { return cmp.Compare(a.apart, b.apart) })
	earliest := slices.MinFunc(all, func(a, b sameEventCandidate) int { return cmp.Compare(a.Happened(), b.Happened()) })
	logged := next.IsLoggedAction() || nearest.IsLoggedAction()
	if !logged || earliest.seq == nearest.seq {
		return sv.PairingWith(in, nearest.seq, next, level)
	}
	// If one side lacks a step, the order misleads. So the values that only the new step has may be those of another one.
	p := sv.PairingWith(in, earliest.seq, next, level)
	p.Unknown = append(p.Unknown, sv.RuleSet.Added(earliest.Data, next.Data)...)
	return p
}

// sameEventCandidate is a stored step that may tell of the same event as a new one.
type sameEventCandidate struct {
	*Step
	seq uint64
	// apart is the least time between the two.
	apart  int64
	misfit misfit
}

// misfit is the set of what speaks against a candidate. A higher bit weighs more than all lower ones.
type misfit uint8

const (
	// beforeMergedStep: a later step has had both of its reports.
	beforeMergedStep misfit = 1 << iota
	otherSender
	otherData
)

// sameEventCandidates returns the recent stored steps that may tell of the same event as the new step next, in the order of their arrival.
// One of the two must be from a source and the other from a program, and their times within the clock tolerance.
func (sv *SpecVersionState) sameEventCandidates(in *Instance, next *Step, level uint32) (all []sameEventCandidate) {
	h, at, tolerance := &in.History, next.Happened(), sv.TimeSettings.Tolerance
	oldest := h.ScanStartSince(max(at, 0)-tolerance, MaxReplayed)
	var passed misfit
	for seq := in.Seq; at != 0 && seq >= oldest; seq-- {
		st := h.At(seq)
		if st.Flags == 0 || seq == 1 && st.Kind != StepAdopted {
			continue
		}
		if st.HasFlag(ReportedTwice) {
			passed = beforeMergedStep
			continue
		}
		apart := minTimeApart(max(st.Happened()-at, at-st.Happened()), st, next)
		if st.IsDatedByArrival() && st.Happened() > at && st.T.From != st.T.To { // the call may have come long after its commit
			apart = min(apart, tolerance)
		}
		isNear := apart >= 0 && apart <= tolerance
		if !isNear || st.isImplied() || st.HasFlag(FromSource) == next.HasFlag(FromSource) {
			continue
		}
		record, reported := st, next
		if next.HasFlag(FromSource) {
			record, reported = next, st
		}
		if !sv.SameEvent(record, reported, level) {
			continue
		}
		c := sameEventCandidate{Step: st, seq: seq, apart: apart, misfit: passed}
		if st.Stamp.OtherSender(next.Stamp) {
			c.misfit |= otherSender
		}
		if sv.RuleSet.Differ(reported.T.Action, st.Data, next.Data) {
			c.misfit |= otherData
		}
		all = append(all, c)
	}
	slices.Reverse(all)
	return all
}

// SameEvent reports whether a step from a source (the parameter record) may tell of the same event as a step from a program (the parameter
// reported). It compares their actions, states and data, and not their times.
func (sv *SpecVersionState) SameEvent(record, reported *Step, level uint32) bool {
	r, t := record.requestedTransition(), reported.requestedTransition()
	ownLog := level >= feature.LoggedActions && record.IsLoggedAction() && record.namesSenderOf(reported)
	switch {
	case t.Action == "", r.To != "" && t.To != "" && r.To != t.To:
		return false
	// An action that always keeps the state, such as a refund, may happen many times, and only its data tells one from the next. But a
	// service's own log may as well have rounded a value.
	case sv.Table().OnlyStays(t.Action) && !ownLog && sv.RuleSet.Differ(t.Action, record.Data, reported.Data):
		return false
	case r.Action != "":
		return r.Action == t.Action && (record.Database != 0 || level >= feature.LoggedActions)
	case r.From == r.To:
		return false
	case t.To != "":
		return true
	}
	return slices.ContainsFunc(sv.TransitionsFor(t.Action, r.To), func(specified model.Transition) bool { return specified.From != specified.To })
}

// IsLoggedAction reports whether the step is a record of a log or topic that names its action. Unlike the change of a table, such a record
// need not tell of a service's step with that action: another service may have taken the action again.
func (st *Step) IsLoggedAction() bool {
	return st.HasFlag(FromSource) && st.Database == 0 && st.requestedTransition().Action != ""
}

// isChangeOfTable reports whether the step is a source's record of what a database has committed.
func (st *Step) isChangeOfTable() bool { return st.HasFlag(FromSource) && st.Database != 0 }

// namesSenderOf reports whether two steps name one service, and no different replicas.
func (st *Step) namesSenderOf(o *Step) bool {
	return st.Stamp.SameService(o.Stamp) && !st.Stamp.OtherSender(o.Stamp)
}
