//go:build spexbroken

package fsm

import (
	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// These variables switch on deliberate bugs, so that tests can prove that they notice them: a retry counts as a new request, a step's
// verdict is overwritten, and a shard serves slots that it has given away.
var brokenDedupe, brokenVerdicts, brokenOwnership bool

// Break injects bugs into every shard of this process, for tests. If dedupe is set, a shard treats a retry as a new request. If verdicts is
// set, a later verdict about a step replaces the first. Break must be called before any other function of the package.
func Break(dedupe, verdicts bool) { brokenDedupe, brokenVerdicts = dedupe, verdicts }

// BreakOwnership injects a bug for tests: every shard of this process takes requests about slots that it has given away in a split. It must
// be called before any shard is used.
func BreakOwnership(broken bool) { brokenOwnership = broken }

// overwriteVerdict injects a bug for tests (brokenVerdicts): it replaces the verdict of a step that already has one.
func overwriteVerdict(s *Shard, c *statev1.RecordVerdict) {
	ref, j := machine.StepRefOf(c.GetStep()), c.GetJudgement()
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
