package placer

import (
	"context"
	"log/slog"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/cluster/internal/catalogtest"
	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm/catalog"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// TestAskingForThePlanDisturbsNothing: a request for the plan leaves the memory of the
// placement loop unchanged.
func TestAskingForThePlanDisturbsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		catalog := catalog.New()
		catalogtest.Form(t, catalog, "a")
		applied := uint64(0)
		p := New(Node{
			Self: &statev1.Node{Id: "a"}, Log: slog.New(slog.DiscardHandler), Catalog: catalog, Commit: time.Millisecond,
			Leading: func() (uint64, bool) { return 1, true },
			Asker: &route.Surveyor{ID: "a", Catalog: catalog, Local: func(context.Context, *peerv1.StatusRequest) *peerv1.StatusResponse {
				applied++
				resp := &peerv1.StatusResponse{}
				for group := range uint32(2) {
					resp.Groups = append(resp.Groups, &peerv1.GroupStatus{
						Group: group, State: "leader", Leading: true, Settled: true, Leader: "a", Term: 1, Voters: []string{"a"}, AppliedIndex: applied})
				}
				return resp
			}},
		})
		p.Round(t.Context(), 1)
		before := p.lastRound()
		if len(before.caught) != 2 || len(before.marks) != 2 {
			t.Fatalf("the loop remembers %+v", before)
		}
		for range 4 {
			time.Sleep(time.Second)
			p.Plan(t.Context())
			p.State(t.Context())
			if _, unfit := p.Foresee(t.Context(), catalog.Layout()); unfit != nil {
				t.Fatal(unfit)
			}
		}
		if after := p.lastRound(); !reflect.DeepEqual(after, before) {
			t.Errorf("asking changed what the loop remembers from %+v to %+v", before, after)
		}
	})
}
