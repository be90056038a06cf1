package cluster

import (
	"testing"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestBackupRoleWaitsForTheUpgrade(t *testing.T) {
	mixed, grants := catalog.Cluster{FeatureLevel: 5}, []*typesv1.Grant{{Role: auth.Operator}, {Role: auth.Backup}}
	if err := checkBackupRole(mixed, grants); refusal.ReasonOf(err) != typesv1.Reason_REASON_FEATURE_LEVEL {
		t.Errorf("the role backup: %v", err)
	}
	if err := checkBackupRole(mixed, grants[:1]); err != nil {
		t.Errorf("the role operator: %v", err)
	}
}
