package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A purge deletes the child rows of a finished instance, and its own row in a later transaction. Only that last deletion tells the purge
// from a fault. So the steps are judged as usual, and their findings are withdrawn at the end. The history has all that this needs.

// longestPurge is how long before the row of its instance a purge may delete a child row. An earlier deletion stays a fault.
const longestPurge = int64(6 * time.Hour)

// withdrawPurge withdraws what was found at the last steps of an instance that a request forgets, as far as these steps are its purge.
func (j *judge) withdrawPurge(rec *instanceRecord, r *typesv1.Reading, req *stepRequest) {
	in, version := rec.live, j.spec(rec.spec)
	if j.entry.level < feature.Purges || !r.GetDeletion() || !j.mayBePurgedIn(version, in.state, r.GetFinishedIn()) {
		return
	}
	w := newWithdrawal(j, rec, version, "")
	w.purged = true
	h, since := &in.history, cmp.Or(req.eventTime, req.arrived)-longestPurge
	for seq := in.latest(); h.has(seq) && h.at(seq).onlyDeletes(since); seq = h.before(seq) {
		st := h.at(seq)
		if st.verdict != typesv1.Verdict_VERDICT_OK && st.verdict != typesv1.Verdict_VERDICT_PENDING {
			w.takeBackStep(seq)
		}
		for _, f := range st.findings.List() {
			if f.Kind == rules.Broken && !f.ExistingRows && !f.Withdrawn {
				w.takeBackFinding(f, false)
			}
		}
	}
}

// mayBePurgedIn reports whether an instance has finished, by the states that its source lists, or else by its specification.
func (j *judge) mayBePurgedIn(version *specVersionState, state string, listed []string) bool {
	if len(listed) > 0 {
		return slices.Contains(listed, state)
	}
	return j.terminalStatusOf(version, state) == isTerminal
}

// onlyDeletes reports whether a step stands for rows that were deleted since a time, and keeps the state.
func (st *step) onlyDeletes(since int64) bool {
	return st.extra.GetDeletion() && st.t.From == st.t.To && st.happened() >= since
}
