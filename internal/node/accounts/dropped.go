package accounts

import (
	"context"

	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// StoreDropped stores how many steps a client has given up. Like a refused step of an unknown instance, they count for each
// specification that the caller of ctx may write. It is idempotent.
func (r *Refusals) StoreDropped(ctx context.Context, dropped *spexv1.DroppedSteps) error {
	if dropped.GetCount() == 0 {
		return nil
	}
	counts := Refusal{Namespace: dropped.GetNamespace()}.Counts(ctx, r.catalog)
	for _, c := range counts {
		c.Outcome = int32(ledger.Dropped)
		c.Run = &statev1.RunCount{Run: dropped.GetRun(), Count: dropped.GetCount()}
	}
	return r.store(ctx, counts)
}
