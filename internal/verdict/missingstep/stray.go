package missingstep

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Covers reports whether the list already stands for m, the entry for a loss whose instance is unknown: it has that loss with as many
// steps, or an entry that was made of several losses and spans its time.
func (all Steps) Covers(m *statev1.MissingStep) bool {
	return slices.ContainsFunc(all, func(old *statev1.MissingStep) bool {
		if old.Request == m.Request {
			return old.Steps == m.Steps && (m.Steps > 0 || old.Until >= m.Until)
		}
		isSeveral := old.Request == 0 && len(old.Actions) == 0 && old.Steps != 1
		return isSeveral && old.From <= m.From && m.Until <= old.Until
	})
}

// AsOne returns an entry for any number of steps that spans all entries. The list must not be empty.
func (all Steps) AsOne() *statev1.MissingStep {
	one := &statev1.MissingStep{Reason: all.Reason(), From: all[0].From, Seq: all[0].Seq}
	for _, m := range all {
		widen(one, m)
		one.Seq = min(one.Seq, m.Seq)
	}
	return one
}
