package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/verdict/oldids"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// stepAs sends one more step with a request id, and returns how it was answered.
func (l *log) stepAs(id string) string {
	l.Helper()
	res := l.Entry(stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: id}))[0]
	switch v, _ := res.Value.(*StepResult); {
	case res.Err != nil:
		return res.Err.Reason.String()
	case v.Duplicate:
		return "duplicate"
	}
	return "applied"
}

const outcomeUnknown = "REASON_OUTCOME_UNKNOWN"

// A full window forgets the oldest request. After that it answers every id that it may have forgotten with
// OUTCOME_UNKNOWN, and never applies such a request twice.
func TestWindowEvictsByCount(t *testing.T) {
	l, s := newOrders(t, learning)
	id := func(i int) string { return machinetest.RequestID(base.Add(time.Duration(i)*time.Millisecond), i) }
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: id(0)}))
	for i := range settings.MaxRemembered {
		l.Now = base.Add(time.Duration(i+1) * time.Millisecond)
		if got := l.stepAs(id(i + 1)); got != "applied" {
			t.Fatalf("step %d: %s", i+1, got)
		}
	}
	if n := s.loadRecord(key1).Window.Len(); n != settings.MaxRemembered {
		t.Fatalf("%d requests are remembered", n)
	}
	// The instance itself remembers the initialisation.
	res := l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: id(0)})).(*StepResult)
	if !res.Duplicate || res.Ref.Seq != 1 || res.Verdict != ok {
		t.Errorf("got %+v", res)
	}
	for _, c := range []struct{ id, want string }{
		{id(1), "duplicate"},
		{id(settings.MaxRemembered), "duplicate"},
		{machinetest.RequestID(base, 99), outcomeUnknown},                                        // as old as the one that is forgotten
		{machinetest.RequestID(base.Add(time.Millisecond), 99), "applied"},                       // pushes out id(1)
		{id(1), outcomeUnknown},                                                                  // which was applied
		{machinetest.RequestID(base.Add(time.Millisecond), 98), outcomeUnknown},                  // and one that may have been
		{id(2), "duplicate"},                                                                     //
		{machinetest.RequestID(base.Add(time.Millisecond), 99), "duplicate"},                     //
		{machinetest.RequestID(base.Add(time.Hour), 1), "applied"},                               // newer than all
		{"no-time-in-it", "applied"},                                                             //
		{"no-time-in-it", "duplicate"},                                                           //
		{machinetest.RequestID(base.Add(-settings.DedupeWindow-time.Second), 1), outcomeUnknown}, // older than the window
	} {
		if got := l.stepAs(c.id); got != c.want {
			t.Errorf("%s: %s, not %s", c.id, got, c.want)
		}
	}
	if v, _ := s.Instance(key1); v.Seq != 1+settings.MaxRemembered+3 {
		t.Errorf("seq %d", v.Seq)
	}
}

// After a day the window forgets a request, but never one of the last 64.
func TestWindowEvictsByTime(t *testing.T) {
	l, s := newOrders(t, learning)
	id := func(i int) string { return machinetest.RequestID(base.Add(time.Duration(i)*time.Minute), i) }
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "begin"}))
	for i := range 100 {
		l.Now = base.Add(time.Duration(i) * time.Minute)
		l.stepAs(id(i))
	}
	l.Now = base.Add(settings.DedupeWindow + 50*time.Minute)
	if got := l.stepAs(machinetest.RequestID(l.Now, 1)); got != "applied" {
		t.Fatal(got)
	}
	// At least the initialisation and the first 38 of 102 requests must have been forgotten; they were old
	// enough.
	if n := s.loadRecord(key1).Window.Len(); n != settings.MinRemembered {
		t.Fatalf("%d requests are remembered", n)
	}
	for i, want := range map[int]string{0: outcomeUnknown, 36: outcomeUnknown, 37: "duplicate", 49: "duplicate", 50: "duplicate", 99: "duplicate"} {
		if got := l.stepAs(id(i)); got != want {
			t.Errorf("request %d: %s, not %s", i, got, want)
		}
	}
	l.Now = base.Add(10 * settings.DedupeWindow)
	if got := l.stepAs(machinetest.RequestID(l.Now, 2)); got != "applied" {
		t.Fatal(got)
	}
	if got := l.stepAs(id(99)); got != "duplicate" {
		t.Errorf("one of the last 64: %s", got)
	}
}

// The steps of an instance push the request that began it out of the window. A
// late retry must not begin the instance again after it was deleted.
func TestDeletedInstanceRemembersItsInit(t *testing.T) {
	l, s := newOrders(t, learning)
	begin := initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "begin"})
	l.Do(begin)
	for i := range settings.MaxRemembered {
		l.stepAs(machinetest.Numbered("s", i))
	}
	if _, found := s.loadRecord(key1).Window.Find("begin"); found {
		t.Fatal("the window still holds the first request: the test tests nothing")
	}
	l.Do(deleteCommand(key1, &statev1.DeleteInstance{RequestId: "end"}))
	res := l.Do(begin).(*StepResult)
	if _, live := s.Instance(key1); live || !res.Duplicate || res.Ref.Incarnation != 2 || res.State != "new" || res.Verdict != ok {
		t.Errorf("live=%t, got %+v", live, res)
	}
	l.Refused(typesv1.Reason_REASON_REQUEST_ID_REUSED, initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "begin", InitialState: "x"}))
}

// A repeated request that named no initial state gets the one in which its instance began, also when the
// identifier has a newer instance.
func TestAnOldInitIsAnsweredWithItsState(t *testing.T) {
	for name, steps := range map[string]int{"in the window": 1, "remembered by the instance": settings.MaxRemembered} {
		l, _ := newOrders(t, learning)
		begin := initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "begin"})
		first := l.Do(begin).(*StepResult)
		for i := range steps {
			l.stepAs(machinetest.Numbered("s", i))
		}
		l.Do(deleteCommand(key1, &statev1.DeleteInstance{RequestId: "end"}))
		l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "again"}))
		again := l.Do(begin).(*StepResult)
		if !again.Duplicate || again.Ref != first.Ref || again.State != "new" || again.From != "" || again.Verdict != first.Verdict {
			t.Errorf("%s: %+v, and first %+v", name, again, first)
		}
	}
}

// The hash of the body distinguishes neighbouring fields and the kinds of requests.
func TestHashBody(t *testing.T) {
	s := NewShard()
	initHash := func(c *statev1.InitInstance) uint64 { return s.initBody(c).Hash }
	seen := map[uint64]int{}
	for i, h := range []uint64{
		requests.HashOf(requests.Step, "ab", "c"), requests.HashOf(requests.Step, "a", "bc"), requests.HashOf(requests.Step, "abc"), requests.HashOf(requests.Step, "abc", ""),
		requests.HashOf(requests.Delete, "ab", "c"), requests.HashOf(requests.Step), requests.HashOf(requests.Step, ""),
		initHash(&statev1.InitInstance{Spec: "a"}), initHash(&statev1.InitInstance{InitialState: "a"}), initHash(&statev1.InitInstance{EventTime: 1}),
		initHash(&statev1.InitInstance{Meta: map[string]string{"a": "b"}}), initHash(&statev1.InitInstance{Meta: map[string]string{"b": "a"}}),
	} {
		if other, found := seen[h]; found {
			t.Errorf("%d and %d are the same", i, other)
		}
		seen[h] = i
	}
	if initHash(&statev1.InitInstance{Spec: "a", SpecVersion: 1}) != initHash(&statev1.InitInstance{Spec: "a", SpecVersion: 2}) {
		t.Error("a retry that meets a newer version is refused")
	}
}

func TestRequestTime(t *testing.T) {
	if ms, found := requests.TimeOf(machinetest.RequestID(base, 7)); !found || ms != base.UnixMilli() {
		t.Errorf("got %d, %t", ms, found)
	}
	for _, id := range []string{"", "x", "9b2f6c1e-53c4-4c1b-8a57-0123456789ab", "019b7bca-1580-7000-8000-00000000000"} {
		if _, found := requests.TimeOf(id); found {
			t.Errorf("%q has a time", id)
		}
	}
}

// Requests that a leader of the previous feature level stored stay answered. Their hash included the time of
// the event, and a passed expected_seq with the same step counted as done.
func TestRequestsOfTheLevelBefore(t *testing.T) {
	l, s := newOldOrders(t, sealed, model.Init("new"), payStep)
	pay := stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: "s", EventTime: 7, ExpectedSeq: 2})
	same := stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: "other", ExpectedSeq: 2})
	at := func(level uint32, cmd *statev1.Command) machine.Result {
		l.Index++
		res, err := s.Apply(l.Index, machinetest.Marshal(t, &statev1.Entry{FeatureLevel: level, TimeUnixNano: l.Now.UnixNano(), Commands: []*statev1.Command{cmd}}))
		if err != nil {
			t.Fatal(err)
		}
		return res[0]
	}
	at(feature.Causes-1, initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "i", EventTime: 5}))
	first := at(feature.Causes-1, pay).Value.(*StepResult)
	if res, found := at(feature.Causes-1, same).Value.(*StepResult); !found || !res.Duplicate || res.Ref != first.Ref {
		t.Errorf("before the level, the place of a step that has passed got %+v", res)
	}
	if res := at(feature.Causes, same); refusal.ReasonOf(machinetest.AsErr(res)) != typesv1.Reason_REASON_SEQUENCE_MISMATCH {
		t.Errorf("from the level on it got %s", describe(res))
	}
	for _, again := range []*statev1.Command{pay, initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "i", EventTime: 5})} {
		if res, found := at(feature.Causes, again).Value.(*StepResult); !found || !res.Duplicate {
			t.Errorf("a request that was stored before the level got %+v", res)
		}
	}
}

// A replay that is repeated after its ids were forgotten still stores nothing twice.
func TestForgottenPlaces(t *testing.T) {
	l, _ := newOrders(t, sealed, model.Init("new"), payStep)
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "1"}))
	step := func(id string, seq int) *statev1.Command {
		return stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: id, ExpectedSeq: uint64(seq)})
	}
	const last = settings.MaxRemembered + 10
	for seq := 2; seq <= last; seq++ {
		l.Do(step(fmt.Sprint(seq), seq))
	}
	if res := l.Do(step("2", 2)).(*StepResult); !res.Duplicate || res.Ref.Seq != 2 {
		t.Errorf("a repetition got %+v", res)
	}
	l.Refused(typesv1.Reason_REASON_SEQUENCE_MISMATCH, step(machinetest.RequestID(l.Now, 1), 2)) // it is new, by its time
	l.Refused(typesv1.Reason_REASON_SEQUENCE_MISMATCH, step("another", last))                    // this place is remembered
}

// A client whose clock is a minute ahead fills the window. The requests of others are applied all the same, and its own
// are still not applied twice, also after a snapshot. Entries of the level before keep their rule.
func TestWindowAndAFastClock(t *testing.T) {
	for _, level := range []uint32{feature.FastClocks - 1, feature.FastClocks} {
		l, s := newOldOrders(t, learning)
		send := func(id string) string {
			l.Index++
			cmd := stepCommand(key1, "pay", "paid", &statev1.Step{RequestId: id})
			res, err := s.Apply(l.Index, machinetest.Marshal(t, &statev1.Entry{FeatureLevel: level, TimeUnixNano: l.Now.UnixNano(), Commands: []*statev1.Command{cmd}}))
			if err != nil {
				t.Fatal(err)
			}
			if v, ok := res[0].Value.(*StepResult); ok {
				return map[bool]string{true: "duplicate", false: "applied"}[v.Duplicate]
			}
			return res[0].Err.Reason.String()
		}
		l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "begin"}))
		fast := func(i int) string { return machinetest.RequestID(l.Now.Add(time.Minute), i) }
		for i := range settings.MaxRemembered + 100 {
			l.Now = l.Now.Add(time.Millisecond)
			if got := send(fast(i)); got != "applied" {
				t.Fatalf("fast request %d: %s", i, got)
			}
		}
		first := machinetest.RequestID(l.Now.Add(time.Minute-(settings.MaxRemembered+99)*time.Millisecond), 0)
		want := map[bool]string{true: "applied", false: outcomeUnknown}[level == feature.FastClocks]
		if got := send(machinetest.RequestID(l.Now, 1)); got != want {
			t.Errorf("level %d: a correct request: %s, want %s", level, got, want)
		}
		restored := NewShard()
		if err := restored.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
			t.Fatal(err)
		}
		s = restored
		for _, later := range []time.Duration{0, 59 * time.Second, time.Minute} {
			l.Now = l.Now.Add(later)
			if got := send(first); got != outcomeUnknown {
				t.Errorf("level %d: a late repetition: %s", level, got)
			}
		}
	}
}

const (
	weekend       = 64 * time.Hour
	mayBeRepeated = typesv1.Reason_REASON_OUTCOME_UNKNOWN
)

// queuedBegin returns the beginning of an order whose request id is made now.
func (l *log) queuedBegin(id string) *statev1.Command {
	return initCommand(machine.Key{Namespace: "default", ID: id}, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(l.Now, 1)})
}

// comeAndGo begins and deletes an order, and returns its beginning.
func (l *log) comeAndGo(id string) *statev1.Command {
	begin := l.queuedBegin(id)
	l.Do(begin)
	l.Do(deleteCommand(machine.Key{Namespace: "default", ID: id}, &statev1.DeleteInstance{RequestId: machinetest.RequestID(l.Now, 2)}))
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
		s.retention.droppedWindows.Add(droppedWindowHash(machine.Key{Namespace: "default", ID: machinetest.Numbered("other", i)}), l.Now.UnixNano(), l.Now.UnixNano())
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
			l.Machine.(*Shard).retention.droppedWindows.Add(0, l.Now.UnixNano(), l.Now.UnixNano())
		}
		l.pass(c.wait)
		if n := len(l.Machine.(*Shard).retention.droppedWindows.Listed); n != c.others {
			t.Errorf("%d windows are listed, not %d", n, c.others)
		}
		l.wantStep(queued, "applied")
		l.Refused(mayBeRepeated, deleted)
		l.Do(l.queuedBegin("again"))
		l.Refused(mayBeRepeated, deleteCommand(machine.Key{Namespace: "default", ID: "again"}, &statev1.DeleteInstance{RequestId: queued}))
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
	fresh := initCommand(machine.Key{Namespace: "default", ID: "fresh"}, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(l.Now.Add(time.Minute), 1)})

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
		if got := s.mayHaveForgottenID(key1, nil, machinetest.RequestID(base.Add(-age), 1)); got != want {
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

func retentionCommand(s settings.Settings) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_SetRetention{SetRetention: s.Retention()}}
}

// A shorter window forgets earlier. A longer one does not bring back forgotten requests: these are refused and
// not applied again.
func TestTheRequestWindowShrinksAndGrows(t *testing.T) {
	l, s := newOrders(t, learning)
	began := l.Now
	id := func(n int) string { return machinetest.RequestID(l.Now, n) }
	first := id(1)
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: first}))
	l.Do(deleteCommand(key1, &statev1.DeleteInstance{RequestId: id(2)}))
	again := initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: first})

	l.Now = began.Add(2 * time.Hour)
	if r := l.Do(again).(*StepResult); !r.Duplicate {
		t.Fatal("a late retry after a delete began the instance again")
	}
	l.Do(retentionCommand(settings.Settings{RequestWindow: time.Hour}))
	l.Entry()
	if n := s.records.Len(); n != 0 {
		t.Fatalf("%d tombstones are left after the window became shorter", n)
	}
	l.Do(retentionCommand(settings.Settings{RequestWindow: 12 * time.Hour}))
	if !s.Follows(settings.Settings{RequestWindow: 12 * time.Hour, SpecVersions: 3}) || s.Follows(settings.Settings{}) {
		t.Errorf("the shard follows %+v", s.Retention())
	}
	l.Refused(typesv1.Reason_REASON_OUTCOME_UNKNOWN, again)
	// An id that was created after the newest forgotten one is new.
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(began.Add(time.Hour+time.Second), 3)}))
}

func TestTooManyTombstonesGoEarly(t *testing.T) {
	l, s := newOrders(t, learning)
	l.Do(retentionCommand(settings.Settings{Tombstones: settings.MinTombstones}))
	const many = settings.MinTombstones + 500
	var ids []string
	for i := range many {
		ids = append(ids, machinetest.RequestID(l.Now, i))
		l.Do(deleteCommand(machine.Key{Namespace: "default", ID: machinetest.Numbered("k", i)}, &statev1.DeleteInstance{RequestId: ids[i]}))
		l.Now = l.Now.Add(10 * time.Millisecond)
	}
	if n := s.records.Len(); n != many {
		t.Fatalf("%d tombstones of %d: the young ones have to stay", n, many)
	}
	l.Now = l.Now.Add(2 * settings.MinRequestWindow)
	for range 20 {
		l.Entry()
	}
	if n := s.records.Len(); n != settings.MinTombstones {
		t.Fatalf("%d tombstones are left, want %d", n, settings.MinTombstones)
	}
	// The oldest tombstones were dropped, and their requests are refused; the others are remembered.
	l.Refused(typesv1.Reason_REASON_OUTCOME_UNKNOWN, deleteCommand(machine.Key{Namespace: "default", ID: "k0"}, &statev1.DeleteInstance{RequestId: ids[0]}))
	if r := l.Do(deleteCommand(machine.Key{Namespace: "default", ID: machinetest.Numbered("k", many-1)}, &statev1.DeleteInstance{RequestId: ids[many-1]})).(*DeleteResult); !r.Duplicate {
		t.Error("a remembered request was applied again")
	}
}

// A request whose id carries no time is remembered for the whole window, however many tombstones there are.
func TestManyTombstonesDoNotBringBackADeletedInstance(t *testing.T) {
	l, s := newOrders(t, learning)
	l.Do(retentionCommand(settings.Settings{Tombstones: settings.MinTombstones}))
	began := l.Now
	again := initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "order-17-init"})
	l.Do(again)
	l.Do(deleteCommand(key1, &statev1.DeleteInstance{RequestId: machinetest.RequestID(l.Now, 0)}))
	for i := range settings.MinTombstones + 10 {
		l.Do(deleteCommand(machine.Key{Namespace: "default", ID: machinetest.Numbered("k", i)}, &statev1.DeleteInstance{RequestId: machinetest.RequestID(l.Now, i+1)}))
	}
	for _, at := range []time.Duration{settings.MinRequestWindow + time.Minute, settings.DedupeWindow - time.Second} {
		l.Now = began.Add(at)
		for range 5 {
			l.Entry()
		}
		if r := l.Do(again).(*StepResult); !r.Duplicate {
			t.Fatalf("the deleted instance was begun again after %s", at)
		}
	}
	if n := s.records.Len(); n != settings.MinTombstones {
		t.Fatalf("%d tombstones are left, want %d", n, settings.MinTombstones)
	}
	l.Now = began.Add(settings.DedupeWindow)
	for range 20 {
		l.Entry()
	}
	if n := s.records.Len(); n != 0 {
		t.Fatalf("%d tombstones are left after the window", n)
	}
}

// However the settings change, and whenever a replica is restored: no request is applied twice. Only a request
// whose id carries no time may be, once the window has passed.
func TestNoRequestIsAppliedTwice(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		l, s := newOrders(t, learning)
		type sent struct {
			cmd *statev1.Command
			at  time.Time // when it was applied, if its id does not say so
		}
		var all []sent
		outlive := func() { // what carries no time, and is as old as requests are remembered
			all = slices.DeleteFunc(all, func(c sent) bool {
				return !c.at.IsZero() && l.Now.Sub(c.at) >= s.retention.requestWindow()
			})
		}
		windows := []time.Duration{0, settings.MinRequestWindow, 10 * time.Minute, time.Hour, 48 * time.Hour}
		next := 0
		rt.Repeat(map[string]func(*rapid.T){
			"new": func(rt *rapid.T) {
				next++
				skew := time.Duration(rapid.IntRange(-20_000, 20_000).Draw(rt, "skew")) * time.Millisecond
				key := machine.Key{Namespace: "default", ID: machinetest.Numbered("k", rapid.IntRange(0, 3).Draw(rt, "key"))}
				id := machinetest.RequestID(l.Now.Add(skew), next)
				var c sent
				if rapid.IntRange(0, 2).Draw(rt, "untimed") == 0 {
					id, c.at, skew = machinetest.Numbered("request", next), l.Now, 0
				}
				c.cmd = deleteCommand(key, &statev1.DeleteInstance{RequestId: id})
				if rapid.Bool().Draw(rt, "init") {
					c.cmd = initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: id})
				}
				if res := l.Entry(c.cmd)[0]; res.Err == nil {
					all = append(all, c)
				} else if refusal.ReasonOf(res.Err) == typesv1.Reason_REASON_OUTCOME_UNKNOWN && skew > -time.Second && s.retention.forgottenThrough < l.Now.UnixNano()-int64(settings.MinRequestWindow) {
					rt.Fatalf("a request of now is refused: %v", res.Err)
				}
			},
			"again": func(rt *rapid.T) {
				if len(all) == 0 {
					rt.Skip()
				}
				c := all[rapid.IntRange(0, len(all)-1).Draw(rt, "request")]
				switch res := l.Entry(c.cmd)[0]; v := res.Value.(type) {
				case *StepResult:
					if !v.Duplicate {
						rt.Fatalf("an initialisation was applied twice: %v", c.cmd)
					}
				case *DeleteResult:
					if !v.Duplicate {
						rt.Fatalf("a deletion was applied twice: %v", c.cmd)
					}
				default:
					if refusal.ReasonOf(res.Err) != typesv1.Reason_REASON_OUTCOME_UNKNOWN {
						rt.Fatalf("%v: %v", c.cmd, res.Err)
					}
				}
			},
			"time": func(rt *rapid.T) {
				l.Now = l.Now.Add(time.Duration(rapid.IntRange(1, 7200).Draw(rt, "seconds")) * time.Second)
				outlive()
				l.Entry()
			},
			"settings": func(rt *rapid.T) {
				l.Do(retentionCommand(settings.Settings{RequestWindow: rapid.SampledFrom(windows).Draw(rt, "window")}))
				outlive()
			},
			"crowd": func(*rapid.T) { // as if there were too many
				s.retention.tombstones = 1
				l.Entry()
				s.retention.tombstones = 0
			},
			"restore": func(*rapid.T) {
				again := NewShard()
				if err := again.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
					t.Fatal(err)
				}
				if machinetest.Hash(t, again) != machinetest.Hash(t, s) {
					rt.Fatal("the restored state has another hash")
				}
				s, l.Machine = again, again
			},
		})
	})
}
