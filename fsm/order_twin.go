package fsm

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
)

// A program and a source may both tell of one event. The two are twins, and make one step: the program knows the action, and the
// source knows the place. Each step has one twin at most, so a second payment stays a second step.

// sameEventStep is the step that tells of the same event as a request.
type sameEventStep struct {
	// seq is 0 if there is no such step.
	seq uint64
	// differs is set if the two have different data for the rules.
	differs bool
}

// findSameEventStep returns the place of the twin of a request. Without a twin, it only adds to the evidence whether there could be one.
func (p *stepPipeline) findSameEventStep(at insertionPoint, req *stepRequest) insertionPoint {
	in, version := p.in, p.version
	before := in.lastWithEvidence()
	at.evidence.setFlag(mixedReporters, before != nil && (before.hasFlag(mixedReporters) || before.hasFlag(ofSource) != req.hasFlag(ofSource)))
	if !at.evidence.hasFlag(mixedReporters) {
		return at
	}
	next := p.judge.askedStep(version, in, p.cmd, req)
	seq := version.sameEventStepOf(in, &next)
	if seq == 0 {
		return at
	}
	stored := in.history.at(seq)
	at.kind = asSameEvent
	at.sameEvent = sameEventStep{seq: seq, differs: version.ruleSet.Differ(cmp.Or(next.t.Action, stored.t.Action), stored.data, next.data)}
	losesRecall := version.ruleSet.Follows() && stored.hasFlag(replayBarrier) // the joined step would let a replay cross the barrier
	if seq == 1 || losesRecall {
		at.kind = besideSameEvent
	}
	return at
}

// judgeAsSameEvent joins a request with its twin in a draft of their instance, and judges the joined step.
func (p *stepPipeline) judgeAsSameEvent(at insertionPoint, req *stepRequest) stepOutcome {
	in, seq := p.in, at.sameEvent.seq
	next := p.judge.askedStep(p.version, in, p.cmd, req)
	draft := in.draftWithout(at.missingStep)
	draft.history.set(seq, p.judge.mergeSameEvent(in.history.at(seq), &next, in.seq))
	from := in.firstRankFrom(seq)
	if at.missingStep != nil {
		from = min(from, at.before.rank)
	}
	revision := p.judge.revise(p.rec, p.version, draft, from)
	if revision == nil || revision.refused != nil {
		return notInserted()
	}
	p.countDifference(at.sameEvent)
	return stepIn(revision, seq)
}

// countDifference counts a request as not checked if its twin has other data.
func (p *stepPipeline) countDifference(t sameEventStep) {
	if t.differs {
		p.shard.countDropped(p.rec.key, p.rec, p.cmd, requestEffect(ledger.DataDiffers))
	}
}

// lastWithEvidence returns the step with evidence that has arrived last, or nil if there is none within reach.
func (in *instance) lastWithEvidence() *step {
	for seq := in.seq; in.history.has(seq) && in.seq-seq < MaxReplayed; seq-- {
		if st := in.history.at(seq); st.flags != 0 {
			return st
		}
	}
	return nil
}

// judgeBesideSameEvent is for a request whose twin cannot be judged again. The request is no second step. It counts as not checked if its
// action may have had another verdict.
func (p *stepPipeline) judgeBesideSameEvent(at insertionPoint, req *stepRequest) stepOutcome {
	p.countDifference(at.sameEvent)
	st, action := *p.in.history.at(at.sameEvent.seq), p.cmd.GetAction()
	st.flags |= reportedTwice | mixedReporters
	checked := action == "" || action == st.t.Action
	if st.kind == stepAdopted { // the data is for the step that a beginning makes of the adoption
		st.data, checked = p.judge.withFields(st.data, req.data), len(p.version.transitionsFor(action, st.t.To)) > 0
	}
	p.in.history.set(at.sameEvent.seq, st)
	p.shard.storeRecord(p.rec)
	if !checked {
		return p.dropLate(req)
	}
	return noStep(effectUnchanged)
}

// sameEventStepOf returns the step that is nearest in time among those that may tell of the same event as a new one, or 0.
func (sv *specVersionState) sameEventStepOf(in *instance, next *step) (sameEvent uint64) {
	h, at, nearest := &in.history, next.happened(), sv.ageLimits.tolerance
	oldest := h.firstSince(max(at, 0)-nearest, MaxReplayed)
	for seq := in.seq; at != 0 && seq >= oldest; seq-- {
		st := h.at(seq)
		if st.flags == 0 || seq == 1 && st.kind != stepAdopted {
			continue
		}
		apart := max(st.happened()-at, at-st.happened())
		apart = minTimeApart(apart, st, next)
		if st.hasFlag(reportedTwice) || st.isImplied() || st.hasFlag(ofSource) == next.hasFlag(ofSource) || apart < 0 || apart > nearest {
			continue
		}
		if next.hasFlag(ofSource) && sv.sameEvent(next, st) || st.hasFlag(ofSource) && sv.sameEvent(st, next) {
			sameEvent, nearest = seq, apart
		}
	}
	return sameEvent
}

// sameEvent reports whether the record of a source may tell of the same event as the step of a program.
func (sv *specVersionState) sameEvent(record, reported *step) bool {
	r, t := record.asked(), reported.asked()
	switch {
	case t.Action == "", r.To != "" && t.To != "" && r.To != t.To:
		return false
	case sv.table().OnlyStays(t.Action) && sv.ruleSet.Differ(t.Action, record.data, reported.data): // only its data tells one refund from the next
		return false
	case r.Action != "":
		return r.Action == t.Action && record.database != 0
	case r.From == r.To:
		return false
	case t.To != "":
		return true
	}
	return slices.ContainsFunc(sv.transitionsFor(t.Action, r.To), func(way model.Transition) bool { return way.From != way.To })
}

// mergeSameEvent returns the one step for a stored step and its new twin. seq is that of their instance.
func (j *judge) mergeSameEvent(stored, next *step, seq uint64) step {
	record, reported := stored, next
	if next.hasFlag(ofSource) {
		record, reported = next, stored
	}
	r, t := record.asked(), reported.asked()
	st := *stored
	st.t, st.kind = &model.Transition{From: cmp.Or(r.From, t.From), Action: t.Action, To: cmp.Or(r.To, t.To)}, stepReported
	st.eventTime, st.data = cmp.Or(record.eventTime, reported.eventTime), j.withFields(record.data, reported.data)
	st.stamp = reported.stamp.Or(record.stamp)
	st.source, st.database = record.source, record.database
	st.flags = stored.flags&arrivedLate | record.flags&hasVersion | movable | ofSource | mixedReporters | reportedTwice
	st.setFlag(namedFrom, st.t.From != "")
	st.setFlag(namedState, st.t.To != "")
	extra := st.editExtra()
	extra.CommitTime, extra.Major, extra.Minor = record.extra.GetCommitTime(), record.extra.GetMajor(), record.extra.GetMinor()
	extra.DoubtMillis = record.extra.GetDoubtMillis()
	extra.Causes = slices.Concat(stored.extra.GetCauses(), next.extra.GetCauses())
	if record == next {
		extra.JoinedAfter = seq
	}
	return st
}

// withFields returns data with those fields of more that it lacks.
func (j *judge) withFields(data, more rules.Data) rules.Data {
	if more == "" || data == "" {
		return data + more
	}
	fields := more.Map()
	for name, text := range data.All() {
		fields[name] = text
	}
	if j.entry.level < feature.LeftOut {
		return rules.DataOf(fields)
	}
	return rules.DataOf(fields).WithLeftOut(more)
}
