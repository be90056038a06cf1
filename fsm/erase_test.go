package fsm

import (
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestShardErasesEveryMention(t *testing.T) {
	l, s := newOrders(t, sealed, payStep)
	key := func(id string) Key { return Key{Namespace: "default", ID: id} }
	ids := []string{"zelda-live", "zelda-deleted", "zelda-lost", "zelda-held"}
	for _, id := range []string{ids[0], ids[1], "other"} {
		l.Do(initCommand(key(id), &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: id + "/begin", Meta: map[string]string{"who": id}}))
	}
	for _, id := range ids[:3] {
		l.Do(stepCommand(key(id), "jump", "away", &statev1.Step{RequestId: id + "/jump", After: []string{id + "/cause"}}))
		l.Now = l.Now.Add(time.Hour)
		l.Do(&statev1.Command{Kind: &statev1.Command_EndHold{EndHold: &statev1.EndHold{Key: key(id).Proto()}}})
	}
	for _, c := range s.Cases(StepRef{}, 100) {
		l.Do(verdictCommand(c.Ref, &typesv1.Judgement{Verdict: not, SpecVersion: 1, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion}))
	}
	awaits := l.Do(stepCommand(key(ids[0]), "fall", "down", &statev1.Step{})).(*StepResult).Ref
	l.Do(deleteCommand(key(ids[1]), &statev1.DeleteInstance{}))
	l.Do(stepCommand(key(ids[3]), "pay", "paid", &statev1.Step{RequestId: "r", After: []string{"q"}}))
	if s.judge.Awaiting.Len() == 0 || s.judge.CatalogQueue.Len() == 0 || s.held.Len() == 0 || s.Lost(key(ids[2]), nil) == nil || l.Mentions("zelda-deleted/cause") == 0 {
		t.Fatal("the shard lacks a kind of record")
	}
	before, others, deviations := l.Mentions("zelda"), l.Mentions("other"), s.judge.Spec(orderKey).Deviations.Len()
	elsewhere := machinetest.EraseCommand(1, ids...)
	elsewhere.GetErase().Namespace = "shop"
	if l.Do(elsewhere); l.Mentions("zelda") != before {
		t.Fatal("an erasure has reached into another namespace")
	}
	l.DoBesideSnapshot(machinetest.EraseCommand(2, ids...))
	if l.Mentions("zelda") != 0 || l.Mentions("other") != others || s.live != 1 || s.judge.Spec(orderKey).Deviations.Len() != deviations {
		t.Fatalf("after the erasure:\n%q", machinetest.Dump(t, s))
	}
	if l.Do(verdictCommand(awaits, &typesv1.Judgement{Verdict: not})); s.Erased() != (ErasureMark{Number: 2, Index: l.Index}) || l.Mentions("zelda") != 0 {
		t.Errorf("after a late verdict in entry %d, the mark is %v", l.Index, s.Erased())
	}
	l.ContinueIn(NewShard())
}

func TestRetryDoesNotUndoErasure(t *testing.T) {
	l, _ := newOrders(t, learning)
	begin := initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "begin"})
	l.Do(begin)
	l.Do(machinetest.EraseCommand(1, key1.ID))
	s := NewShard()
	l.ContinueIn(s)
	if l.Refused(typesv1.Reason_REASON_OUTCOME_UNKNOWN, begin); s.Erased().Index != l.Index {
		t.Error("the entry of the retry would stay in the log")
	}
	l.Now = l.Now.Add(s.retention.requestWindow())
	l.Do(begin)
}

func TestErasureSparesLaterInstances(t *testing.T) {
	l, s := newOrders(t, learning)
	first := l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "a"})).(*StepResult).Ref
	l.Do(machinetest.EraseCommand(1, key1.ID))
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "b"}))
	matched := machinetest.EraseCommand(2, key1.ID)
	matched.GetErase().Instances[0].Incarnation = first.Incarnation
	for _, cmd := range []*statev1.Command{machinetest.EraseCommand(1, key1.ID), matched} {
		if l.Do(cmd); s.live != 1 || s.Erased().Index != l.Index {
			t.Errorf("%v: %d instances, mark %v", cmd, s.live, s.Erased())
		}
	}
}
