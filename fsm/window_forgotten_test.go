package fsm

import (
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/oldids"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	weekend       = 64 * time.Hour
	mayBeRepeated = typesv1.Reason_REASON_OUTCOME_UNKNOWN
)

// queuedBegin returns the beginning of an order whose request id is made now.
func (l *log) queuedBegin(id string) *statev1.Command {
	return initCommand(Key{"default", id}, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: requestID(l.now, 1)})
}

// comeAndGo begins and deletes an order, and returns its beginning.
func (l *log) comeAndGo(id string) *statev1.Command {
	begin := l.queuedBegin(id)
	l.do(begin)
	l.do(deleteCommand(Key{"default", id}, &statev1.DeleteInstance{RequestId: requestID(l.now, 2)}))
	return begin
}

// pass lets time pass, and continues from a snapshot.
func (l *log) pass(d time.Duration) {
	l.now = l.now.Add(d)
	l.entry()
	l.continueIn(NewShard())
}

func (l *log) wantStep(id, want string) {
	l.Helper()
	if got := l.stepAs(id); got != want {
		l.Errorf("%s: %s, not %s", id, got, want)
	}
}

func TestQueuedRequestsOutlastAWeekendOnABusyShard(t *testing.T) {
	l, s := newOrders(t, learning)
	begin := l.queuedBegin(key1.ID)
	first, second := requestID(l.now, 2), requestID(l.now, 3)
	l.now = l.now.Add(time.Hour)
	for i := range oldids.MaxListed - 2 {
		s.retention.gone.Add(goneHash(Key{"default", numbered("other", i)}), l.now.UnixNano(), l.now.UnixNano())
	}
	deleted, erased := l.comeAndGo("deleted"), l.queuedBegin("erased")
	l.do(erased)
	l.do(eraseCommand(1, "erased"))
	l.pass(weekend)

	l.refused(mayBeRepeated, deleted)
	l.refused(mayBeRepeated, erased)
	l.do(stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: second, After: []string{first}}))
	l.do(begin)
	res := l.do(stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: first})).(*StepResult)
	if res.Ref.Seq != 2 || len(res.Released()) != 1 {
		t.Errorf("a step has not waited for its old cause: %+v", res)
	}
	l.wantStep(first, "duplicate")
	l.wantStep(second, "duplicate")
}

// Once the list has lost a window, only an instance that is older than an id can vouch for it.
func TestOldRequestsBeyondTheList(t *testing.T) {
	for _, c := range []struct {
		others int
		wait   time.Duration
	}{{oldids.MaxListed, 0}, {0, oldids.ListedFor}} {
		l, _ := newOrders(t, learning)
		l.do(l.queuedBegin(key1.ID))
		l.now = l.now.Add(time.Hour)
		queued, deleted := requestID(l.now, 2), l.comeAndGo("again")
		l.pass(weekend)
		for range c.others {
			l.m.(*Shard).retention.gone.Add(0, l.now.UnixNano(), l.now.UnixNano())
		}
		l.pass(c.wait)
		if n := len(l.m.(*Shard).retention.gone.Listed); n != c.others {
			t.Errorf("%d windows are listed, not %d", n, c.others)
		}
		l.wantStep(queued, "applied")
		l.refused(mayBeRepeated, deleted)
		l.do(l.queuedBegin("again"))
		l.refused(mayBeRepeated, deleteCommand(Key{"default", "again"}, &statev1.DeleteInstance{RequestId: queued}))
	}
}

func TestOldRequestsAcrossAnUpgrade(t *testing.T) {
	l, _ := newOldOrders(t, learning)
	l.level = feature.OldRequests - 1
	l.do(l.queuedBegin(key1.ID))
	l.now = l.now.Add(time.Hour)
	queued, resent, deleted := requestID(l.now, 2), requestID(l.now, 3), l.comeAndGo("deleted")
	l.pass(weekend)
	l.wantStep(queued, outcomeUnknown)
	l.wantStep(oldids.SubstituteID(resent), "applied")
	erased := l.queuedBegin("erased")
	l.do(erased)
	l.do(eraseCommand(1, "erased"))
	fresh := initCommand(Key{"default", "fresh"}, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: requestID(l.now.Add(time.Minute), 1)})

	l.level = feature.OldRequests
	l.pass(time.Hour)
	l.pass(weekend)
	l.wantStep(queued, "applied")
	l.wantStep(resent, outcomeUnknown)
	l.refused(mayBeRepeated, deleted)
	l.refused(mayBeRepeated, erased)
	l.do(fresh)
}

func TestOldRequestsAfterARestore(t *testing.T) {
	l, s := newShardLog(t)
	for i, phase := range []statev1.RestorePhase{statev1.RestorePhase_RESTORE_PHASE_LOADING, statev1.RestorePhase_RESTORE_PHASE_COMPLETE} {
		r := &statev1.Restore{Revision: uint64(i + 1), Phase: phase, TimeUnixNano: base.UnixNano(), ForgottenThrough: base.Add(-time.Hour).UnixNano()}
		l.now = l.now.Add(weekend)
		l.do(&statev1.Command{Kind: &statev1.Command_FollowRestore{FollowRestore: r}})
	}
	for age, want := range map[time.Duration]bool{time.Hour: true, time.Minute: false} {
		if got := s.forgotten(key1, nil, requestID(base.Add(-age), 1)); got != want {
			t.Errorf("an id from %s before the backup counts as forgotten: %t", age, got)
		}
	}
}

func TestAnOldRequestOfAFastClockIsNotAppliedTwice(t *testing.T) {
	for _, end := range []*statev1.Command{deleteCommand(key1, &statev1.DeleteInstance{}), eraseCommand(1, key1.ID)} {
		l, _ := newOrders(t, learning)
		begin := initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: requestID(l.now.Add(5*time.Hour), 1)})
		l.do(begin)
		l.do(end)
		l.pass(weekend)
		l.refused(mayBeRepeated, begin)
	}
}

func TestANewShardHasForgottenNothing(t *testing.T) {
	l, _ := newOrders(t, learning)
	l.do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: requestID(l.now.Add(-weekend), 1)}))
}
