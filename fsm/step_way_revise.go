package fsm

// reviseOthers changes the verdicts of the steps that were judged before a new one. It returns the steps of which it has withdrawn a
// finding.
func (w *stepWay) reviseOthers(judged *judgedStep) (withdrawn []uint64) {
	switch {
	case judged.revision != nil:
		withdrawn = w.adopt(w.rec, judged.revision)
		w.backlogs.note(w.in, judged.seq, w.now)
	case judged.movable:
		withdrawn = w.reviseOrder(judged.doubted, judged.faulty)
	}
	return withdrawn
}

// reviseOrder looks for a better order after a step at the end. doubted and faulty are those of judgedStep.
func (w *stepWay) reviseOrder(doubted, faulty bool) (withdrawn []uint64) {
	if !doubted && !w.in.hasFindings() {
		return nil
	}
	return w.reconsider(w.rec, w.p, doubted || faulty)
}
