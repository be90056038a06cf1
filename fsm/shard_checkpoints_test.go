package fsm

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/testkit/long"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

var errDisk = errors.New("the disk has failed")

// faultyStore is a store in memory whose calls fail on request.
type faultyStore struct {
	*kv.Memory
	// A write fails if writesFail is set, after it has taken effect if writesLand is set too.
	readsFail, writesFail, writesLand bool
	// read counts the keys that were read.
	read int
	// afterScan is called once.
	afterScan func()
}

func (f *faultyStore) Get(keys [][]byte, found func(int, []byte)) error {
	if f.read += len(keys); f.readsFail {
		return errDisk
	}
	return f.Memory.Get(keys, found)
}

func (f *faultyStore) Scan(from, to []byte, backward bool, visit func(key, value []byte) bool) error {
	if f.readsFail {
		return errDisk
	}
	err := f.Memory.Scan(from, to, backward, func(key, value []byte) bool { f.read++; return visit(key, value) })
	if then := f.afterScan; then != nil {
		f.afterScan = nil
		then()
	}
	return err
}

func (f *faultyStore) Write(b kv.Batch) error {
	if !f.writesFail {
		return f.Memory.Write(b)
	}
	if f.writesLand {
		return errors.Join(errDisk, f.Memory.Write(b))
	}
	return errDisk
}

func (f *faultyStore) Pin() (kv.View, error) {
	clone, err := f.Clone()
	return &faultyStore{Memory: clone, readsFail: f.readsFail}, err
}

func (f *faultyStore) Replace(fill func(kv.Store) error) (kv.Store, error) {
	next := &faultyStore{Memory: kv.NewMemory()}
	return next, fill(next)
}

// tinyBounds let a few records reach what takes thousands otherwise.
var tinyBounds = recordstore.StoreLimits{
	Buckets: 5, Expiries: 1, MaxWalked: 3, MaxFetched: 2, FewInstances: 2, ManyInstances: 5, MaxSwept: 7, Bytes: 300,
	MinSifted: 2, SiftedBytes: 100, Segments: recordstore.SegmentSizeLimits{MaxUncut: 2, Length: 2, MinInHead: 1},
}

func mustOpen(t testing.TB, store kv.Store, cacheBytes int64) *Shard {
	t.Helper()
	s, err := OpenShard(store, cacheBytes)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func mustCheckpoint(t testing.TB, s *Shard) {
	t.Helper()
	if index, err := s.Checkpoint(); err != nil || index != s.Applied() || s.Unwritten() != 0 {
		t.Fatalf("the checkpoint is at %d of %d, and has left %d bytes: %v", index, s.Applied(), s.Unwritten(), err)
	}
}

// cachedCopies follow another shard with room for no record, one, and all.
type cachedCopies struct {
	t      *testing.T
	rt     *rapid.T
	copies []*StoredCopy
}

func newCachedCopies(t *testing.T, rt *rapid.T) cachedCopies {
	c := cachedCopies{t: t, rt: rt}
	for _, size := range []int64{0, 1000, math.MaxInt32} {
		one, err := NewStoredCopy(1, size)
		if err != nil {
			t.Fatal(err)
		}
		c.copies = append(c.copies, one)
	}
	return c
}

func (c *cachedCopies) shards() (list []*Shard) {
	for _, one := range c.copies {
		list = append(list, one.Shard)
	}
	return list
}

// apply applies an entry, and then perhaps takes a checkpoint, fails to, or crashes.
func (c *cachedCopies) apply(index uint64, data []byte, want []machine.Result, wantHash [sha256.Size]byte) {
	for _, one := range c.copies {
		got, err := one.Apply(index, data)
		if err != nil {
			c.rt.Fatalf("entry %d: %v", index, err)
		}
		for i := range want {
			if describe(got[i]) != describe(want[i]) {
				c.rt.Fatalf("entry %d, command %d, cache of %d bytes: got %s, want %s", index, i, one.cacheBytes, describe(got[i]), describe(want[i]))
			}
		}
		if err := one.Disturb(rapid.IntRange(0, Disturbances).Draw(c.rt, "storage")); err != nil {
			c.rt.Fatalf("entry %d: %v", index, err)
		}
		if machinetest.Hash(c.t, one.Shard) != wantHash {
			c.rt.Fatalf("entry %d: with a cache of %d bytes the state is another", index, one.cacheBytes)
		}
	}
}

// storedOrders returns a shard without a cache whose store has orders that will time out, and a tombstone.
func storedOrders(t *testing.T, n int) (*log, *Shard, *faultyStore) {
	store := &faultyStore{Memory: kv.NewMemory()}
	l, _ := newShardLog(t)
	s := mustOpen(t, store, 0)
	l.Machine = s
	def := machinetest.Order()
	withDeadlines(def, 2)
	l.Do(installCommand(orderKey, machinetest.Inline(t, content(def, model.Init("new"), payStep)), sealed, 1))
	for i := range n {
		l.Now = l.Now.Add(time.Second)
		l.Do(initCommand(machine.Key{Namespace: "default", ID: machinetest.Numbered("k", i)}, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	}
	l.Do(deleteCommand(machine.Key{Namespace: "default", ID: "gone"}, &statev1.DeleteInstance{RequestId: "delete"}))
	mustCheckpoint(t, s)
	return l, s, store
}

func TestAFailedReadNeverMeansAbsent(t *testing.T) {
	key := machine.Key{Namespace: "default", ID: "k0"}
	for name, read := range map[string]func(*log, *Shard){
		"init": func(l *log, s *Shard) {
			if res, err := s.Apply(l.Index+1, machinetest.Encode(t, l.Now, initCommand(key, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))); err == nil {
				t.Errorf("an instance that cannot be read began again: %+v", res)
			}
		},
		"instance":  func(_ *log, s *Shard) { s.Instance(key) },
		"answer":    func(_ *log, s *Shard) { s.Answer(machine.StepRef{Key: key}) },
		"list":      func(_ *log, s *Shard) { s.List("default", "", "", "", 10) },
		"latest":    func(_ *log, s *Shard) { s.Latest("default", "", "", Only{}, Place{}, 10) },
		"deadlines": func(l *log, s *Shard) { s.Due(l.Now.Add(100*time.Hour), 10) },
		"hash": func(_ *log, s *Shard) {
			if _, _, err := s.StateHash(); err == nil {
				t.Error("a state that cannot be read has a hash")
			}
		},
	} {
		l, s, store := storedOrders(t, 2)
		store.readsFail = true
		read(l, s)
		store.readsFail = false
		_, applying := s.Apply(l.Index+2, machinetest.Encode(t, l.Now))
		_, writing := s.Checkpoint()
		_, copying := s.Snapshot().WriteTo(io.Discard)
		for _, err := range []error{s.Err(), applying, writing, copying} {
			if !errors.Is(err, errDisk) {
				t.Errorf("after %s has failed to read: %v", name, err)
			}
		}
	}
}

func TestARestoreKeepsTheOldStateUntilItIsComplete(t *testing.T) {
	_, from, _ := storedOrders(t, 5)
	_, s, _ := storedOrders(t, 2)
	data, before, pinned := machinetest.Dump(t, from), machinetest.Dump(t, s), s.Snapshot()
	defer pinned.Release()
	if err := s.Restore(bytes.NewReader(data[:len(data)-1])); !errors.Is(err, snapshot.ErrDamaged) || !bytes.Equal(machinetest.Dump(t, s), before) {
		t.Fatalf("a snapshot that was cut off: %v", err)
	}
	if err := s.Restore(bytes.NewReader(data)); err != nil || s.Checkpointed() != from.Applied() || !bytes.Equal(machinetest.Dump(t, mustOpen(t, s.Store(), 0)), data) {
		t.Fatalf("after a restore the checkpoint is at %d: %v", s.Checkpointed(), err)
	}
	var old bytes.Buffer
	if _, err := pinned.WriteTo(&old); err != nil || !bytes.Equal(old.Bytes(), before) {
		t.Errorf("the restore has changed an earlier snapshot: %v", err)
	}
}

// The work for a list, the timers, the counts and a restart does not grow with the instances, and none of them fills the cache.
func TestIndexesSpareReads(t *testing.T) {
	l, s, store := storedOrders(t, 400)
	l.Do(stepCommand(machine.Key{Namespace: "default", ID: "k77"}, "pay", "paid", &statev1.Step{}))
	l.Do(stepCommand(machine.Key{Namespace: "default", ID: "k88"}, "steal", "lost", &statev1.Step{}))
	for _, c := range s.Cases(machine.StepRef{}, 1) {
		l.Do(verdictCommand(c.Ref, judgementOf(c, not)))
	}
	mustCheckpoint(t, s)
	s.SetCacheBytes(1 << 20)
	found := func(list []Candidate, _ any, _ bool) int { return len(list) }
	for name, read := range map[string]func() int{
		"state":     func() int { return found(s.Scan("default", "order", "paid", "", 50)) },
		"deviation": func() int { return found(s.Search("default", "", "", "", Only{OffModel: true}, 50)) },
		"age":       func() int { return found(s.Latest("default", "", "", Only{Until: base.Add(time.Second)}, Place{}, 50)) },
		"newest":    func() int { return found(s.Latest("default", "", "", Only{Created: true}, Place{}, 1)) },
		"counts":    func() int { return s.CountStates("default", "order")[2].Instances },
		"restart":   func() int { return mustOpen(t, store, 0).Stats().Instances - 399 },
		"deadlines": func() int { due, _ := s.Due(base.Add(14*time.Hour+2*time.Second), 50); return len(due) },
	} {
		store.read = 0
		if n := read(); n != 1 || s.CachedBytes() != 0 || store.read > 20+recordstore.DefaultLimits.MaxFetched*int(2*judge.FlagIf(name == "newest", 1)) {
			t.Errorf("%s: found %d by reading %d keys, and cached %d bytes", name, n, store.read, s.CachedBytes())
		}
	}
}

// A search reads the store without the lock. A record that a checkpoint writes meanwhile is then in neither what it has read, nor
// among the changed ones.
func TestASearchSeesWhatACheckpointWritesMeanwhile(t *testing.T) {
	l, s, store := storedOrders(t, 2)
	l.Do(initCommand(machine.Key{Namespace: "default", ID: "new"}, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	store.afterScan = func() { mustCheckpoint(t, s) }
	if list, _, more := s.List("default", "", "", "", 10); len(list) != 3 || more || store.afterScan != nil {
		t.Errorf("found %d instances", len(list))
	}
}

// While entries are applied, checkpoints are written and readers search. Every instance is in one state at a time, so each
// complete look at the shard must find each exactly once.
func TestConcurrentCheckpointsAndReads(t *testing.T) {
	long.InGate(t)
	const instances = 30
	l, _ := newShardLog(t)
	s := mustOpen(t, kv.NewMemory(), 5000)
	s.records.Limits.Segments = tinyBounds.Segments
	l.Machine = s
	def := machinetest.Order()
	withDeadlines(def, 2)
	l.Do(installCommand(orderKey, machinetest.Inline(t, content(def)), learning, 1))
	for i := range instances {
		l.Do(initCommand(machine.Key{Namespace: "default", ID: machinetest.Numbered("k", i)}, &statev1.InitInstance{Spec: "order", SpecVersion: 1}))
	}
	found := func(list []Candidate, _ any, _ bool) int { return len(list) }
	var readers sync.WaitGroup
	var done atomic.Bool
	for name, count := range map[string]func() int{
		"checkpoint": func() int { _, err := s.Checkpoint(); return instances * int(judge.FlagIf(err == nil, 1)) },
		"hash":       func() int { _, _, err := s.StateHash(); return instances * int(judge.FlagIf(err == nil, 1)) },
		"by id":      func() int { return found(s.Scan("default", "order", "", "", 100)) },
		"by time":    func() int { return found(s.Latest("default", "", "", Only{}, Place{}, 100)) },
		"deadlines":  func() int { due, _ := s.Due(base.Add(20*time.Hour), 100); return len(due) },
		"counts": func() (n int) {
			for _, c := range s.CountStates("default", "") {
				n += c.Instances
			}
			return n
		},
	} {
		readers.Go(func() {
			for last := false; !last; runtime.Gosched() {
				last = done.Load()
				if n := count(); n != instances {
					t.Errorf("%s: %d of %d instances (%v)", name, n, instances, s.Err())
					return
				}
			}
		})
	}
	for i := range 150 {
		l.Now = l.Now.Add(time.Millisecond)
		l.Do(stepCommand(machine.Key{Namespace: "default", ID: machinetest.Numbered("k", i*7%instances)}, "go", machinetest.Numbered("state-", i%4), &statev1.Step{}))
		runtime.Gosched()
	}
	done.Store(true)
	readers.Wait()
}

func TestOpenRecordsWithManyDeviationsFitTheCache(t *testing.T) {
	const limit = 20_000
	w, _ := storedTills(t, tillEnded+byName+"history_limit: 1\n")
	w.s.SetCacheBytes(limit)
	for _, id := range []string{"c", "d", "e"} {
		w.begin(id)
		for n := range 30 {
			w.Do(stepCommand(machine.Key{Namespace: "default", ID: id}, machinetest.Numbered("wrong-", n), "open", &statev1.Step{}))
		}
	}
	mustCheckpoint(t, w.s)
	if got := w.s.CachedBytes(); got > limit {
		t.Errorf("a cache of %d bytes has %d", limit, got)
	}
}

// StoredCopy is a replica with a store, tiny bounds, and the log that it needs after a crash.
type StoredCopy struct {
	*Shard
	id         uint32
	cacheBytes int64
	bounds     recordstore.StoreLimits
	log        []loggedEntry
}

type loggedEntry struct {
	index uint64
	data  []byte
}

// NewStoredCopy returns an empty replica of the shard with an id.
func NewStoredCopy(id uint32, cacheBytes int64) (*StoredCopy, error) {
	c := &StoredCopy{id: id, cacheBytes: cacheBytes, bounds: tinyBounds}
	return c, c.open(&faultyStore{Memory: kv.NewMemory()})
}

// KeepAllClasses lifts the one bound that readers notice: beyond it, counts by state and doubts are less exact.
func (c *StoredCopy) KeepAllClasses() {
	c.bounds.Buckets = recordstore.DefaultLimits.Buckets
	c.records.Limits = c.bounds
}

func (c *StoredCopy) store() *faultyStore { return c.Store().(*faultyStore) }

// open forgets what the copy has in memory, and applies the log after the checkpoint of a store.
func (c *StoredCopy) open(store *faultyStore) (err error) {
	c.Shard, err = OpenShard(store, c.cacheBytes)
	if err != nil {
		return err
	}
	c.records.Limits = c.bounds
	if err := c.Divide(c.id); err != nil { // a split begins with a checkpoint, so the log after it has none
		return err
	}
	for _, e := range c.log {
		if e.index <= c.Applied() {
			continue
		}
		if _, err := c.ApplyUnread(e.index, e.data); err != nil {
			return err
		}
	}
	return nil
}

// Apply logs an entry, and applies it.
func (c *StoredCopy) Apply(index uint64, data []byte) ([]machine.Result, error) {
	c.log = append(c.log, loggedEntry{index, data})
	return c.Shard.Apply(index, data)
}

// SplitOff completes the split of the last entry as a node does, with a copy of the store. It returns the child.
func (c *StoredCopy) SplitOff() (*StoredCopy, error) {
	if _, err := c.Checkpoint(); err != nil {
		return nil, err
	}
	clone, err := c.store().Clone()
	if err != nil {
		return nil, err
	}
	child := &StoredCopy{id: c.Dividing().GetChild(), cacheBytes: c.cacheBytes, bounds: c.bounds}
	return child, errors.Join(child.open(&faultyStore{Memory: clone}), c.Divide(c.id))
}

// Disturbances is how many events Disturb knows. It does nothing for a higher number.
const Disturbances = 7

// Disturb takes a checkpoint, fails to, crashes, or sweeps. After a failed checkpoint a shard is as it is during one.
func (c *StoredCopy) Disturb(event int) error {
	switch store := c.store(); event {
	case 0, 1, 2:
		index, err := c.Checkpoint()
		if err != nil || index != c.Applied() || c.Unwritten() != 0 {
			return fmt.Errorf("the checkpoint is at %d of %d, and has left %d bytes: %v", index, c.Applied(), c.Unwritten(), err)
		}
		if c.CachedBytes() > c.cacheBytes {
			return fmt.Errorf("a cache of %d bytes has %d", c.cacheBytes, c.CachedBytes())
		}
		return checkSegments(c.Shard)
	case 3, 4:
		mustWrite := c.Checkpointed() != c.Applied()
		store.writesFail, store.writesLand = true, event == 3
		_, err := c.Checkpoint()
		store.writesFail = false
		if mustWrite && !errors.Is(err, errDisk) {
			return fmt.Errorf("a checkpoint that cannot be written returns %v", err)
		}
	case 5:
		return c.open(store)
	case 6:
		_, err := c.Sweep()
		return err
	}
	return nil
}

// NewShardWithoutPieces returns a shard in memory that keeps each record as one value.
func NewShardWithoutPieces() *Shard {
	s := NewShard()
	s.records.Limits.Segments.MaxUncut = math.MaxInt
	return s
}

// storedSegments returns the keys of the pieces in the store of a shard, but for those that a sweep has yet to delete.
func storedSegments(s *Shard) (keys []string, err error) {
	err = s.Store().Scan([]byte{recordstore.SegmentKind}, []byte{recordstore.SegmentKind + 1}, false, func(encoded, _ []byte) bool {
		if key, _ := recordstore.IdentifierIn(encoded); s.records.Slots.Owns(key) || s.records.SweepFrom == "" {
			keys = append(keys, string(encoded))
		}
		return true
	})
	return keys, err
}

// checkSegments checks after a checkpoint that the store has exactly the pieces of its heads.
func checkSegments(s *Shard) error {
	var want []string
	scanned := s.records.ScanRecords(s.Store(), []byte{recordstore.RecordKind}, []byte{recordstore.RecordKind + 1}, func(key machine.Key, value []byte) bool {
		r := s.records.RecordOf(&recordstore.CacheEntry{Key: key, Packed: recordstore.StoredRecordOf(value).Packed})
		for list, e := range recordstore.ExtentsOf(r) {
			for number := e.First(); number < e.End; number++ {
				want = append(want, string(recordstore.AppendSegmentKey(nil, key, recordstore.SegmentID{List: list, Number: number})))
			}
		}
		return true
	})
	slices.Sort(want)
	got, err := storedSegments(s)
	if !slices.Equal(got, want) {
		return fmt.Errorf("the store has the pieces %q, and its heads name %q", got, want)
	}
	return errors.Join(scanned, err)
}
