package catalog

import (
	"testing"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestCatalogErasesAfterAllShards(t *testing.T) {
	l, _ := newFormed(t, 2)
	handOver := func(action string) *typesv1.Transition {
		step := &typesv1.Transition{From: "new", Action: action, To: "away"}
		l.Do(machinetest.ReportCommand(1, []*statev1.OutboxItem{{Spec: orderKey.Proto(), Transition: step, Deviation: &statev1.Deviation{Verdict: not, First: machine.StepRef{Key: machine.Key{Namespace: "default", ID: "zelda"}}.Proto()}}}))
		return step
	}
	l.Do(&statev1.Command{Principal: "ann", Kind: &statev1.Command_RejectDeviations{RejectDeviations: &statev1.RejectDeviations{
		Spec: orderKey.Proto(), Transitions: []*typesv1.Transition{handOver("jump")}, Owner: "ann", Reason: "seen at zelda.",
	}}})
	seen := &statev1.Seen{LastInstance: "zelda", Finding: "60 <= 50 is false"}
	note := &statev1.Command{Kind: &statev1.Command_KeepNote{KeepNote: &statev1.Note{Name: notificationsNoteName, Value: machinetest.Marshal(t, &statev1.NotifyState{Topics: []*statev1.Topic{
		{Namespace: "default", Explanation: "waited for zelda-pay", Seen: seen, Message: &statev1.NotifyMessage{Seen: seen}}, {Seen: seen},
		{Seen: &statev1.Seen{LastInstance: "other", Finding: "for the customer zelda"}},
	}})}}}
	l.Do(note)
	number := l.Do(machinetest.EraseCommand(0, "zelda")).(*Result).Version
	confirm := func(shard uint32) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_ReportShard{ReportShard: &statev1.ReportShard{Shard: shard, Erasure: number}}}
	}
	l.Entry(confirm(1), confirm(1), machinetest.ReportCommand(2, nil))
	c := New()
	l.ContinueIn(c)
	if finished, pending := c.Erasures(); finished != 0 || len(pending) != 1 {
		t.Fatalf("before the last shard: %d, %v", finished, pending)
	}
	wantErased := func(when string) {
		t.Helper()
		if l.Mentions("zelda") != 0 || l.Mentions("is false") != 0 || l.Mentions("seen at (erased).") != 3 || c.Erased() != (machine.ErasureMark{Number: number, Index: l.Index}) {
			t.Fatalf("%s, in entry %d: %v\n%q", when, l.Index, c.Erased(), machinetest.Dump(t, c))
		}
	}
	l.DoBesideSnapshot(confirm(2))
	wantErased("after the last shard")
	handOver("fall")
	wantErased("after a late report")
	l.Refused(typesv1.Reason_REASON_UNAVAILABLE, note)
	wantErased("after a late note")
	l.ContinueIn(New())
	for range maxPendingErasures {
		l.Do(machinetest.EraseCommand(0))
	}
	l.Refused(typesv1.Reason_REASON_LIMIT_EXCEEDED, machinetest.EraseCommand(0))
}

func TestErasureEmptiesTheFindingsOfNotifications(t *testing.T) {
	l, _ := newFormed(t, 1)
	topic := func(namespace, rule, finding string) *statev1.Topic {
		seen := &statev1.Seen{LastInstance: "o-1", Finding: finding}
		return &statev1.Topic{Namespace: namespace, Rule: rule, Seen: seen, Message: &statev1.NotifyMessage{Seen: seen}}
	}
	state := &statev1.NotifyState{Topics: []*statev1.Topic{topic("default", "own", "secret"), topic("shop", "own", "public"), topic("default", "", "public")}}
	l.Do(&statev1.Command{Kind: &statev1.Command_KeepNote{KeepNote: &statev1.Note{Name: notificationsNoteName, Value: machinetest.Marshal(t, state)}}})
	for _, c := range []struct {
		erasure *statev1.Command
		left    int
	}{{machinetest.EraseCommand(0, "nobody"), 2}, {machinetest.EraseEndedCommand(0, "default"), 0}} {
		number := l.Do(c.erasure).(*Result).Version
		l.ContinueIn(New())
		l.Do(&statev1.Command{Kind: &statev1.Command_ReportShard{ReportShard: &statev1.ReportShard{Shard: 1, Erasure: number}}})
		if l.Mentions("secret") != c.left || l.Mentions("public") != 4 || l.Mentions("o-1") != 6 {
			t.Errorf("after %v:\n%q", c.erasure, machinetest.Dump(t, l.Machine))
		}
	}
}
