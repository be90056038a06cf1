package fsm

import (
	"bytes"
	"testing"
	"time"

	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// newOwnNames returns a shard whose learned model begins in a state with a name of its own, with one instance.
func newOwnNames(t *testing.T, mode typesv1.ModelMode, more ...model.Transition) (*log, *Shard) {
	c := content(order(), append(more, model.Init("fresh"))...)
	var err error
	if c.FrontierTable, err = FrontierTableOf(order()); err != nil {
		t.Fatal(err)
	}
	l, s := newShardLog(t)
	l.do(installCommand(orderKey, inline(t, c), mode, 1))
	l.do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, InitialState: "fresh"}))
	return l, s
}

func wantOneForbidden(t *testing.T, s *Shard) {
	t.Helper()
	list, counted := s.Deviations("default", ""), s.TakeActivity()[TalliedSpec(orderKey)]
	if len(list) != 1 || list[0].Conformance != conformance.Forbidden || list[0].Count != 1 || counted.Forbidden != 1 {
		t.Errorf("listed are %+v, counted %+v", list, counted)
	}
}

func TestAForbiddenStepDuringAnAbortedSeal(t *testing.T) {
	for name, learned := range map[string][]model.Transition{"waits": nil, "learned before": {{From: "fresh", Action: "ship", To: "gone"}}} {
		t.Run(name, func(t *testing.T) {
			l, s := newOwnNames(t, learning, learned...)
			l.do(modeCommand(orderKey, sealing, 2, 1))
			l.do(stepCommand(key1, "ship", "gone", &statev1.Step{}))
			l.do(modeCommand(orderKey, learning, 3, 1))
			wantOneForbidden(t, s)
		})
	}
}

func TestARunViolationOutlivesItsInstance(t *testing.T) {
	l, s := newOwnNames(t, sealed)
	res := l.do(stepCommand(key1, "ship", "gone", &statev1.Step{})).(*StepResult)
	l.do(deleteCommand(key1, &statev1.DeleteInstance{}))
	if err := s.Restore(bytes.NewReader(dump(t, s))); err != nil {
		t.Fatal(err)
	}
	l.do(verdictCommand(res.Ref, &typesv1.Judgement{Verdict: still, Reason: model.ReasonUnreachableSource, SpecVersion: 1, ModelVersion: 1}))
	wantOneForbidden(t, s)
}

func TestLostStepsStayWithTheirSpecification(t *testing.T) {
	l, s := newOwnNames(t, learning)
	l.do(stepCommand(key1, "ship", "gone", &statev1.Step{RequestId: "b", After: []string{"a"}}))
	l.do(deleteCommand(key1, &statev1.DeleteInstance{}))
	l.now = l.now.Add(time.Hour)
	l.do(Due{Ref: StepRef{Key: key1}, Held: true}.Command())
	if own, other := s.Lost(key1, []string{"order"}), s.Lost(key1, []string{"other"}); len(own) != 1 || len(other) != 0 {
		t.Errorf("its callers see %v, and others %v", own, other)
	}
	l.do(installCommand(SpecKey{"default", "other", 1}, inline(t, content(order())), learning, 1))
	l.do(initCommand(key1, &statev1.InitInstance{Spec: "other", SpecVersion: 1}))
	if lost := s.Lost(key1, nil); len(lost) != 0 {
		t.Errorf("an instance of another specification has %v", lost)
	}
}

func TestALostStepThatWaitsAgainIsNotLost(t *testing.T) {
	l, s := newOwnNames(t, sealed)
	pay := stepCommand(key1, "pay", "", &statev1.Step{RequestId: "b", After: []string{"a"}})
	l.do(pay)
	l.now = l.now.Add(time.Hour)
	l.do(Due{Ref: StepRef{Key: key1}, Held: true}.Command())
	before := s.Lost(key1, nil)
	l.do(pay)
	if v, _ := s.Instance(key1); len(before) != 1 || len(v.Lost) != 0 || len(v.Held) != 1 {
		t.Errorf("lost were %v, and are %v; held are %v", before, v.Lost, v.Held)
	}
}
