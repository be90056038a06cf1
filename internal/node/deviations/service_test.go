package deviations

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestNothingIsMarkedWithAnOldCatalog(t *testing.T) {
	s := Service{Catalog: fsm.NewCatalog(), Now: time.Now, Ask: func(context.Context, *spexv1.ListDeviationsRequest) Answers { return Answers{OldCatalog: true} }}
	_, err := s.Mark(t.Context(), &spexv1.MarkDeviationsRequest{Namespace: "default", Ids: []string{"0123456789"}, State: "fixed"})
	if err == nil || api.ErrorOf(err).Reason != typesv1.Reason_REASON_UNAVAILABLE || !strings.Contains(err.Error(), "newest states") {
		t.Errorf("the error is %v", err)
	}
}
