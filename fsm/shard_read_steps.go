package fsm

// StepChoice says which steps of an instance a reader needs, given the sequence numbers of the first and the last one that are kept.
type StepChoice func(first, last uint64) (from, through uint64)

func allSteps(first, last uint64) (from, through uint64) { return first, last }

// readViewSteps reads the pieces that the view of a record needs for some steps. The view is used without the lock, and can read none then.
func readViewSteps(rs *recordCache, v *InstanceView, r *instanceRecord, steps StepChoice) {
	if !hasSegments(r) {
		return
	}
	h := &r.live.history
	if steps != nil {
		from, through := steps(h.first, v.Seq)
		from, through = max(from, h.first), min(through, v.Seq)
		needsAll := from == h.first && through == v.Seq
		if needsAll || v.spec.ruleSet.Encoding() != nil {
			rs.readAll(r, stepList)
		}
		for seq := from; seq <= through && !needsAll; seq++ {
			version, run := v.versionSpans.at(seq, v.spec, v.run)
			version.conformanceAt(h, run, seq) // reads the step, and the earlier ones on which its outcome depends
		}
	}
	v.history = *h
	v.resynced = v.hadGap()
	v.history.steps.EndReading()
}
