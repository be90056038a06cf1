package fsm

// reviseOthers changes the verdicts of the steps that were judged before a new one. It returns the steps of which it has withdrawn a
// finding.
func (w *stepWay) reviseOthers(judged *judgedStep) (withdrawn []uint64) {
	switch {
	case judged.revision != nil:
		withdrawn = w.shard.adopt(w.rec, judged.revision)
		w.judge.backlogs.note(w.in, judged.seq, w.entry.now)
	case judged.movable && (judged.doubted || w.in.hasFindings()):
		withdrawn = w.shard.reconsider(w.rec, w.p, occasion{faulty: judged.faulty, doubted: judged.doubted})
	}
	return withdrawn
}
