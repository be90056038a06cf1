package triage

import (
	"slices"
	"testing"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestADeviationIsBackForMonitorsOnceThatHasSettled(t *testing.T) {
	for through, want := range map[int]string{0: Fixed, 12: Back} {
		w := newWorld()
		w.req.Settling, w.Checked[0].SettledUntil = &spexv1.Settling{AwaitThrough: at(through)}, at(10)
		w.happens(broken, 2)
		w.marks(Fixed, 3)
		w.happens(broken, 11).Unsettled = 1
		if resp := w.list(); resp.GetList()[0].GetState() != want || (len(resp.GetBlindSpots()) > 0) != (want == Back) {
			t.Errorf("awaiting until %d: %v", through, resp)
		}
	}
}

func TestPartsOfASplitShardNetOut(t *testing.T) {
	w := newWorld()
	w.Checked[1].WithdrawnSteps, w.Checked[1].WithdrawnInstances = 3, 1
	w.BlindSpots = []*spexv1.BlindSpot{{Kind: OrderUnknown, Spec: "order", Total: 3}, {Kind: OrderUnknown, Spec: "order", Count: 1}}
	w.happens(broken, 2).Occurrences = []*spexv1.Occurrence{{Instance: "a", Seq: 2, Time: at(2)}}
	child := w.happens(broken, 5)
	child.Withdrawn, child.Occurrences = 1, []*spexv1.Occurrence{{Instance: "a", Seq: 2, Time: at(5)}, {Instance: "a", Seq: 2, Time: at(5), Withdrawn: true}}
	w.req.Occurrences = 5
	resp := w.list()
	if got, want := resp.GetSummary().GetHeadline(), "1 deviation in 1,201 steps of 309 instances; 2 instances with steps in an unknown order"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := resp.GetList()[0].GetOccurrences(); len(got) != 1 || nanos(got[0].GetTime()) != nanos(at(5)) || resp.GetBlindSpots()[0].GetWhere() != "order_unknown" {
		t.Errorf("the list is %v", resp)
	}

	w = newWorld()
	w.BlindSpots = []*spexv1.BlindSpot{{Kind: OrderUnknown, Spec: "order", Total: 1}, {Kind: OrderUnknown, Spec: "order", Count: 1}}
	if slices.ContainsFunc(w.list().GetBlindSpots(), func(b *spexv1.BlindSpot) bool { return b.GetKind() == OrderUnknown }) {
		t.Error("the line stays without an instance")
	}
}
