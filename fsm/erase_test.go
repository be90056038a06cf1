package fsm

import (
	"bytes"
	"testing"
	"time"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func eraseCommand(number uint64, ids ...string) *statev1.Command {
	e := &statev1.Erasure{Number: number, Namespace: "default"}
	for _, id := range ids {
		e.Instances = append(e.Instances, &statev1.ErasedInstance{Id: id})
	}
	return &statev1.Command{Kind: &statev1.Command_Erase{Erase: e}}
}

func (l *log) mentions(text string) int { return bytes.Count(dump(l, l.m), []byte(text)) }

// continueIn goes on with another machine, which gets a snapshot.
func (l *log) continueIn(m applier) {
	l.Helper()
	if err := m.Restore(bytes.NewReader(dump(l, l.m))); err != nil || hash(l, m) != hash(l, l.m) {
		l.Fatalf("the snapshot does not restore the state: %v", err)
	}
	l.m = m
}

// doBesideSnapshot applies a command, which must not change a snapshot that is being written.
func (l *log) doBesideSnapshot(cmd *statev1.Command) {
	l.Helper()
	want, view := hash(l, l.m), l.m.Snapshot()
	defer view.Release()
	l.do(cmd)
	if _, got, err := HashOf(view); err != nil || got != want {
		l.Fatalf("the command has changed an earlier snapshot: %v", err)
	}
}

func TestShardErasesEveryMention(t *testing.T) {
	l, s := newOrders(t, sealed, payStep)
	key := func(id string) Key { return Key{"default", id} }
	ids := []string{"zelda-live", "zelda-deleted", "zelda-lost", "zelda-held"}
	for _, id := range []string{ids[0], ids[1], "other"} {
		l.do(initCommand(key(id), &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: id + "/begin", Meta: map[string]string{"who": id}}))
	}
	for _, id := range ids[:3] {
		l.do(stepCommand(key(id), "jump", "away", &statev1.Step{RequestId: id + "/jump", After: []string{id + "/cause"}}))
		l.now = l.now.Add(time.Hour)
		l.do(&statev1.Command{Kind: &statev1.Command_EndHold{EndHold: &statev1.EndHold{Key: key(id).Proto()}}})
	}
	for _, c := range s.Cases(StepRef{}, 100) {
		l.do(verdictCommand(c.Ref, &typesv1.Judgement{Verdict: not, SpecVersion: 1, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion}))
	}
	awaits := l.do(stepCommand(key(ids[0]), "fall", "down", &statev1.Step{})).(*StepResult).Ref
	l.do(deleteCommand(key(ids[1]), &statev1.DeleteInstance{}))
	l.do(stepCommand(key(ids[3]), "pay", "paid", &statev1.Step{RequestId: "r", After: []string{"q"}}))
	if s.judge.Awaiting.Len() == 0 || s.judge.CatalogQueue.Len() == 0 || s.held.Len() == 0 || s.Lost(key(ids[2]), nil) == nil || l.mentions("zelda-deleted/cause") == 0 {
		t.Fatal("the shard lacks a kind of record")
	}
	before, others, deviations := l.mentions("zelda"), l.mentions("other"), s.judge.Spec(orderKey).Deviations.Len()
	elsewhere := eraseCommand(1, ids...)
	elsewhere.GetErase().Namespace = "shop"
	if l.do(elsewhere); l.mentions("zelda") != before {
		t.Fatal("an erasure has reached into another namespace")
	}
	l.doBesideSnapshot(eraseCommand(2, ids...))
	if l.mentions("zelda") != 0 || l.mentions("other") != others || s.live != 1 || s.judge.Spec(orderKey).Deviations.Len() != deviations {
		t.Fatalf("after the erasure:\n%q", dump(t, s))
	}
	if l.do(verdictCommand(awaits, &typesv1.Judgement{Verdict: not})); s.Erased() != (ErasureMark{2, l.index}) || l.mentions("zelda") != 0 {
		t.Errorf("after a late verdict in entry %d, the mark is %v", l.index, s.Erased())
	}
	l.continueIn(NewShard())
}

func TestRetryDoesNotUndoErasure(t *testing.T) {
	l, _ := newOrders(t, learning)
	begin := initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "begin"})
	l.do(begin)
	l.do(eraseCommand(1, key1.ID))
	s := NewShard()
	l.continueIn(s)
	if l.refused(typesv1.Reason_REASON_OUTCOME_UNKNOWN, begin); s.Erased().Index != l.index {
		t.Error("the entry of the retry would stay in the log")
	}
	l.now = l.now.Add(s.retention.requestWindow())
	l.do(begin)
}

func TestErasureSparesLaterInstances(t *testing.T) {
	l, s := newOrders(t, learning)
	first := l.do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "a"})).(*StepResult).Ref
	l.do(eraseCommand(1, key1.ID))
	l.do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "b"}))
	matched := eraseCommand(2, key1.ID)
	matched.GetErase().Instances[0].Incarnation = first.Incarnation
	for _, cmd := range []*statev1.Command{eraseCommand(1, key1.ID), matched} {
		if l.do(cmd); s.live != 1 || s.Erased().Index != l.index {
			t.Errorf("%v: %d instances, mark %v", cmd, s.live, s.Erased())
		}
	}
}

func TestCatalogErasesAfterAllShards(t *testing.T) {
	l, _ := newFormed(t, 2)
	handOver := func(action string) *typesv1.Transition {
		step := &typesv1.Transition{From: "new", Action: action, To: "away"}
		l.do(reportCommand(1, []*statev1.OutboxItem{{Spec: orderKey.Proto(), Transition: step, Deviation: &statev1.Deviation{Verdict: not, First: StepRef{Key: Key{"default", "zelda"}}.Proto()}}}))
		return step
	}
	l.do(&statev1.Command{Principal: "ann", Kind: &statev1.Command_RejectDeviations{RejectDeviations: &statev1.RejectDeviations{
		Spec: orderKey.Proto(), Transitions: []*typesv1.Transition{handOver("jump")}, Owner: "ann", Reason: "seen at zelda.",
	}}})
	seen := &statev1.Seen{LastInstance: "zelda", Finding: "60 <= 50 is false"}
	note := &statev1.Command{Kind: &statev1.Command_KeepNote{KeepNote: &statev1.Note{Name: notifyNote, Value: marshal(t, &statev1.NotifyState{Topics: []*statev1.Topic{
		{Namespace: "default", Explanation: "waited for zelda-pay", Seen: seen, Message: &statev1.NotifyMessage{Seen: seen}}, {Seen: seen},
		{Seen: &statev1.Seen{LastInstance: "other", Finding: "for the customer zelda"}},
	}})}}}
	l.do(note)
	number := l.do(eraseCommand(0, "zelda")).(*CatalogResult).Version
	confirm := func(shard uint32) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_ReportShard{ReportShard: &statev1.ReportShard{Shard: shard, Erasure: number}}}
	}
	l.entry(confirm(1), confirm(1), reportCommand(2, nil))
	c := NewCatalog()
	l.continueIn(c)
	if finished, pending := c.Erasures(); finished != 0 || len(pending) != 1 {
		t.Fatalf("before the last shard: %d, %v", finished, pending)
	}
	wantErased := func(when string) {
		t.Helper()
		if l.mentions("zelda") != 0 || l.mentions("is false") != 0 || l.mentions("seen at (erased).") != 3 || c.Erased() != (ErasureMark{number, l.index}) {
			t.Fatalf("%s, in entry %d: %v\n%q", when, l.index, c.Erased(), dump(t, c))
		}
	}
	l.doBesideSnapshot(confirm(2))
	wantErased("after the last shard")
	handOver("fall")
	wantErased("after a late report")
	l.refused(typesv1.Reason_REASON_UNAVAILABLE, note)
	wantErased("after a late note")
	l.continueIn(NewCatalog())
	for range maxPendingErasures {
		l.do(eraseCommand(0))
	}
	l.refused(typesv1.Reason_REASON_LIMIT_EXCEEDED, eraseCommand(0))
}

func TestErasureReplacesWholeWords(t *testing.T) {
	e := NewEraser(eraseCommand(0, "o-1", "erased").GetErase())
	if got, want := e.Text("o-1, o-17, no-1, o-1-b (o-1)"), "(erased), o-17, no-1, o-1-b ((erased))"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
