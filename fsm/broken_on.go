//go:build spexbroken

package fsm

import (
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

var brokenDedupe, brokenVerdicts, brokenOwnership bool

// Break makes every shard of this process forget request ids, or let a later verdict replace the first. The
// caller must call it before it uses any other function of the package.
func Break(dedupe, verdicts bool) { brokenDedupe, brokenVerdicts = dedupe, verdicts }

// BreakOwnership makes every shard of this process take requests about slots that it has given away. It is called like Break.
func BreakOwnership(broken bool) { brokenOwnership = broken }

// overwriteVerdict replaces the verdict of a step that has one.
func overwriteVerdict(s *Shard, c *statev1.RecordVerdict) {
	ref, j := StepRefOf(c.GetStep()), c.GetJudgement()
	rec := s.loadRecord(ref.Key)
	if rec == nil || rec.Live == nil || rec.Live.Incarnation != ref.Incarnation || !rec.Live.History.Has(ref.Seq) {
		return
	}
	st := *rec.Live.History.At(ref.Seq)
	st.Verdict, st.Judgement = j.GetVerdict(), j
	rec.Live.History.Set(ref.Seq, st)
	rec.Window.SetVerdict(ref.Incarnation, ref.Seq, j.GetVerdict())
	s.storeRecord(rec)
}
