package fsm

// judgeBefore judges a late step before the steps that happened after it, in a draft of its instance.
func (p *stepPipeline) judgeBefore(at insertionPoint, req *stepRequest) stepOutcome {
	if !at.replays {
		return notInserted()
	}
	draft := p.in.draftWithout(at.missingStep)
	seq := draft.seq + 1
	draft.resolveCause(req.id, seq, at.before.lowest)
	draft.addUnjudged(p.judge.askedStep(p.version, p.in, p.cmd, req), historyLimit(p.version.definition))
	revision := p.judge.revise(p.rec, p.version, draft, at.before.rank)
	switch {
	case revision == nil:
		return notInserted()
	case revision.refused != nil:
		return refusedStep(revision.refused)
	case revision.addsNothing(seq):
		p.shard.noticeLate(p.version, p.rec, p.cmd, req)
		return noStep(effectUnchanged)
	}
	return stepIn(revision, seq)
}

// resolveCause tells the steps from first on that have waited in vain for a request that it has come, as the step cause.
func (in *instance) resolveCause(id string, cause, first uint64) {
	for seq := first; seq < cause; seq++ {
		if in.history.has(seq) && in.history.at(seq).waitedFor(id) {
			st := *in.history.at(seq)
			extra := st.editExtra()
			extra.MissingCauses, extra.Causes = withoutID(extra.MissingCauses, id), append(extra.Causes, cause)
			in.history.set(seq, st)
		}
	}
}

// addUnjudged adds a step to a draft, for a replay to judge.
func (in *instance) addUnjudged(st step, limit int) {
	in.seq++
	in.behind++
	in.history.append(st, max(limit, int(in.behind)+1))
}
