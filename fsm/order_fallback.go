package fsm

// fallBack returns the next best place for a step that has not got the one that was tried. No place comes twice, and besideTwin and
// atEnd are never out of reach. req has the evidence as it was gathered.
func (w *stepWay) fallBack(tried placement, req request) placement {
	next := tried
	switch tried.kind {
	case atMark:
		next = w.fallBackFromMark(tried, &req)
	case asBeginning: // the request is no beginning, or it also has a step
		next = w.placeAmongSteps(tried, &req)
	case asTwin:
		next.kind = besideTwin
	case beforeSteps:
		w.shard.keepAdoption(w.rec)
		next.kind = nowhere
		next.near = tried.near && !tried.crossesMigration // without the migration, the order by time would have been checked
	case nowhere: // the step does no harm at the end
		req.evidence = w.p.unplacedEvidence(tried.evidence)
		next = placement{kind: atEnd, evidence: req.evidence}
		if tried.mark != nil { // nobody has looked for an untimed twin yet
			next = w.placeByEvidence(&req)
		}
	}
	next.keepToLevel(w.entry.level)
	return next
}

// fallBackFromMark is fallBack for a step that was missing. Its mark ends, unless the mark has excused a finding that cannot be judged
// again.
func (w *stepWay) fallBackFromMark(tried placement, req *request) placement {
	switch {
	case tried.nearerBase != nil:
		tried.before, tried.nearerBase = reachAfter(tried.nearerBase), nil
		return tried
	case tried.mark.followed && tried.mark.excused:
		return placement{kind: nowhere, evidence: req.evidence, near: true, mark: tried.mark}
	}
	w.endMark(tried.mark)
	return w.placeByEvidence(req)
}
