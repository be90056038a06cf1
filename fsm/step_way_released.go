package fsm

import "github.com/spexio/spex/internal/feature"

// This file has what the way of a step does otherwise for the entries of released feature levels. Their results must never change.

// legacyOmissions says what an entry leaves out on the way of a step. Today's entries leave out nothing.
type legacyOmissions struct {
	// misdating: a time from before the beginning of the instance is believed.
	misdating bool
	// missingSteps: a dropped step leaves no mark (see legacyDropStep), and a late step is not dropped because it would mislead.
	missingSteps bool
	// rowGaps: the rows of an instance do not know of the gap before a resync.
	rowGaps bool
	// sharing: the positions of an instance do not know that it also has steps without a position.
	sharing bool
}

func omissionsAt(level uint32) legacyOmissions {
	return legacyOmissions{
		misdating:    level < feature.Misdated,
		missingSteps: level < feature.MissingSteps,
		rowGaps:      level < feature.Past,
		sharing:      level < feature.Readings,
	}
}

// keepToLevel turns today's place of a step into the one that a released level has found.
func (at *insertionPoint) keepToLevel(level uint32) {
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

// legacyDropStep stands for the mark of a dropped step: the rules no longer rely on what the step would have changed.
func (p *stepPipeline) legacyDropStep(req *stepRequest) {
	actions := []string{p.cmd.GetAction()}
	if p.cmd.GetAction() == "" {
		actions = p.version.actionsInto(p.cmd.GetToState())
	}
	if !p.version.ruleSet.Remembers(actions) {
		return
	}
	st := p.judge.timesOf(req)
	st.Data, st.Meta, st.Maybe = req.data, p.in.meta, actions
	p.judge.applyRuleResult(p.version, p.rec.key, p.in, p.version.ruleSet.Miss(p.in.rules, &st))
	p.in.blockReplay()
	p.shard.storeRecord(p.rec)
}
