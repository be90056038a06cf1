package fsm

// judgeBefore judges a late step before the steps that happened after it, in a draft of its instance.
func (w *stepWay) judgeBefore(at placement, req *request) judgedStep {
	if !at.replays {
		return placeNotTaken()
	}
	draft := w.in.draftWithout(at.mark)
	seq := draft.seq + 1
	draft.noteCause(req.id, seq, at.before.lowest)
	draft.addUnjudged(w.judge.askedStep(w.p, w.in, w.cmd, req), historyLimit(w.p.definition))
	v := w.judge.revise(w.rec, w.p, draft, at.before.place)
	switch {
	case v == nil:
		return placeNotTaken()
	case v.refused != nil:
		return refusedStep(v.refused)
	case v.addsNothing(seq):
		w.shard.noticeLate(w.p, w.rec, w.cmd, req)
		return noStep(effectUnchanged)
	}
	return stepIn(v, seq)
}

// noteCause tells the steps from first on that have waited in vain for a request that it has come, as the step cause.
func (in *instance) noteCause(id string, cause, first uint64) {
	for seq := first; seq < cause; seq++ {
		if in.history.has(seq) && in.history.at(seq).waitedFor(id) {
			st := *in.history.at(seq)
			rare := st.editRare()
			rare.MissingCauses, rare.Causes = except(rare.MissingCauses, id), append(rare.Causes, cause)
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
