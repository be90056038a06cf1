package fsm

import (
	"testing"

	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Of two steps that were sent together, the second fails if another client took the place of the first, although it then
// has the right number. A repetition of both is answered, and one of which only the first was stored goes on.
func TestAStepBehindALostOneFails(t *testing.T) {
	l, _ := newOrders(t, sealed, model.Init("new"), payStep)
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "i"}))
	step := func(id string, seq uint64, behind string) *statev1.Command {
		return stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: id, ExpectedSeq: seq, Behind: behind})
	}
	l.Do(step("other", 2, ""))
	for _, c := range []*statev1.Command{step("a", 2, ""), step("b", 3, "a")} {
		if e := l.Refused(typesv1.Reason_REASON_SEQUENCE_MISMATCH, c); e.CurrentSeq != 2 {
			t.Errorf("the step %s got %+v", c.GetStep().GetRequestId(), e)
		}
	}
	for _, duplicate := range []bool{false, true} {
		for i, c := range []*statev1.Command{step("c", 3, ""), step("d", 4, "c"), step("e", 5, "d")} {
			if res := l.Do(c).(*StepResult); res.Ref.Seq != uint64(3+i) || res.Duplicate != duplicate {
				t.Errorf("duplicate %t: step %d got %+v", duplicate, i, res)
			}
		}
	}
	if res := l.Do(step("f", 6, "e")).(*StepResult); res.Duplicate {
		t.Errorf("a step behind a stored one got %+v", res)
	}
}

func TestALinkEndsWithItsEntry(t *testing.T) {
	l, s := newOrders(t, sealed, model.Init("new"), payStep)
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	step := func(link, needs uint64) *statev1.Command {
		cmd := stepCommand(key1, "pay", "paid", &statev1.Step{})
		cmd.Link, cmd.NeedsLink = link, needs
		return cmd
	}
	l.Entry(step(1, 0), step(2, 1))
	for _, res := range l.Entry(step(3, 2), step(0, 3)) {
		if res != (Result{}) {
			t.Errorf("a step without its link got %+v", res)
		}
	}
	if v, _ := s.Instance(key1); v.Seq != 3 {
		t.Errorf("the instance has %d steps, want 3", v.Seq)
	}
}
