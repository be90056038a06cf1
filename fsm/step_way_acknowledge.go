package fsm

import (
	"github.com/spexio/spex/fsm/requests"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// acknowledge responds to a request that was judged, and remembers the response for a retry.
func (w *stepWay) acknowledge(judged *judgedStep, withdrawn []uint64, req *request) (res Result) {
	switch {
	case judged.refused != nil:
		return Result{Err: judged.refused}
	case judged.seq != 0:
		res = w.acknowledgeStep(judged, withdrawn, req)
	default:
		res = w.shard.storeNoStep(w.rec.key, w.rec, w.cmd, *req, judged.effect)
		w.tellOfPast(res.Value.(*StepResult), judged.ofPast)
	}
	if o := w.cmd.GetObservation(); aboutRows(o) && !judged.rowsNoted && judged.effect != effectOutOfOrder {
		w.in.rows.Note(o.GetOnce())
		w.in.rows.Link(o.GetLinks())
		w.shard.put(w.rec)
	}
	return res
}

// acknowledgeStep stores the record, which has the step of a request, and responds to the request.
func (w *stepWay) acknowledgeStep(judged *judgedStep, withdrawn []uint64, req *request) Result {
	rec, in, seq := w.rec, w.in, judged.seq
	st, afterForbidden := in.history.at(seq), judged.afterForbidden
	if judged.revision != nil || len(withdrawn) > 0 {
		afterForbidden = w.p.afterForbidden(&in.history, seq, w.entry.level)
	}
	done := requests.Request{
		ID: req.id, Hash: req.hash, At: w.entry.now, Kind: req.kind, Index: w.entry.applied, Effect: judged.effect,
		Incarnation: in.incarnation, Seq: seq, From: st.t.From, Verdict: st.verdict, Broken: st.broken(), AfterForbidden: afterForbidden,
	}
	if req.kind == requests.Init {
		done.From = st.t.To
	}

	rec.forgetLost(req.id)
	w.judge.impact.noteRelease(rec.spec, req)
	if req.id != "" {
		w.shard.remember(&rec.window, done)
	}
	w.shard.put(rec)

	res := w.shard.answers.next(w.judge.unread)
	if w.judge.unread {
		*res = StepResult{Ref: StepRef{rec.key, in.incarnation, seq}, Effect: typesv1.Effect(judged.effect)}
		return Result{Value: res}
	}
	w.shard.answer(res, rec, done, *st.t)
	res.Duplicate = false
	if len(withdrawn) > 0 {
		res.withdrawn = new(withdrawn)
	}
	return Result{Value: res}
}
