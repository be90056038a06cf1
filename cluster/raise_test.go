package cluster

import (
	"testing"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// TestWhoRaisesTheFeatureLevel: groups write entries that the oldest node can read, and the
// level may be raised only when all nodes know the new one.
func TestWhoRaisesTheFeatureLevel(t *testing.T) {
	n, apply := nodeAtLevel(t, feature.Oldest)
	c := n.catalog
	check := func(when string, may bool, level uint32) {
		t.Helper()
		if got := c.mayRaise(c.machine.Cluster()); got != may || c.writeLevel() != level {
			t.Errorf("%s: may be raised %t, entries have level %d", when, got, c.writeLevel())
		}
	}
	if empty := (&catalogReplica{machine: catalog.New()}); empty.mayRaise(empty.machine.Cluster()) || empty.writeLevel() != 1 {
		t.Errorf("before there is a cluster, the level may be raised, or entries have level %d", empty.writeLevel())
	}
	for _, id := range []string{"a", "b", "c", "d"} {
		check("before "+id+" is upgraded", false, feature.Oldest)
		if err := apply(raiseCommand("", feature.Newest)); err == nil || err.Reason != typesv1.Reason_REASON_FEATURE_LEVEL {
			t.Errorf("raised before %s is upgraded: %v", id, err)
		}
		if err := apply(registrationOf(&statev1.Node{Id: id, FeatureLevel: feature.Newest})); err != nil {
			t.Fatal(err)
		}
	}
	check("all nodes are upgraded", true, feature.Oldest)
	if err := apply(raiseCommand("", feature.Newest)); err != nil {
		t.Fatal(err)
	}
	check("raised", false, feature.Newest)
}
