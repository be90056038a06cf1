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

// twin is the step that tells of the same event as a request.
type twin struct {
	// seq is 0 if there is no such step.
	seq uint64
	// differs is set if the two have different data for the rules.
	differs bool
}

// seekTwin returns the place of the twin of a request. Without a twin, it only adds to the evidence whether there could be one.
func (w *stepWay) seekTwin(at placement, req *request) placement {
	in, p := w.in, w.p
	before := in.lastWithEvidence()
	at.evidence.mark(mixed, before != nil && (before.is(mixed) || before.is(ofSource) != req.is(ofSource)))
	if !at.evidence.is(mixed) {
		return at
	}
	next := w.judge.askedStep(p, in, w.cmd, req)
	seq := p.twinOf(in, &next)
	if seq == 0 {
		return at
	}
	stored := in.history.at(seq)
	at.kind = asTwin
	at.twin = twin{seq: seq, differs: p.ruleSet.Differ(cmp.Or(next.t.Action, stored.t.Action), stored.data, next.data)}
	losesRecall := p.ruleSet.Follows() && stored.is(barrier) // the joined step would let a replay cross the barrier
	if seq == 1 || losesRecall {
		at.kind = besideTwin
	}
	return at
}

// judgeAsTwin joins a request with its twin in a draft of their instance, and judges the joined step.
func (w *stepWay) judgeAsTwin(at placement, req *request) judgedStep {
	in, seq := w.in, at.twin.seq
	next := w.judge.askedStep(w.p, in, w.cmd, req)
	draft := in.draftWithout(at.mark)
	draft.history.set(seq, w.judge.joined(in.history.at(seq), &next, in.seq))
	from := in.firstPlace(seq)
	if at.mark != nil {
		from = min(from, at.before.place)
	}
	v := w.judge.revise(w.rec, w.p, draft, from)
	if v == nil || v.refused != nil {
		return placeNotTaken()
	}
	w.countDifference(at.twin)
	return stepIn(v, seq)
}

// countDifference counts a request as not checked if its twin has other data.
func (w *stepWay) countDifference(t twin) {
	if t.differs {
		w.shard.countDropped(w.rec.key, w.rec, w.cmd, effect(ledger.DataDiffers))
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

// judgeBesideTwin is for a request whose twin cannot be judged again. The request is no second step. It counts as not checked if its
// action may have had another verdict.
func (w *stepWay) judgeBesideTwin(at placement, req *request) judgedStep {
	w.countDifference(at.twin)
	st, action := *w.in.history.at(at.twin.seq), w.cmd.GetAction()
	st.flags |= toldTwice | mixed
	checked := action == "" || action == st.t.Action
	if st.kind == stepAdopted { // the data is for the step that a beginning makes of the adoption
		st.data, checked = w.judge.withFields(st.data, req.data), len(w.p.waysOf(action, st.t.To)) > 0
	}
	w.in.history.set(at.twin.seq, st)
	w.shard.put(w.rec)
	if !checked {
		return w.dropLate(req)
	}
	return noStep(effectUnchanged)
}

// twinOf returns the step that is nearest in time among those that may tell of the same event as a new one, or 0.
func (p *specState) twinOf(in *instance, next *step) (twin uint64) {
	h, at, nearest := &in.history, next.happened(), p.rules.tolerance
	oldest := h.firstSince(max(at, 0)-nearest, MaxReplayed)
	for seq := in.seq; at != 0 && seq >= oldest; seq-- {
		st := h.at(seq)
		if st.flags == 0 || seq == 1 && st.kind != stepAdopted {
			continue
		}
		apart := max(st.happened()-at, at-st.happened())
		apart = lessDoubt(apart, st, next)
		if st.is(toldTwice) || st.bridges() || st.is(ofSource) == next.is(ofSource) || apart < 0 || apart > nearest {
			continue
		}
		if next.is(ofSource) && p.sameEvent(next, st) || st.is(ofSource) && p.sameEvent(st, next) {
			twin, nearest = seq, apart
		}
	}
	return twin
}

// sameEvent reports whether the record of a source may tell of the same event as the step of a program.
func (p *specState) sameEvent(record, reported *step) bool {
	r, t := record.asked(), reported.asked()
	switch {
	case t.Action == "", r.To != "" && t.To != "" && r.To != t.To:
		return false
	case p.table().OnlyStays(t.Action) && p.ruleSet.Differ(t.Action, record.data, reported.data): // only its data tells one refund from the next
		return false
	case r.Action != "":
		return r.Action == t.Action && record.database != 0
	case r.From == r.To:
		return false
	case t.To != "":
		return true
	}
	return slices.ContainsFunc(p.waysOf(t.Action, r.To), func(way model.Transition) bool { return way.From != way.To })
}

// joined returns the one step for a stored step and its new twin. seq is that of their instance.
func (s *judge) joined(stored, next *step, seq uint64) step {
	record, reported := stored, next
	if next.is(ofSource) {
		record, reported = next, stored
	}
	r, t := record.asked(), reported.asked()
	st := *stored
	st.t, st.kind = &model.Transition{From: cmp.Or(r.From, t.From), Action: t.Action, To: cmp.Or(r.To, t.To)}, stepReported
	st.eventTime, st.data = cmp.Or(record.eventTime, reported.eventTime), s.withFields(record.data, reported.data)
	st.stamp = reported.stamp.Or(record.stamp)
	st.source, st.database = record.source, record.database
	st.flags = stored.flags&arrivedLate | record.flags&hasVersion | movable | ofSource | mixed | toldTwice
	st.mark(namedFrom, st.t.From != "")
	st.mark(namedState, st.t.To != "")
	rare := st.editRare()
	rare.CommitTime, rare.Major, rare.Minor = record.rare.GetCommitTime(), record.rare.GetMajor(), record.rare.GetMinor()
	rare.DoubtMillis = record.rare.GetDoubtMillis()
	rare.Causes = slices.Concat(stored.rare.GetCauses(), next.rare.GetCauses())
	if record == next {
		rare.JoinedAfter = seq
	}
	return st
}

// withFields returns data with those fields of more that it lacks.
func (s *judge) withFields(data, more rules.Data) rules.Data {
	if more == "" || data == "" {
		return data + more
	}
	fields := more.Map()
	for name, text := range data.All() {
		fields[name] = text
	}
	if s.entry.level < feature.LeftOut {
		return rules.DataOf(fields)
	}
	return rules.DataOf(fields).WithLeftOut(more)
}
