package fsm

import (
	"github.com/spexio/spex/fsm/requests"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// acknowledge responds to a request that was judged, and remembers the response for a retry.
func (p *stepPipeline) acknowledge(judged *stepOutcome, withdrawn []uint64, req *stepRequest) (res Result) {
	switch {
	case judged.refused != nil:
		return Result{Err: judged.refused}
	case judged.seq != 0:
		res = p.acknowledgeStep(judged, withdrawn, req)
	default:
		res = p.shard.storeNoStep(p.rec.key, p.rec, p.cmd, *req, judged.effect)
		p.addBackfillFindings(res.Value.(*StepResult), judged.backfillFindings)
	}
	if o := p.cmd.GetObservation(); aboutRows(o) && !judged.rowsRecorded && judged.effect != effectOutOfOrder {
		p.in.rows.RecordKey(o.GetOnce())
		p.in.rows.Link(o.GetLinks())
		p.shard.storeRecord(p.rec)
	}
	return res
}

// acknowledgeStep stores the record, which has the step of a request, and responds to the request.
func (p *stepPipeline) acknowledgeStep(judged *stepOutcome, withdrawn []uint64, req *stepRequest) Result {
	rec, in, seq := p.rec, p.in, judged.seq
	st, afterForbidden := in.history.at(seq), judged.afterForbidden
	if judged.revision != nil || len(withdrawn) > 0 {
		afterForbidden = p.version.afterForbidden(&in.history, seq, p.entry.level)
	}
	done := requests.Request{
		ID: req.id, Hash: req.hash, At: p.entry.now, Kind: req.requestKind, Index: p.entry.index, Effect: judged.effect,
		Incarnation: in.incarnation, Seq: seq, From: st.t.From, Verdict: st.verdict, Broken: st.broken(), AfterForbidden: afterForbidden,
	}
	if req.requestKind == requests.Init {
		done.From = st.t.To
	}

	rec.forgetLost(req.id)
	p.judge.impact.observeRelease(rec.spec, req)
	if req.id != "" {
		p.shard.remember(&rec.window, done)
	}
	p.shard.storeRecord(rec)

	res := p.shard.results.next(p.judge.resultsUnread)
	if p.judge.resultsUnread {
		*res = StepResult{Ref: StepRef{rec.key, in.incarnation, seq}, Effect: typesv1.Effect(judged.effect)}
		return Result{Value: res}
	}
	p.shard.answer(res, rec, done, *st.t)
	res.Duplicate = false
	if len(withdrawn) > 0 {
		res.withdrawn = new(withdrawn)
	}
	return Result{Value: res}
}
