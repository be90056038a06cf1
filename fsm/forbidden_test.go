package fsm

import (
	"bytes"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// newOwnNames returns a shard whose learned model begins in a state with a name of its own, with one instance.
func newOwnNames(t *testing.T, mode typesv1.ModelMode, more ...model.Transition) (*log, *Shard) {
	c := content(machinetest.Order(), append(more, model.Init("fresh"))...)
	var err error
	if c.FrontierTable, err = FrontierTableOf(machinetest.Order()); err != nil {
		t.Fatal(err)
	}
	l, s := newShardLog(t)
	l.Do(installCommand(orderKey, machinetest.Inline(t, c), mode, 1))
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, InitialState: "fresh"}))
	return l, s
}

func wantOneForbidden(t *testing.T, s *Shard) {
	t.Helper()
	list, counted := s.Deviations("default", ""), s.TakeActivity()[judge.TalliedSpec(orderKey)]
	if len(list) != 1 || list[0].Conformance != conformance.Forbidden || list[0].Count != 1 || counted.Forbidden != 1 {
		t.Errorf("listed are %+v, counted %+v", list, counted)
	}
}

func TestAForbiddenStepDuringAnAbortedSeal(t *testing.T) {
	for name, learned := range map[string][]model.Transition{"waits": nil, "learned before": {{From: "fresh", Action: "ship", To: "gone"}}} {
		t.Run(name, func(t *testing.T) {
			l, s := newOwnNames(t, learning, learned...)
			l.Do(modeCommand(orderKey, sealing, 2, 1))
			l.Do(stepCommand(key1, "ship", "gone", &statev1.Step{}))
			l.Do(modeCommand(orderKey, learning, 3, 1))
			wantOneForbidden(t, s)
		})
	}
}

func TestARunViolationOutlivesItsInstance(t *testing.T) {
	l, s := newOwnNames(t, sealed)
	res := l.Do(stepCommand(key1, "ship", "gone", &statev1.Step{})).(*StepResult)
	l.Do(deleteCommand(key1, &statev1.DeleteInstance{}))
	if err := s.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
		t.Fatal(err)
	}
	l.Do(verdictCommand(res.Ref, &typesv1.Judgement{Verdict: still, Reason: model.ReasonUnreachableSource, SpecVersion: 1, ModelVersion: 1}))
	wantOneForbidden(t, s)
}

func TestLostStepsStayWithTheirSpecification(t *testing.T) {
	l, s := newOwnNames(t, learning)
	l.Do(stepCommand(key1, "ship", "gone", &statev1.Step{RequestId: "b", After: []string{"a"}}))
	l.Do(deleteCommand(key1, &statev1.DeleteInstance{}))
	l.Now = l.Now.Add(time.Hour)
	l.Do(Due{Ref: StepRef{Key: key1}, Held: true}.Command())
	if own, other := s.Lost(key1, []string{"order"}), s.Lost(key1, []string{"other"}); len(own) != 1 || len(other) != 0 {
		t.Errorf("its callers see %v, and others %v", own, other)
	}
	l.Do(installCommand(SpecKey{Namespace: "default", Name: "other", Version: 1}, machinetest.Inline(t, content(machinetest.Order())), learning, 1))
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "other", SpecVersion: 1}))
	if lost := s.Lost(key1, nil); len(lost) != 0 {
		t.Errorf("an instance of another specification has %v", lost)
	}
}

func TestALostStepThatWaitsAgainIsNotLost(t *testing.T) {
	l, s := newOwnNames(t, sealed)
	pay := stepCommand(key1, "pay", "", &statev1.Step{RequestId: "b", After: []string{"a"}})
	l.Do(pay)
	l.Now = l.Now.Add(time.Hour)
	l.Do(Due{Ref: StepRef{Key: key1}, Held: true}.Command())
	before := s.Lost(key1, nil)
	l.Do(pay)
	if v, _ := s.Instance(key1); len(before) != 1 || len(v.Lost) != 0 || len(v.Held) != 1 {
		t.Errorf("lost were %v, and are %v; held are %v", before, v.Lost, v.Held)
	}
}
