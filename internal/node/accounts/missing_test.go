package accounts

import (
	"context"
	"errors"
	"testing"

	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestMarksAreConfirmedOnlyWhenAllAreStored(t *testing.T) {
	stored, stuck := &statev1.RefuseStep{}, &statev1.RefuseStep{}
	marks := NewMarks(func(_ context.Context, m *statev1.RefuseStep) error {
		if m == stuck {
			return errors.New("the shard has no leader")
		}
		return nil
	})
	if err := marks.Confirm(t.Context(), []*statev1.RefuseStep{stored}); err != nil {
		t.Error(err)
	}
	if err := marks.Confirm(t.Context(), []*statev1.RefuseStep{stored, stuck}); refusal.ReasonOf(err) != typesv1.Reason_REASON_UNAVAILABLE {
		t.Errorf("with a mark that is not stored: %v", err)
	}
}
