package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/testkit/long"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// busyShard returns a shard with every kind of record.
func busyShard(t testing.TB) (*log, *Shard) {
	l, s := newOrders(t, sealed, model.Init("new"), payStep)
	for i, key := range []machine.Key{key1, key2} {
		l.Do(initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(l.Now, i), Meta: map[string]string{"b": "2", "a": "1"}}))
		l.Do(stepCommand(key, "pay", "paid", &statev1.Step{RequestId: machinetest.RequestID(l.Now, 10+i)}))
		l.Do(stepCommand(key, "lose", "lost", &statev1.Step{RequestId: machinetest.RequestID(l.Now, 20+i)}))
	}
	c := s.Cases(machine.StepRef{}, 1)[0]
	l.Do(verdictCommand(c.Ref, &typesv1.Judgement{
		Verdict: not, Reason: "ACTION_NOT_IN_SPEC", SpecVersion: c.Spec.Version, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion,
	}))
	l.Do(machinetest.ChunkCommand(&statev1.StageChunk{UploadId: sha([]byte("whole")), Count: 2, Data: []byte("who")}))
	l.Do(machinetest.LeadCommand(3))
	return l, s
}

// busyCatalog returns a catalog with most kinds of records.
func busyCatalog(t testing.TB) *catalog.Catalog {
	c := catalog.New()
	machinetest.FillCatalog(machinetest.NewEntryLog(t, c))
	return c
}

// TestSnapshotDamage cuts a snapshot at every byte and flips bits in every byte: the restore fails with
// ErrSnapshot, and the state does not change.
func TestSnapshotDamage(t *testing.T) {
	long.Only(t)
	for name, make := range map[string]func() (good, target machinetest.Machine){
		"shard": func() (machinetest.Machine, machinetest.Machine) {
			_, good := busyShard(t)
			_, target := newOrders(t, learning)
			return good, target
		},
		"catalog": func() (machinetest.Machine, machinetest.Machine) {
			good := busyCatalog(t)
			_, target := newFormed(t, 1)
			return good, target
		},
	} {
		t.Run(name, func(t *testing.T) {
			good, target := make()
			data, before := machinetest.Dump(t, good), machinetest.Hash(t, target)
			refuse := func(what string, damaged []byte) {
				if err := target.Restore(bytes.NewReader(damaged)); !errors.Is(err, snapshot.ErrDamaged) {
					t.Fatalf("%s: restored with %v", what, err)
				}
			}
			for i := range data {
				refuse(fmt.Sprintf("cut at %d of %d", i, len(data)), data[:i])
				for _, bit := range []byte{1, 0x80} {
					damaged := bytes.Clone(data)
					damaged[i] ^= bit
					refuse(fmt.Sprintf("bit %#x of byte %d flipped", bit, i), damaged)
				}
			}
			refuse("with a byte more", append(bytes.Clone(data), 0))
			if machinetest.Hash(t, target) != before {
				t.Fatal("a restore that failed changed the state")
			}
			if err := target.Restore(bytes.NewReader(data)); err != nil {
				t.Fatal(err)
			}
			if machinetest.Hash(t, target) != machinetest.Hash(t, good) || target.Applied() != good.Applied() {
				t.Fatal("the restored state differs")
			}
		})
	}
}

// TestSnapshotForeign: a machine refuses the snapshot of the other kind.
func TestSnapshotForeign(t *testing.T) {
	_, s := busyShard(t)
	c := busyCatalog(t)
	if err := NewShard().Restore(bytes.NewReader(machinetest.Dump(t, c))); !errors.Is(err, snapshot.ErrDamaged) {
		t.Errorf("a shard accepted the snapshot of a catalog: %v", err)
	}
	if err := catalog.New().Restore(bytes.NewReader(machinetest.Dump(t, s))); !errors.Is(err, snapshot.ErrDamaged) {
		t.Errorf("a catalog accepted the snapshot of a shard: %v", err)
	}
}

// TestConcurrentSnapshots writes old views while entries are applied: a view does not change.
func TestConcurrentSnapshots(t *testing.T) {
	l, s := busyShard(t)
	var work sync.WaitGroup
	defer work.Wait()
	for round := range 8 {
		want, pin := machinetest.Dump(t, s), s.Snapshot()
		work.Add(1)
		go func() {
			defer work.Done()
			defer pin.Release()
			for range 3 {
				var b bytes.Buffer
				if _, err := pin.WriteTo(&b); err != nil || !bytes.Equal(b.Bytes(), want) {
					t.Errorf("round %d: the view changed (%v)", round, err)
				}
			}
		}()
		for i := range 100 {
			key := machine.Key{Namespace: "default", ID: machinetest.Numbered("p", i%7)}
			l.Entry(
				initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1, RequestId: machinetest.RequestID(l.Now, 1000*round+i)}),
				stepCommand(key, "pay", "paid", &statev1.Step{}), stepCommand(key, "odd", "new", &statev1.Step{}),
				stepCommand(key1, "odd", "paid", &statev1.Step{}),
			)
			for _, c := range s.Cases(machine.StepRef{}, 2) {
				l.Do(verdictCommand(c.Ref, &typesv1.Judgement{Verdict: still, SpecVersion: 1, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion}))
			}
			if i%10 == 0 {
				l.Do(deleteCommand(key, &statev1.DeleteInstance{RequestId: machinetest.RequestID(l.Now, 500_000+1000*round+i)}))
			}
		}
	}
}

func FuzzShardApply(f *testing.F) {
	f.Add(machinetest.Encode(f, base, initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}), stepCommand(key1, "pay", "paid", &statev1.Step{ExpectedSeq: 2})))
	f.Add(machinetest.Encode(f, base, deleteCommand(key1, &statev1.DeleteInstance{RequestId: machinetest.RequestID(base, 1)}), modeCommand(orderKey, sealing, 2, 0), ackCommand(3)))
	f.Add(machinetest.Encode(f, base, verdictCommand(machine.StepRef{Key: key1, Incarnation: 2, Seq: 4}, &typesv1.Judgement{Verdict: still, SpecVersion: 1, ModelVersion: 1})))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, s := busyShard(t)
		machinetest.CheckArbitraryEntry(t, s, data)
	})
}

func FuzzRestore(f *testing.F) {
	_, s := busyShard(f)
	c := busyCatalog(f)
	f.Add(machinetest.Dump(f, s))
	f.Add(machinetest.Dump(f, c))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, m := range []machinetest.Machine{NewShard(), catalog.New()} {
			if err := m.Restore(bytes.NewReader(data)); err == nil {
				machinetest.Hash(t, m)
			}
		}
	})
}

// BenchmarkApply applies entries of known steps. The instance with a long history shows that the time of a step
// does not depend on the number of earlier steps.
func BenchmarkApply(b *testing.B) {
	for _, size := range []int{1, 256} {
		b.Run(fmt.Sprintf("steps=%d", size), func(b *testing.B) { benchmarkApply(b, size, 0) })
	}
	b.Run("steps=1/after=10000", func(b *testing.B) { benchmarkApply(b, 1, 10_000) })
}

func benchmarkApply(b *testing.B, size, before int) {
	l, s := newOrders(b, sealed, model.Init("new"), payStep, model.Transition{From: "paid", Action: "undo", To: "new"})
	l.Do(initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	steps := [2]*statev1.Command{stepCommand(key1, "pay", "paid", &statev1.Step{}), stepCommand(key1, "undo", "new", &statev1.Step{})}
	n := 0
	entry := func() []byte {
		cmds := make([]*statev1.Command, size)
		for i := range cmds {
			cmds[i] = steps[n%2]
			n++
		}
		return machinetest.Encode(b, l.Now, cmds...)
	}
	for range before {
		l.Entry(steps[n%2])
		n++
	}
	entries := [2][]byte{entry(), entry()}
	index := l.Index
	for i := 0; b.Loop(); i++ {
		index++
		if _, err := s.Apply(index, entries[i%2]); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkSnapshotPin measures how long a snapshot blocks Apply, with 100,000 instances.
func BenchmarkSnapshotPin(b *testing.B) {
	l, s := newOrders(b, sealed, model.Init("new"))
	for i := range 1000 {
		var cmds []*statev1.Command
		for k := range 100 {
			cmds = append(cmds, initCommand(machine.Key{Namespace: "default", ID: machinetest.Numbered("i", i*100+k)}, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
		}
		l.Entry(cmds...)
	}
	for b.Loop() {
		s.Snapshot().Release()
	}
}
