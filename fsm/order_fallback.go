package fsm

// fallBack returns the next best place for a step that has not got the one that was tried. No place comes twice, and besideSameEvent and
// atEnd are never out of reach. req has the evidence as it was gathered.
func (p *stepPipeline) fallBack(tried insertionPoint, req stepRequest) insertionPoint {
	next := tried
	switch tried.kind {
	case atMissingStep:
		next = p.fallBackFromMissingStep(tried, &req)
	case asBeginning: // the request is no beginning, or it also has a step
		next = p.insertionAmongSteps(tried, &req)
	case asSameEvent:
		next.kind = besideSameEvent
	case beforeSteps:
		p.shard.keepAdoption(p.rec)
		next.kind = unreachable
		next.near = tried.near && !tried.crossesMigration // without the migration, the order by time would have been checked
	case unreachable: // the step does no harm at the end
		req.orderEvidence = p.version.uninsertedEvidence(tried.evidence)
		next = insertionPoint{kind: atEnd, evidence: req.orderEvidence}
		if tried.missingStep != nil { // nobody has looked for an untimed twin yet
			next = p.insertionByEvidence(&req)
		}
	}
	next.keepToLevel(p.entry.level)
	return next
}

// fallBackFromMissingStep is fallBack for a step that was missing. Its mark ends, unless the mark has excused a finding that cannot be judged
// again.
func (p *stepPipeline) fallBackFromMissingStep(tried insertionPoint, req *stepRequest) insertionPoint {
	switch {
	case tried.nearerBase != nil:
		tried.before, tried.nearerBase = stepsAfterSavedState(tried.nearerBase), nil
		return tried
	case tried.missingStep.followed && tried.missingStep.excused:
		return insertionPoint{kind: unreachable, evidence: req.orderEvidence, near: true, missingStep: tried.missingStep}
	}
	p.removeMissingStep(tried.missingStep)
	return p.insertionByEvidence(req)
}
