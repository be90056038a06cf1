package fsm

// reviseOthers changes the verdicts of the steps that were judged before a new one. It returns the steps of which it has withdrawn a
// finding.
func (p *stepPipeline) reviseOthers(judged *stepOutcome) (withdrawn []uint64) {
	switch {
	case judged.revision != nil:
		withdrawn = p.shard.commitRevision(p.rec, judged.revision)
		p.judge.backlogs.observe(p.in, judged.seq, p.entry.now)
	case judged.movable && (judged.orderWasUnproved || p.in.hasFindings()):
		withdrawn = p.shard.reorderIfFaulty(p.rec, p.version, reorderCause{faulty: judged.faulty, orderWasUnproved: judged.orderWasUnproved})
	}
	return withdrawn
}
