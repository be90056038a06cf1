package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/possible"
)

// Levels below feature.Possible have counted an excused instance in one line for each kind of doubt, which people may have marked. Such
// an instance stays in that line. It gets names only once a further step is in doubt.

// keepUnnamed corrects the names that a revision has found for the doubts which an earlier level has counted.
func (rd *revisionDiff) keepUnnamed() {
	was := rd.was.possibleDeviations()
	stored := possible.List(rd.now.possible.GetDeviations())
	list := stored.Named()
	for _, doubt := range possibleDeviationKinds {
		unnamed := possible.Unnamed(doubt)
		if !was.Has(unnamed) || !rd.now.isExcusedBy(doubt) {
			continue
		}
		nothingNew := rd.now.countExcusedSteps(doubt) <= rd.was.countExcusedSteps(doubt)
		if nothingNew && len(was.Of(doubt)) == 1 {
			list = list.Except(list.Of(doubt))
		}
		list = list.With(unnamed)
	}
	if !slices.Equal(list, stored) {
		rd.now.editPossible().Deviations = list
	}
}

// countExcusedSteps counts the kept steps that stand against their times, or at which a missing step leaves something unchecked.
func (in *instance) countExcusedSteps(doubt ledger.Outcome) (n int) {
	for seq := in.history.first; in.history.has(seq); seq++ {
		st := in.history.at(seq)
		inDoubt := st.againstTimes()
		if doubt == ledger.LacksStep {
			inDoubt = slices.ContainsFunc(st.findings.List(), isForMissingStep)
		}
		if inDoubt {
			n++
		}
	}
	return n
}
