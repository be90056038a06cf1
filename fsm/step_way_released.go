package fsm

import "github.com/spexio/spex/internal/feature"

// This file has what the way of a step does otherwise for the entries of released feature levels. Their results must never change.

// omissions says what an entry leaves out on the way of a step. Today's entries leave out nothing.
type omissions struct {
	// misdating: a time from before the beginning of the instance is believed.
	misdating bool
	// marks: a dropped step leaves no mark (see missAsReleased), and a late step is not dropped because it would mislead.
	marks bool
	// rowGaps: the rows of an instance do not know of the gap before a resync.
	rowGaps bool
	// sharing: the positions of an instance do not know that it also has steps without a position.
	sharing bool
}

func omissionsAt(level uint32) omissions {
	return omissions{
		misdating: level < feature.Misdated,
		marks:     level < feature.MissingSteps,
		rowGaps:   level < feature.Past,
		sharing:   level < feature.Readings,
	}
}

// keepToLevel turns today's place of a step into the one that a released level has found.
func (at *placement) keepToLevel(level uint32) {
	if level < feature.AfterAllInReach {
		at.nearerBase = nil
	}
	if level < feature.StoppedByMigration {
		at.crossesMigration = false
	}
	if level < feature.MissingSteps && at.precedesFault {
		at.kind, at.precedesFault = atEnd, false
	}
}

// missAsReleased stands for the mark of a dropped step: the rules no longer rely on what the step would have changed.
func (w *stepWay) missAsReleased(req *request) {
	actions := []string{w.cmd.GetAction()}
	if w.cmd.GetAction() == "" {
		actions = w.p.actionsInto(w.cmd.GetToState())
	}
	if !w.p.ruleSet.Remembers(actions) {
		return
	}
	st := w.judge.timesOf(req)
	st.Data, st.Meta, st.Maybe = req.data, w.in.meta, actions
	w.judge.takeResult(w.p, w.rec.key, w.in, w.p.ruleSet.Miss(w.in.rules, &st))
	w.in.bar()
	w.shard.put(w.rec)
}
