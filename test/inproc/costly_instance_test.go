package inproc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// closeWeighings begins a parcel, and returns steps that two replicas take in turn, 20 ms apart.
func (d depot) closeWeighings(id string, n int) (steps []*spexv1.TransitionRequest) {
	d.did(id, time.Now().Add(-time.Minute), "begin", "pack", "send")
	for i := range n {
		steps = append(steps, &spexv1.TransitionRequest{
			Id: id, Action: "weigh", RequestId: fmt.Sprint("r", i),
			EventTime: timestamppb.New(time.Now().Add(time.Duration(i-n) * 20 * time.Millisecond)),
			Sender:    &typesv1.Sender{Service: "scales", Replica: fmt.Sprint(i % 2)},
		})
	}
	return steps
}

func TestAnotherInstancePassesABacklogOfCloseSteps(t *testing.T) {
	inDepot(t, 3, 0, func(d depot) {
		const backlog, inFirstEntry, inLaterEntries = 120, 12, 8
		steps := append(d.closeWeighings("busy", backlog), &spexv1.TransitionRequest{Id: "other", Spec: "parcel", Begins: true})
		results := d.batch(steps...)
		first := results[backlog].GetResponse().GetIndex()
		for i, result := range results[:backlog] {
			// No entry in between is spent on steps whose links were cut.
			want := first + uint64((i-inFirstEntry+inLaterEntries)/inLaterEntries)
			if got := result.GetResponse(); got.GetSeq() != uint64(4+i) || got.GetIndex() != want {
				d.Fatalf("step %d got %v, want entry %d", i, result, want)
			}
		}
	})
}

func TestAFailedStepStopsItsInstanceInLaterEntries(t *testing.T) {
	inDepot(t, 1, 0, func(d depot) {
		for failing := 10; failing < 26; failing++ {
			steps := d.closeWeighings(fmt.Sprint("busy-", failing), 40)
			steps[failing].RequestId, steps[failing].Action = "r0", "bill"
			for i, result := range d.batch(steps...) {
				stored, skipped := result.GetResponse() != nil, strings.Contains(outcomeOf(result), "skipped:true")
				if stored != (i < failing) || skipped != (i > failing) {
					d.Fatalf("step %d fails, and step %d got %v", failing, i, result)
				}
			}
		}
	})
}
