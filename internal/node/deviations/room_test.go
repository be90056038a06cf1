package deviations

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/ledger"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestLongListsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		room := NewRoom(6400 * MemoryPerPart)
		enter := func(parts int, fits bool) func() {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			leave, err := room.Enter(ctx, parts)
			if (err == nil) != fits || !fits && api.ErrorOf(err).Reason != typesv1.Reason_REASON_QUEUE_FULL {
				t.Fatalf("a list of %d parts: %v", parts, err)
			}
			return leave
		}
		first, second := enter(3000, true), enter(3000, true)
		enter(3000, false)
		first()
		second()
		enter(1_000_000, true) // the shards cut it to the size of the room
		enter(100, false)
		enter(99, true)
	})
}

func TestTheEntriesThatARequestSelectsHaveRoomFirst(t *testing.T) {
	var entries []*ledger.Entry
	for i, state := range []string{"rare", "usual", "frequent"} {
		key := ledger.Key{Namespace: "shop", Spec: "order", Kind: ledger.Timeout, Transition: model.Transition{From: state}}
		entries = append(entries, &ledger.Entry{Key: key, Count: uint64(i + 1)})
	}
	for want, ids := range map[string][]string{"frequent": nil, "rare": {triage.ID(entries[0].Key)}} {
		r := reader{req: &spexv1.ListDeviationsRequest{Namespace: "shop", Ids: ids}}
		resp := &spexv1.ListDeviationsResponse{}
		r.addParts(catalog.New(), resp, entries, 1)
		if len(resp.List) != 1 || resp.List[0].InstanceState != want || resp.ListTruncated != (ids == nil) {
			t.Errorf("the ids %v: %v", ids, resp)
		}
	}
}
