package fsm

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/kv/reserve"
	"github.com/spexio/spex/internal/testkit/allocated"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// longRecordBytes is more than the memory of one record from beginLong, and less than that of two.
const longRecordBytes = 128 << 10

// borrower returns a shard during an upgrade, whose cache has room for no long record.
func borrower(t *testing.T, from *reserve.Reserve) (*log, *Shard) {
	l, s := newOldOrders(t, learning)
	l.Level = feature.Pieces - 1
	s.UseLoan(from.Open())
	s.SetCacheBytes(8 << 10)
	return l, s
}

func tick(key Key) *statev1.Command { return stepCommand(key, "tick", "new", &statev1.Step{}) }

func beginLong(l *log, key Key) {
	l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	l.Entry(slices.Repeat([]*statev1.Command{tick(key)}, 999)...)
}

func isOpen(s *Shard, key Key) bool {
	c := s.records.Cache[key]
	return c != nil && c.Open != nil
}

func TestALongRecordStaysOpenAndChangesNoResult(t *testing.T) {
	key := Key{Namespace: "default", ID: "long"}
	var dumps [][]byte
	for _, memory := range []int{0, longRecordBytes} {
		l, s := borrower(t, reserve.New(memory, func() {}))
		beginLong(l, key)
		writes := s.records.Writes
		for range 20 {
			l.Do(tick(key))
		}
		if written := s.records.Writes - writes; isOpen(s, key) != (memory > 0) || (written == 0) != (memory > 0) {
			t.Errorf("with a reserve of %d: open %t, written %d times", memory, isOpen(s, key), written)
		}
		if err := s.records.Flush(); err != nil {
			t.Fatal(err)
		}
		l.Do(tick(key))
		dumps = append(dumps, machinetest.Dump(t, s))
	}
	if !bytes.Equal(dumps[0], dumps[1]) {
		t.Error("the loan has changed the state")
	}
}

func TestBorrowedMemoryGoesToTheShardThatUsesIt(t *testing.T) {
	key, recalls := Key{Namespace: "default", ID: "long"}, 0
	shared := reserve.New(longRecordBytes, func() { recalls++ })
	firstLog, first := borrower(t, shared)
	secondLog, second := borrower(t, shared)
	beginLong(firstLog, key)
	beginLong(secondLog, key)
	first.SetCacheBytes(8 << 10) // as its owner does after a recall
	if !isOpen(first, key) || isOpen(second, key) || recalls != 1 {
		t.Fatalf("both are busy: open %t and %t, %d recalls", isOpen(first, key), isOpen(second, key), recalls)
	}
	secondLog.Now = secondLog.Now.Add(time.Minute)
	secondLog.Do(tick(key))
	first.SetCacheBytes(8 << 10)
	secondLog.Do(tick(key))
	if isOpen(first, key) || !isOpen(second, key) || recalls != 2 {
		t.Fatalf("the first is idle: open %t and %t, %d recalls", isOpen(first, key), isOpen(second, key), recalls)
	}
	if v, _ := first.Instance(key); v.Seq != 1000 {
		t.Errorf("the idle instance is at step %d", v.Seq)
	}
}

func TestBorrowedMemoryComesBack(t *testing.T) {
	key := Key{Namespace: "default", ID: "long"}
	for name, end := range map[string]func(*log, *Shard){
		"the instance is deleted": func(l *log, _ *Shard) {
			l.Do(&statev1.Command{Kind: &statev1.Command_DeleteInstance{DeleteInstance: &statev1.DeleteInstance{Key: key.Proto()}}})
		},
		"a snapshot replaces the state": func(_ *log, s *Shard) {
			if err := s.Restore(bytes.NewReader(machinetest.Dump(t, s))); err != nil {
				t.Fatal(err)
			}
		},
		"the upgrade is finished": func(l *log, _ *Shard) {
			l.Level = feature.Pieces
			l.Entry()
		},
		"the shard is closed": func(_ *log, s *Shard) { s.records.Borrowing.Loan.End() },
	} {
		shared := reserve.New(longRecordBytes, func() {})
		other := shared.Open()
		l, s := borrower(t, shared)
		beginLong(l, key)
		if other.Resize(longRecordBytes, 0) {
			t.Fatal("the shard has borrowed nothing")
		}
		end(l, s)
		if !other.Resize(longRecordBytes, 0) {
			t.Errorf("%s, and the reserve lacks memory", name)
		}
	}
}

func TestALongRecordIsCopiedOnceOnItsWayToTheStore(t *testing.T) {
	key := Key{Namespace: "default", ID: "long"}
	l, s := borrower(t, reserve.New(16<<20, func() {}))
	beginLong(l, key)
	data := string(rules.AppendField(nil, "note", strings.Repeat("x", 500)))
	l.Entry(slices.Repeat([]*statev1.Command{stepCommand(key, "tick", "new", &statev1.Step{Data: data})}, 999)...)
	var w *recordstore.WriteBack
	used := allocated.By(func() {
		w = s.records.Freeze()
		w.Prepare()
	})
	long := slices.MaxFunc(w.Batch.Pairs, func(a, b kv.Pair) int { return len(a.Value) - len(b.Value) })
	if len(long.Value) < 999*len(data) || long.Rest != "" {
		t.Fatalf("the store must join a value of %d bytes with a rest of %d", len(long.Value), len(long.Rest))
	}
	if used > len(long.Value)*3/2 {
		t.Errorf("a value of %d bytes has allocated %d", len(long.Value), used)
	}
}
