package fsm

import (
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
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
	return initCommand(Key{Namespace: "default", ID: id}, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(l.Now, 1)})
}

// comeAndGo begins and deletes an order, and returns its beginning.
func (l *log) comeAndGo(id string) *statev1.Command {
	begin := l.queuedBegin(id)
	l.Do(begin)
	l.Do(deleteCommand(Key{Namespace: "default", ID: id}, &statev1.DeleteInstance{RequestId: machinetest.RequestID(l.Now, 2)}))
	return begin
}

// pass lets time pass, and continues from a snapshot.
func (l *log) pass(d time.Duration) {
	l.Now = l.Now.Add(d)
	l.Entry()
	l.ContinueIn(NewShard())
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
	first, second := machinetest.RequestID(l.Now, 2), machinetest.RequestID(l.Now, 3)
	l.Now = l.Now.Add(time.Hour)
	for i := range oldids.MaxListed - 2 {
		s.retention.gone.Add(goneHash(Key{Namespace: "default", ID: machinetest.Numbered("other", i)}), l.Now.UnixNano(), l.Now.UnixNano())
	}
	deleted, erased := l.comeAndGo("deleted"), l.queuedBegin("erased")
	l.Do(erased)
	l.Do(machinetest.EraseCommand(1, "erased"))
	l.pass(weekend)

	l.Refused(mayBeRepeated, deleted)
	l.Refused(mayBeRepeated, erased)
	l.Do(stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: second, After: []string{first}}))
	l.Do(begin)
	res := l.Do(stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: first})).(*StepResult)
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
		l.Do(l.queuedBegin(key1.ID))
		l.Now = l.Now.Add(time.Hour)
		queued, deleted := machinetest.RequestID(l.Now, 2), l.comeAndGo("again")
		l.pass(weekend)
		for range c.others {
			l.Machine.(*Shard).retention.gone.Add(0, l.Now.UnixNano(), l.Now.UnixNano())
		}
		l.pass(c.wait)
		if n := len(l.Machine.(*Shard).retention.gone.Listed); n != c.others {
			t.Errorf("%d windows are listed, not %d", n, c.others)
		}
		l.wantStep(queued, "applied")
		l.Refused(mayBeRepeated, deleted)
		l.Do(l.queuedBegin("again"))
		l.Refused(mayBeRepeated, deleteCommand(Key{Namespace: "default", ID: "again"}, &statev1.DeleteInstance{RequestId: queued}))
	}
}

func TestOldRequestsAcrossAnUpgrade(t *testing.T) {
	l, _ := newOldOrders(t, learning)
	l.Level = feature.OldRequests - 1
	l.Do(l.queuedBegin(key1.ID))
	l.Now = l.Now.Add(time.Hour)
	queued, resent, deleted := machinetest.RequestID(l.Now, 2), machinetest.RequestID(l.Now, 3), l.comeAndGo("deleted")
	l.pass(weekend)
	l.wantStep(queued, outcomeUnknown)
	l.wantStep(oldids.SubstituteID(resent), "applied")
	erased := l.queuedBegin("erased")
	l.Do(erased)
	l.Do(machinetest.EraseCommand(1, "erased"))
	fresh := initCommand(Key{Namespace: "default", ID: "fresh"}, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(l.Now.Add(time.Minute), 1)})

	l.Level = feature.OldRequests
	l.pass(time.Hour)
	l.pass(weekend)
	l.wantStep(queued, "applied")
	l.wantStep(resent, outcomeUnknown)
	l.Refused(mayBeRepeated, deleted)
	l.Refused(mayBeRepeated, erased)
	l.Do(fresh)
}

func TestOldRequestsAfterARestore(t *testing.T) {
	l, s := newShardLog(t)
	for i, phase := range []statev1.RestorePhase{statev1.RestorePhase_RESTORE_PHASE_LOADING, statev1.RestorePhase_RESTORE_PHASE_COMPLETE} {
		r := &statev1.Restore{Revision: uint64(i + 1), Phase: phase, TimeUnixNano: base.UnixNano(), ForgottenThrough: base.Add(-time.Hour).UnixNano()}
		l.Now = l.Now.Add(weekend)
		l.Do(&statev1.Command{Kind: &statev1.Command_FollowRestore{FollowRestore: r}})
	}
	for age, want := range map[time.Duration]bool{time.Hour: true, time.Minute: false} {
		if got := s.forgotten(key1, nil, machinetest.RequestID(base.Add(-age), 1)); got != want {
			t.Errorf("an id from %s before the backup counts as forgotten: %t", age, got)
		}
	}
}

func TestAnOldRequestOfAFastClockIsNotAppliedTwice(t *testing.T) {
	for _, end := range []*statev1.Command{deleteCommand(key1, &statev1.DeleteInstance{}), machinetest.EraseCommand(1, key1.ID)} {
		l, _ := newOrders(t, learning)
		begin := initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(l.Now.Add(5*time.Hour), 1)})
		l.Do(begin)
		l.Do(end)
		l.pass(weekend)
		l.Refused(mayBeRepeated, begin)
	}
}

func TestANewShardHasForgottenNothing(t *testing.T) {
	l, _ := newOrders(t, learning)
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(l.Now.Add(-weekend), 1)}))
}
