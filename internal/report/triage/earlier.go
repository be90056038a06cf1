package triage

import (
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TakeEarlier converts the rule counts from a server on an older Spex release to parts, and adds them to f. Such a server sends no parts
// itself, and no counts of steps.
func (f *ListInput) TakeEarlier(infos []*spexv1.RuleInfo) {
	f.Uncounted = true
	for _, info := range infos {
		k := ledger.Key{Spec: info.GetSpec(), Version: info.GetSpecVersion(), Kind: ledger.Broken, Rule: info.GetRule().GetName()}
		c := info.GetCounts()
		if c.GetBroken() == 0 {
			k.Kind = ledger.Overdue
		}
		d := Part(k)
		d.Count, d.Withdrawn, d.LastTime, d.LastStoredTime = c.GetBroken()+c.GetOverdue(), c.GetWithdrawn(), c.GetLastViolationTime(), c.GetLastViolationTime()
		for _, o := range info.GetOccurrences() {
			found := o.GetFinding()
			one := &spexv1.Occurrence{Instance: o.GetInstance(), Seq: found.GetSeq(), Time: o.GetTime(), Explanation: found.GetExplanation(), Withdrawn: found.GetWithdrawn()}
			if found.GetKind() == rules.Unchecked {
				f.BlindSpots = append(f.BlindSpots, &spexv1.BlindSpot{Kind: RuleUnchecked, Spec: k.Spec, SpecVersion: k.Version, Rule: k.Rule, Example: one, Action: found.GetAction()})
			} else if d.Occurrences = append(d.Occurrences, one); d.Transition == nil {
				d.Transition = &typesv1.Transition{Action: found.GetAction()}
			}
		}
		f.Parts = append(f.Parts, d)
	}
}
