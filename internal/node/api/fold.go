package api

import (
	"strings"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/verdict/conformance"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// addFolds sets the fold of each step of a page that ends a transaction.
func addFolds(v *fsm.InstanceView, page []*spexv1.Step) {
	folds := foldTransactions(v.RowStory())
	for _, s := range page {
		f := folds[s.Seq]
		if f == nil {
			continue
		}
		if f.InOrder { // no clock is to blame for the order within a transaction
			s.Explanation = strings.TrimSuffix(s.Explanation, explainMove(s.Conformance, s.Late, s.Place > s.Seq))
		}
		if s.Seq != f.Seqs[len(f.Seqs)-1] {
			continue
		}
		s.Fold = f
		for _, seq := range f.Seqs { // some may be on another page
			step, _ := v.Step(seq)
			f.Conformance = conformance.Worse(f.Conformance, step.ShownConformance())
		}
	}
}
