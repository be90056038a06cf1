package accounts

import (
	"context"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// StoreDropped stores how many steps a client has given up. Like a refused step of an unknown instance, they count for each
// specification that the caller of ctx may write. It is idempotent.
func (r *Refusals) StoreDropped(ctx context.Context, dropped *spexv1.DroppedSteps) error {
	if r.catalog.Cluster().FeatureLevel < feature.Accounts {
		return refusal.Errorf(typesv1.Reason_REASON_FEATURE_LEVEL, "dropped steps are counted from feature level %d on: finish the upgrade of the servers", feature.Accounts)
	}
	if dropped.GetCount() == 0 {
		return nil
	}
	counts := Refusal{Namespace: dropped.GetNamespace()}.Counts(ctx, r.catalog)
	for _, c := range counts {
		c.Outcome = int32(ledger.Dropped)
		c.Run = &statev1.RunCount{Run: dropped.GetRun(), Count: dropped.GetCount()}
		if r.catalog.Cluster().FeatureLevel >= feature.AllHoles {
			c.Marked = uint64(len(dropped.GetSteps()))
		}
	}
	return r.store(ctx, counts)
}
