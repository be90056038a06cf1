package deviations

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestNothingIsMarkedWithAnOldCatalog(t *testing.T) {
	s := Service{Catalog: catalog.New(), Now: time.Now, Ask: func(context.Context, *spexv1.ListDeviationsRequest) Answers { return Answers{OldCatalog: true} }}
	_, err := s.Mark(t.Context(), &spexv1.MarkDeviationsRequest{Namespace: "default", Ids: []string{"0123456789"}, State: "fixed"})
	if err == nil || api.ErrorOf(err).Reason != typesv1.Reason_REASON_UNAVAILABLE || !strings.Contains(err.Error(), "newest states") {
		t.Errorf("the error is %v", err)
	}
}

// After a split, one shard has counted a step, and another has withdrawn it. Either may drop the version first.
func TestAWithdrawalCountsWhileOnlyOneShardHasTheVersion(t *testing.T) {
	answer := func(version, count, withdrawn uint64) *spexv1.ListDeviationsResponse {
		d := triage.Part(ledger.Key{Spec: "order", Version: version, Kind: ledger.Step, Transition: model.Transition{From: "new", Action: "ship", To: "shipped"}})
		d.Count, d.Withdrawn, d.Conformance = count, withdrawn, conformance.Forbidden
		d.LastInstance = "order-1"
		if version == 0 {
			return &spexv1.ListDeviationsResponse{List: []*spexv1.DeviationInfo{d}}
		}
		if count > 0 {
			d.Consequences = &typesv1.Consequences{Count: count}
		}
		return &spexv1.ListDeviationsResponse{Deviations: []*spexv1.DeviationInfo{d}}
	}
	withoutParent := []*spexv1.ListDeviationsResponse{answer(1, 0, 1), answer(2, 1, 0)}
	if _, debts := mergeSteps(withoutParent, &spexv1.ListDeviationsRequest{}); len(debts) > 0 {
		t.Errorf("a withdrawal of version 1 hides a step of version 2: %v", debts)
	}
	for onParent := range uint64(2) {
		for count, want := range map[uint64][]uint64{1: nil, 3: {2}} {
			s := Service{Catalog: catalog.New(), Now: time.Now, Ask: func(context.Context, *spexv1.ListDeviationsRequest) Answers {
				return Answers{Shards: []*spexv1.ListDeviationsResponse{answer(onParent, count, 0), answer(1-onParent, 0, 1)}}
			}}
			var got []uint64
			for _, d := range s.List(t.Context(), &spexv1.ListDeviationsRequest{Namespace: "default", Limit: 10}).GetList() {
				got = append(got, d.GetCount())
			}
			if !slices.Equal(got, want) {
				t.Errorf("%d steps under version %d, less one, are listed as %v, want %v", count, onParent, got, want)
			}
		}
	}
}
