package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/missingstep"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A step that was missing may still come. It takes the place of its mark, and what the mark has excused is judged again.

// ownMark is the mark for a step that has come after all.
type ownMark struct {
	// index is that in instance.missing.
	index int
	// first is the lowest sequence number among the steps that may follow the mark. followed is set if there are such steps.
	first    uint64
	followed bool
	// excused is set if the marks of the instance have excused a finding.
	excused bool
	// late is set if the step happened before the latest one.
	late bool
}

// markOf returns the mark for the step of a request, or nil.
func (w *stepWay) markOf(req *request) *ownMark {
	in, c := w.in, w.cmd
	if len(in.missing) == 0 {
		return nil
	}
	like := newMissingStep(c, "", req.arrived)
	if i := findSkipped(in.missing, c); i >= 0 {
		like = in.missing[i]
	}
	i := in.missing.Find(like)
	if i < 0 && in.missing.Unnamed() && c.GetRequestId() != "" { // the action of a malformed step was unreadable
		like = &statev1.MissingStep{Request: unnamedRequest(c.GetRequestId())}
		i = in.missing.Find(like)
	}
	if i < 0 {
		return nil
	}
	late := in.missing[i].Reason == missingstep.Cause || in.history.has(in.latest()) && req.precedes(in.history.at(in.latest()))
	if !late && missingstep.OnlySameTime(in.missing[i], like) && w.p.ruleSet.Counts(c.GetAction()) { // the postings of a transaction share a time
		return nil
	}
	first := excuser{w.judge, w.p, w.rec.key, in}.firstAfter(in.missing[i])
	return &ownMark{index: i, first: first, followed: first <= in.seq, excused: in.possible.GetExcused(), late: late}
}

// placeAtMark is findPlace for a step that was missing.
func (w *stepWay) placeAtMark(mark *ownMark, req *request) placement {
	in := w.in
	at := placement{kind: atMark, evidence: req.evidence, mark: mark}
	matters := mark.followed || mark.excused
	at.replays = matters && req.is(movable) && w.judge.moves(w.p, in)
	if !at.replays {
		return at
	}
	at.evidence.mark(arrivedLate, mark.late)
	at.before = reach{lowest: mark.first, place: in.firstPlace(mark.first)}
	bases := in.bases(at.before.place)
	if len(bases) > 0 { // a saved state may have lost a deadline that the mark has excused
		at.before = reachAfter(bases[0])
	}
	if len(bases) > 1 { // the step itself may push the oldest state out of reach
		at.nearerBase = bases[1]
	}
	return w.seekTwin(at, req)
}

// draftWithout returns a copy of an instance that lacks a mark, which may be nil.
func (in *instance) draftWithout(mark *ownMark) *instance {
	draft := *in
	if mark != nil {
		draft.missing = in.missing.Without(mark.index)
	}
	return &draft
}

// endMark ends the mark of a step without judging the steps after it again.
func (w *stepWay) endMark(mark *ownMark) {
	in := w.in
	if mark.followed {
		in.bar()
	}
	in.missing = in.missing.Without(mark.index)
	if len(in.missing) == 0 {
		in.possible = missingstep.Crossing{}.After(in.possible, "")
	}
	w.shard.put(w.rec)
}

// keepMark keeps the mark of a step for the findings that it has excused. No further step can end the mark.
func (w *stepWay) keepMark(mark *ownMark) {
	w.in.missing = w.in.missing.Anonymous(mark.index)
	w.shard.put(w.rec)
}

// fitMarksToVersions lets each mark with a version end after the steps with lower versions, and before the first stored step with a higher
// one. Until those have come, only the arrival of a mark bounds it, which may be long after the steps of a backlog.
func (w *stepWay) fitMarksToVersions(req *request) {
	if w.entry.level < feature.OneStep || w.cmd.Version == nil || req.eventTime == 0 {
		return
	}
	in, at := w.in, min(req.eventTime, req.arrived)
	for i, m := range in.missing {
		until := m.Until
		switch {
		case m.Version == nil, m.EventTime == 0:
		case *w.cmd.Version <= *m.Version:
			until = max(until, at)
		case (excuser{in: in}).since(in.latest()) <= until:
			until = min(until, in.overBy(m, w.p.rules.tolerance))
		}
		if until != m.Until {
			in.missing = slices.Clone(in.missing)
			in.missing[i] = proto.CloneOf(m)
			in.missing[i].Until = until
			w.shard.put(w.rec)
		}
	}
}
