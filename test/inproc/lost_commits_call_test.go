package inproc

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// tillRelay makes the calls of a relay.
type tillRelay struct {
	*testing.T
	cl *client.Client
}

// delivers sends a step for each instance in a round. The request id is the action.
func (r tillRelay) delivers(round uint64, action, state string, ids ...string) {
	r.Helper()
	var steps []*spexv1.TransitionRequest
	for _, id := range ids {
		steps = append(steps, &spexv1.TransitionRequest{Id: id, Action: action, ToState: state, RequestId: action, Reading: &typesv1.Reading{Outbox: 7, Round: round}})
	}
	results, err := r.cl.TransitionBatch(r.Context(), steps)
	if err != nil || results[0].GetError() != nil {
		r.Fatal(results, err)
	}
}

// loses tells of the loss of one round, or of rows that it has spared. It returns the number of pages.
func (r tillRelay) loses(round uint64, kept ...*spexv1.KeptRow) (pages int) {
	r.Helper()
	loss := &typesv1.CommitLoss{Source: "outbox.till", Outbox: 7, KeptRound: round - 1, LastRound: round, Time: time.Now().UnixNano()}
	for token := ""; pages == 0 || token != ""; pages++ {
		resp, err := r.cl.MarkLostCommits(r.Context(), &spexv1.MarkLostCommitsRequest{Loss: loss, Kept: kept, PageToken: token})
		if err != nil {
			r.Fatal(err)
		}
		token = resp.GetNextPageToken()
	}
	return pages
}

// wantLost compares the marked instances, and the counts of their lines.
func (r tillRelay) wantLost(want ...string) {
	r.Helper()
	var got []string
	for in, err := range r.cl.List(r.Context(), client.ListFilter{Where: "lost_commit"}) {
		if err != nil {
			r.Fatal(err)
		}
		got = append(got, in.GetId())
	}
	slices.Sort(got)
	list, err := r.cl.FindDeviations(r.Context(), &spexv1.ListDeviationsRequest{})
	counted := 0
	for _, b := range list.GetBlindSpots() {
		if b.GetKind() == triage.LostCommit {
			counted += int(b.GetCount())
		}
	}
	if err != nil || !slices.Equal(got, want) || counted != len(want) {
		r.Errorf("%d instances are marked and %d counted, want %d: %.200s, %v", len(got), counted, len(want), fmt.Sprint(got), err)
	}
}

func TestALossReachesEveryPageOfEveryShard(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		r := tillRelay{t, Start(t, Options{Nodes: 1, Replicas: 1, Shards: 2}).Client()}
		if _, err := r.cl.ApplyYAML(t.Context(), "parcel.yaml", []byte(parcelSpec)); err != nil {
			t.Fatal(err)
		}
		var ids []string
		var beginnings sync.WaitGroup
		for n := range 220 { // one of ten instances takes a step
			ids = append(ids, fmt.Sprintf("p%03d0", n))
			beginnings.Go(func() {
				for i := range 10 {
					if _, err := r.cl.Init(t.Context(), "parcel", fmt.Sprintf("p%03d%d", n, i)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		beginnings.Wait()
		r.delivers(1, "pack", "", ids[:5]...)
		r.delivers(3, "pack", "", ids[5:10]...)
		r.delivers(2, "pack", "", ids[10:]...)
		kept := []*spexv1.KeptRow{{Id: "unknown", RequestId: "pack"}, {Id: ids[20], RequestId: "another row"}}
		for _, id := range ids[10:20] {
			kept = append(kept, &spexv1.KeptRow{Id: id, RequestId: "pack"})
		}
		r.loses(2, kept...)
		r.wantLost()
		for range 2 {
			if pages := r.loses(2); pages < 2 {
				t.Errorf("the loss has %d page", pages)
			}
			r.wantLost(ids[20:]...)
		}
	})
}

func TestATokenMarksNoLossOfAnotherSpecification(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		admin, carts, loans := twoTeams(t)
		all := tillRelay{t, admin}
		mustInit(t, admin, "cart", "c")
		mustInit(t, admin, "loan", "l")
		all.delivers(2, "ping", "right", "c", "l")
		tillRelay{t, carts}.loses(2, &spexv1.KeptRow{Id: "l", RequestId: "ping"})
		tillRelay{t, carts}.loses(2)
		all.wantLost("c")
		tillRelay{t, loans}.loses(2)
		all.wantLost("c", "l")
	})
}

func TestEachLossOfCommitsIsTold(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		r := tillRelay{d.T, d.cl}
		for n, id := range []string{"first", "second"} {
			mustInit(d.T, d.cl, "parcel", id)
			r.delivers(uint64(n+1), "pack", "", id)
			r.loses(uint64(n + 1))
			time.Sleep(20 * time.Second)
			got := d.hook.received()
			if len(got) != n+1 || got[n].Data.Instance != id || !strings.Contains(got[n].Data.Text, `"outbox.till" has lost commits`) {
				d.Fatalf("the messages are %+v", got)
			}
			_, err := d.cl.MarkDeviations(d.Context(), &spexv1.MarkDeviationsRequest{Ids: []string{got[n].Data.Deviation}, State: triage.Fixed})
			if err != nil {
				d.Fatal(err)
			}
		}
	})
}
