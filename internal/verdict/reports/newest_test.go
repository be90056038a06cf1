package reports

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestBackwardsIsForwardsReversed: whatever the filter and the size of the pages, reading from the end finds the same
// reports as reading from the beginning.
func TestBackwardsIsForwardsReversed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := New()
		l.Retain(uint64(rapid.IntRange(1, 60).Draw(t, "retention")))
		name := rapid.SampledFrom([]string{"a", "b", "ab"})
		for i := range rapid.IntRange(0, 100).Draw(t, "reports") {
			r := &statev1.ReportRecord{Kind: rapid.SampledFrom([]typesv1.ReportKind{kindDeviation, kindTimeout, kindDeleted}).Draw(t, "kind"), Spec: &statev1.SpecKey{Name: name.Draw(t, "spec")}}
			if r.Kind == kindDeviation {
				r.Transition = &typesv1.Transition{From: name.Draw(t, "from"), Action: name.Draw(t, "action"), To: name.Draw(t, "to")}
			}
			l.Add(r, int64(i))
		}
		filter := Filter{Since: int64(rapid.IntRange(0, 50).Draw(t, "since"))}
		if rapid.Bool().Draw(t, "one step") {
			filter.Step = &model.Transition{From: name.Draw(t, "from"), Action: name.Draw(t, "action"), To: name.Draw(t, "to")}
		}
		if rapid.Bool().Draw(t, "one kind") {
			filter.Kinds = []typesv1.ReportKind{kindDeviation}
		}
		want := idsOf(l.Page(0, filter, 1000))
		slices.Reverse(want)
		filter.Backward = true
		var got []uint64
		limit := rapid.IntRange(1, 20).Draw(t, "limit")
		for before, more := uint64(0), true; more; {
			page := l.Page(before, filter, limit)
			got = append(got, idsOf(page)...)
			if page.More && page.Through >= before && before != 0 {
				t.Fatalf("a page before %d ends at %d", before, page.Through)
			}
			before, more = page.Through, page.More
		}
		if !slices.Equal(got, want) {
			t.Fatalf("backwards %v, want %v", got, want)
		}
	})
}
