package inproc

import (
	"fmt"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/catalog"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// wantCounted compares the number of deviations in the list of specifications.
func (d depot) wantCounted(when string, want uint32) {
	d.Helper()
	time.Sleep(5 * time.Second) // the shards hand their deviations to the catalog
	resp, err := d.cl.ListSpecifications(testContext(d))
	if err != nil {
		d.Fatal(err)
	}
	if resp.GetDeviations() != want || resp.GetSpecifications()[0].GetModel().GetDeviations() != want {
		d.Errorf("%s: want %d deviations, got %v", when, want, resp)
	}
}

func TestSpecificationsCountTheDeviationsThatStand(t *testing.T) {
	inDepot(t, 1, 1000, func(d depot) {
		reject := func(action, reason string) {
			_, err := d.cl.RejectDeviations(testContext(d), client.Review{
				Spec: "parcel", Owner: "depot", Reason: reason,
				Transitions: []*typesv1.Transition{{From: "new", Action: action, To: "packed"}},
			})
			if err != nil {
				d.Fatal(err)
			}
		}
		var late []func()
		for n := range 8 {
			late = append(late, d.sendsUnpacked(fmt.Sprint("p", n)))
		}
		d.cluster.Split(d, 3)
		for n := range 9 {
			id := fmt.Sprint("odd", n)
			mustInit(d.T, d.cl, "parcel", id)
			step(d.T, d.cl, id, []string{"wrap", "fold", "tape"}[n%3], "packed")
		}
		d.wantCounted("on several shards", 4)
		for _, pack := range late[1:] {
			pack()
		}
		d.wantCounted("while one step stands", 4)
		late[0]()
		d.wantCounted("after all steps of one are withdrawn", 3)
		reject("wrap", "wrong")
		d.wantCounted("after a rejection", 2)
		for n := range catalog.MaxModelEvents {
			reject("fold", fmt.Sprint("wrong ", n))
		}
		d.wantCounted("after that rejection has left the history", 1)
		d.sendsUnpacked("again")
		d.wantCounted("after the withdrawn one is back", 2)

		resp, err := d.cl.FindSpecifications(testContext(d), &spexv1.ListSpecificationsRequest{WithoutDeviations: true})
		if err != nil || len(resp.GetSpecifications()) != 1 {
			d.Fatalf("without deviations: %v: %v", resp, err)
		}
		if resp.GetDeviating()+resp.GetDeviations()+resp.GetSpecifications()[0].GetModel().GetDeviations() != 0 {
			d.Errorf("a list without deviations has a number of them: %v", resp)
		}
		_, err = d.cl.FindSpecifications(testContext(d), &spexv1.ListSpecificationsRequest{
			WithoutDeviations: true, Order: spexv1.SpecificationOrder_SPECIFICATION_ORDER_DEVIATIONS,
		})
		wantReason(d, err, typesv1.Reason_REASON_INVALID_ARGUMENT)
	})
}
