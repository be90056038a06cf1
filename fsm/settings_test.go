package fsm

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func retentionCommand(s Settings) *statev1.Command {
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
	l.Do(retentionCommand(Settings{RequestWindow: time.Hour}))
	l.Entry()
	if n := s.records.Len(); n != 0 {
		t.Fatalf("%d tombstones are left after the window became shorter", n)
	}
	l.Do(retentionCommand(Settings{RequestWindow: 12 * time.Hour}))
	if !s.Follows(Settings{RequestWindow: 12 * time.Hour, SpecVersions: 3}) || s.Follows(Settings{}) {
		t.Errorf("the shard follows %+v", s.Retention())
	}
	l.Refused(typesv1.Reason_REASON_OUTCOME_UNKNOWN, again)
	// An id that was created after the newest forgotten one is new.
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(began.Add(time.Hour+time.Second), 3)}))
}

func TestTooManyTombstonesGoEarly(t *testing.T) {
	l, s := newOrders(t, learning)
	l.Do(retentionCommand(Settings{Tombstones: MinTombstones}))
	const many = MinTombstones + 500
	var ids []string
	for i := range many {
		ids = append(ids, machinetest.RequestID(l.Now, i))
		l.Do(deleteCommand(Key{Namespace: "default", ID: machinetest.Numbered("k", i)}, &statev1.DeleteInstance{RequestId: ids[i]}))
		l.Now = l.Now.Add(10 * time.Millisecond)
	}
	if n := s.records.Len(); n != many {
		t.Fatalf("%d tombstones of %d: the young ones have to stay", n, many)
	}
	l.Now = l.Now.Add(2 * MinRequestWindow)
	for range 20 {
		l.Entry()
	}
	if n := s.records.Len(); n != MinTombstones {
		t.Fatalf("%d tombstones are left, want %d", n, MinTombstones)
	}
	// The oldest tombstones were dropped, and their requests are refused; the others are remembered.
	l.Refused(typesv1.Reason_REASON_OUTCOME_UNKNOWN, deleteCommand(Key{Namespace: "default", ID: "k0"}, &statev1.DeleteInstance{RequestId: ids[0]}))
	if r := l.Do(deleteCommand(Key{Namespace: "default", ID: machinetest.Numbered("k", many-1)}, &statev1.DeleteInstance{RequestId: ids[many-1]})).(*DeleteResult); !r.Duplicate {
		t.Error("a remembered request was applied again")
	}
}

// A request whose id carries no time is remembered for the whole window, however many tombstones there are.
func TestManyTombstonesDoNotBringBackADeletedInstance(t *testing.T) {
	l, s := newOrders(t, learning)
	l.Do(retentionCommand(Settings{Tombstones: MinTombstones}))
	began := l.Now
	again := initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: "order-17-init"})
	l.Do(again)
	l.Do(deleteCommand(key1, &statev1.DeleteInstance{RequestId: machinetest.RequestID(l.Now, 0)}))
	for i := range MinTombstones + 10 {
		l.Do(deleteCommand(Key{Namespace: "default", ID: machinetest.Numbered("k", i)}, &statev1.DeleteInstance{RequestId: machinetest.RequestID(l.Now, i+1)}))
	}
	for _, at := range []time.Duration{MinRequestWindow + time.Minute, DedupeWindow - time.Second} {
		l.Now = began.Add(at)
		for range 5 {
			l.Entry()
		}
		if r := l.Do(again).(*StepResult); !r.Duplicate {
			t.Fatalf("the deleted instance was begun again after %s", at)
		}
	}
	if n := s.records.Len(); n != MinTombstones {
		t.Fatalf("%d tombstones are left, want %d", n, MinTombstones)
	}
	l.Now = began.Add(DedupeWindow)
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
		windows := []time.Duration{0, MinRequestWindow, 10 * time.Minute, time.Hour, 48 * time.Hour}
		next := 0
		rt.Repeat(map[string]func(*rapid.T){
			"new": func(rt *rapid.T) {
				next++
				skew := time.Duration(rapid.IntRange(-20_000, 20_000).Draw(rt, "skew")) * time.Millisecond
				key := Key{Namespace: "default", ID: machinetest.Numbered("k", rapid.IntRange(0, 3).Draw(rt, "key"))}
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
				} else if ReasonOf(res.Err) == typesv1.Reason_REASON_OUTCOME_UNKNOWN && skew > -time.Second && s.retention.forgotten < l.Now.UnixNano()-int64(MinRequestWindow) {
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
					if ReasonOf(res.Err) != typesv1.Reason_REASON_OUTCOME_UNKNOWN {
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
				l.Do(retentionCommand(Settings{RequestWindow: rapid.SampledFrom(windows).Draw(rt, "window")}))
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
