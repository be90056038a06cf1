package ledger

import (
	"slices"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Amend updates the examples that an entry keeps of one finding, so that they have the version of the finding that r has. It changes no
// count.
func (l Ledger) Amend(r *statev1.ReportRecord) {
	k, _ := KeyOf(r)
	old, ok := l.entries.Get(&Entry{Key: k})
	if !ok {
		return
	}
	amended := func(kept *statev1.ReportRecord) *statev1.ReportRecord {
		f := kept.GetFinding()
		otherKey := f != nil && !slices.Equal(f.Key, r.Finding.Key)
		if otherKey || f.GetWithdrawn() || !proto.Equal(kept.GetStep(), r.Step) {
			return kept
		}
		kept = proto.CloneOf(kept)
		kept.Finding = r.Finding
		return kept
	}
	e := *old
	e.First, e.Recent = amended(e.First), slices.Clone(e.Recent)
	for i, kept := range e.Recent {
		e.Recent[i] = amended(kept)
	}
	l.entries.Set(&e)
}
