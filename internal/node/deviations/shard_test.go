package deviations

import (
	"bytes"
	"testing"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func snapshotOf(t *testing.T, records ...*statev1.Record) *bytes.Buffer {
	var data bytes.Buffer
	view := snapshot.NewView(1, func(emit func(*statev1.Record) error) error {
		for _, r := range records {
			if err := emit(r); err != nil {
				return err
			}
		}
		return nil
	})
	if _, err := view.WriteTo(&data); err != nil {
		t.Fatal(err)
	}
	return &data
}

// The time of a withdrawn finding would bring back what other shards have found before the deletion.
func TestAShardLeavesOutTheWithdrawnFindingsOfADeletedVersion(t *testing.T) {
	key, now := machine.SpecKey{Namespace: "shop", Name: "order", Version: 1}, time.Unix(1e9, 0)
	for _, tt := range []struct {
		deleted   bool
		withdrawn uint64
		parts     int
	}{{true, 1, 0}, {true, 0, 1}, {false, 1, 1}} {
		catalog, shard := catalog.New(), fsm.NewShard()
		version := &statev1.SpecVersionRecord{Spec: key.Proto(), Specification: &typesv1.Specification{Name: "order"}, Deleted: tt.deleted}
		err := catalog.Restore(snapshotOf(t,
			&statev1.Record{Kind: &statev1.Record_CatalogHeader{CatalogHeader: &statev1.CatalogHeader{}}},
			&statev1.Record{Kind: &statev1.Record_SpecVersion{SpecVersion: version}},
			&statev1.Record{Kind: &statev1.Record_CatalogModel{CatalogModel: &statev1.CatalogModelRecord{Spec: key.Proto()}}},
		))
		if err != nil {
			t.Fatal(err)
		}
		e := ledger.Entry{Key: ledger.Key{Namespace: "shop", Spec: "order", Version: 1, Kind: ledger.Timeout}, Count: 1, Withdrawn: tt.withdrawn, Last: now.UnixNano()}
		header := &statev1.ShardHeader{FeatureLevel: feature.Newest}
		if err := shard.Restore(snapshotOf(t, &statev1.Record{Kind: &statev1.Record_ShardHeader{ShardHeader: header}}, e.Record())); err != nil {
			t.Fatal(err)
		}
		req := &spexv1.ListDeviationsRequest{Namespace: "shop", Periods: &spexv1.Periods{}}
		if parts := OfShard(shard, catalog, req, 10, now).List; len(parts) != tt.parts {
			t.Errorf("%+v: %v", tt, parts)
		}
	}
}

func TestAShardSendsOnlyThePartsThatTheIDsNeed(t *testing.T) {
	header := &statev1.ShardHeader{FeatureLevel: feature.Newest}
	records := []*statev1.Record{{Kind: &statev1.Record_ShardHeader{ShardHeader: header}}}
	timeout := func(state string) ledger.Key {
		key := ledger.Key{Namespace: "shop", Spec: "order", Version: 1, Kind: ledger.Timeout}
		key.Transition.From = state
		return key
	}
	for _, state := range []string{"new", "paid"} {
		e := ledger.Entry{Key: timeout(state), Count: 1}
		records = append(records, e.Record())
	}
	shard := fsm.NewShard()
	if err := shard.Restore(snapshotOf(t, records...)); err != nil {
		t.Fatal(err)
	}
	for state, want := range map[string]int{"sent": 0, "paid": 1, "": 2} {
		req := &spexv1.ListDeviationsRequest{Namespace: "shop", Ids: []string{timeout(state).ID()}, Periods: &spexv1.Periods{}}
		if parts := OfShard(shard, catalog.New(), req, 10, time.Unix(1e9, 0)).List; len(parts) != want {
			t.Errorf("for the state %q: %v, want %d parts", state, parts, want)
		}
	}
}
