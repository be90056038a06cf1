package pebblekv

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/testkit/crashfs"
	"github.com/spexio/spex/internal/testkit/long"
)

// hooked calls hook before each operation that changes files. An error fails the operation.
func hooked(files vfs.FS, hook func(errorfs.Op) error) vfs.FS {
	return errorfs.Wrap(files, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() != errorfs.OpIsWrite || op.Kind == errorfs.OpFileClose {
			return nil
		}
		return hook(op)
	}))
}

func readFile(t testing.TB, files vfs.FS, path string) []byte {
	f, err := files.Open(path)
	must(t, err)
	data, err := io.ReadAll(f)
	must(t, errors.Join(err, f.Close()))
	return data
}

func writeFile(t testing.TB, files vfs.FS, path string, data []byte) {
	f, err := files.Create(path, vfs.WriteCategoryUnspecified)
	must(t, err)
	_, err = f.Write(data)
	must(t, errors.Join(err, f.Sync(), f.Close()))
}

// crash is what a power loss has left, with the contents that the store and its clone may have.
type crash struct {
	during        string
	files         *crashfs.FS
	before, after content
	cloned        bool
}

func TestPowerLossAtEveryOperation(t *testing.T) {
	unsynced := long.Pick([]int{0}, []int{0, 50, 100})
	synctest.Test(t, func(t *testing.T) {
		crashes, cloned := crashEverywhere(t, unsynced)
		seen := map[string]int{}
		for _, c := range crashes {
			sh := NewShared(Options{FS: c.files, CacheBytes: 1 << 20})
			s, err := sh.Open("/node/s")
			if err != nil {
				t.Fatalf("during %s: %v\n%s", c.during, err, c.files)
			}
			got, err := readAll(s)
			must(t, errors.Join(err, s.Close()))
			switch {
			case maps.Equal(got, c.before):
				seen[c.during+" undone"]++
			case maps.Equal(got, c.after):
				seen[c.during+" done"]++
			default:
				t.Fatalf("during %s: the store has %q, want %q or %q", c.during, got, c.before, c.after)
			}
			if names, _ := c.files.List("/node/s"); strings.Count(fmt.Sprint(names), generationPrefix) > 1 {
				t.Fatalf("during %s: %v are left", c.during, names)
			}
			if _, err := c.files.Stat("/other/clone"); c.during == "clone" && (c.cloned || err == nil) {
				clone := open(t, sh, "/other/clone")
				expect(t, clone, cloned)
				must(t, clone.Close())
				seen["clone done"]++
			}
			sh.Close()
		}
		for _, during := range []string{"first write", "write", "clear", "replace", "clone"} {
			if seen[during+" undone"] == 0 || seen[during+" done"] == 0 {
				t.Errorf("no power loss on both sides of %s: %v", during, seen)
			}
		}
	})
}

// crashEverywhere uses a store, and copies the disk before each operation, with some percent of what is not synced.
func crashEverywhere(t *testing.T, unsynced []int) (crashes []crash, cloned content) {
	var mu sync.Mutex // guards now, r and crashes
	mem, r := crashfs.New(), rand.New(rand.NewPCG(1, 2))
	now := crash{after: content{}}
	record := func() {
		for _, percent := range unsynced {
			now.files = mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: r})
			crashes = append(crashes, now)
		}
	}
	var synced atomic.Bool
	s := open(t, share(t, hooked(mem, func(op errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		// Without unsynced data, only a sync changes what is left.
		if synced.Swap(op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) || len(unsynced) > 1 {
			record()
		}
		return nil
	})), "/node/s")
	step := func(name string, b kv.Batch, do func() error) {
		mu.Lock()
		now = crash{during: name, before: now.after, after: now.after.after(b)}
		mu.Unlock()
		must(t, do())
		mu.Lock()
		record()
		now.before, now.cloned = now.after, true
		record()
		mu.Unlock()
		synctest.Wait()
	}
	write := func(name string, b kv.Batch) { step(name, b, func() error { return s.Write(b) }) }
	write("first write", overlapping(0))
	for i := range 7 { // enough for a compaction
		write("write", overlapping(i+1))
	}
	write("write", content{kv.Head: "h", "rk1": "-", "d": "new"}.batch())
	step("purge", kv.Batch{}, func() error { return s.Purge(t.Context()) })
	cloned = now.after
	step("clone", kv.Batch{}, func() error { return s.Clone("/other/clone") })
	write("clear", kv.Batch{Clear: true, Pairs: overlapping(20).Pairs})
	step("replace", kv.Batch{Clear: true, Pairs: content{}.after(overlapping(30)).after(overlapping(31)).batch().Pairs}, func() error {
		next, err := s.Replace(func(next kv.Store) error {
			return errors.Join(next.Write(overlapping(30)), next.Write(overlapping(31)))
		})
		if err != nil {
			return err
		}
		return errors.Join(s.Close(), next.Close())
	})
	return crashes, cloned
}

// takesRoom reports whether a full disk fails an operation.
func takesRoom(op errorfs.Op) bool {
	return op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpLink || op.Kind == errorfs.OpMkdirAll
}

// The disk fills up at each operation of two writes in turn, and has room again ten seconds later.
func TestFullDiskFailsAWriteCleanly(t *testing.T) {
	failed, waited := 0, 0
	for at, hit := int64(1), true; hit; at++ {
		synctest.Test(t, func(t *testing.T) {
			var ops atomic.Int64
			began := time.Now()
			sh := share(t, hooked(vfs.NewMem(), func(op errorfs.Op) error {
				if takesRoom(op) && ops.Add(1) >= at && time.Since(began) < 10*time.Second {
					return syscall.ENOSPC
				}
				return nil
			}))
			s, want := open(t, sh, "/s"), content{}
			for i := range 2 {
				before := time.Now()
				err := s.Write(overlapping(i))
				if time.Since(before) > 0 {
					waited++
				}
				for ; err != nil; err = s.Write(overlapping(i)) {
					if failed++; !errors.Is(err, syscall.ENOSPC) || errors.Is(err, ErrDamaged) {
						t.Fatalf("operation %d: %v", at, err)
					}
					expect(t, s, want)
					time.Sleep(6 * time.Second)
				}
				want = want.after(overlapping(i))
			}
			hit = ops.Load() >= at
			time.Sleep(10 * time.Second)
			must(t, s.Close())
			expect(t, open(t, sh, "/s"), want)
		})
	}
	if failed == 0 || waited == 0 {
		t.Errorf("%d writes failed, %d waited for the manifest", failed, waited)
	}
}

func TestFailedSyncOfTheManifestIsDamageUntilTheNextOpen(t *testing.T) {
	for _, victim := range []string{manifestPrefix, generationPrefix} { // the second is its directory
		synctest.Test(t, func(t *testing.T) {
			var broken atomic.Bool
			mem := vfs.NewMem()
			sh := share(t, hooked(mem, func(op errorfs.Op) error {
				if broken.Load() && !takesRoom(op) && strings.HasPrefix(mem.PathBase(op.Path), victim) {
					return syscall.EIO
				}
				return nil
			}))
			s := open(t, sh, "/s")
			must(t, s.Write(overlapping(0)))
			broken.Store(true)
			if err := s.Write(overlapping(1)); !errors.Is(err, ErrDamaged) {
				t.Fatalf("%s: %v", victim, err)
			}
			must(t, s.Close())
			broken.Store(false)
			got, err := readAll(open(t, sh, "/s"))
			must(t, err)
			if before := (content{}).after(overlapping(0)); !maps.Equal(got, before) && !maps.Equal(got, before.after(overlapping(1))) {
				t.Errorf("%s: %q", victim, got)
			}
		})
	}
}

func TestWritesWaitForCompactions(t *testing.T) {
	for _, end := range []string{"room", "close", "full disk", "nothing to spare"} {
		synctest.Test(t, func(t *testing.T) {
			var full atomic.Bool
			sh := share(t, hooked(vfs.NewMem(), func(op errorfs.Op) error {
				if full.Load() && end == "full disk" && op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, tableSuffix) {
					return syscall.ENOSPC
				}
				return nil
			}))
			sh.spare = func() uint64 {
				if full.Load() && end == "nothing to spare" {
					return 1 << 20
				}
				return 1 << 30
			}
			// Other stores have all the places.
			others := &turn{scheduler: sh.compactions, running: 1}
			sh.compactions.free = 0
			s := open(t, sh, "/s")
			var written atomic.Int32
			done := make(chan error, 1)
			go func() {
				var err error
				for ; err == nil && written.Load() < 2*stallDepth; written.Add(1) {
					err = s.Write(overlapping(int(written.Load())))
				}
				done <- err
			}()
			time.Sleep(time.Hour)
			if n := written.Load(); n < stallDepth || len(done) > 0 {
				t.Fatalf("%d batches were written", n)
			}
			_, err := readAll(s)
			must(t, err)
			switch end {
			case "close":
				must(t, s.Close())
				if err := <-done; !errors.Is(err, kv.ErrClosed) {
					t.Fatal(err)
				}
			case "full disk", "nothing to spare":
				full.Store(true)
				others.release()
				if err := <-done; !errors.Is(err, syscall.ENOSPC) || s.Err() != nil {
					t.Fatal(err, s.Err())
				}
				full.Store(false)
				must(t, s.Write(overlapping(0)))
			default:
				others.release()
				must(t, <-done)
				if waited := sh.Stats().Waited; waited < time.Hour {
					t.Errorf("waited %v", waited)
				}
			}
		})
	}
}

// damageable returns a disk with a closed store in /s.
func damageable(t *testing.T) (*crashfs.FS, content) {
	mem, r := crashfs.New(), rand.New(rand.NewPCG(3, 4))
	s, want := open(t, share(t, mem), "/s"), content{}
	for i := range 3 {
		b := content{kv.Head: noise(r, 500), "ra": noise(r, 2000), fmt.Sprint("rk", i): noise(r, 2000), "rz": "z"}.batch()
		must(t, s.Write(b))
		want = want.after(b)
	}
	must(t, s.Close())
	return mem, want
}

func TestDamageIsAnErrorAndNeverAbsence(t *testing.T) {
	flips := long.Pick(3, 60)
	synctest.Test(t, func(t *testing.T) {
		whole, want := damageable(t)
		found := map[string]int{}
		for _, path := range paths(t, whole, "/s") {
			data := readFile(t, whole, path)
			for i := -2; i < flips && i < len(data); i++ {
				mem := whole.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
				switch bad := append([]byte{}, data...); i {
				case -2:
					must(t, mem.Remove(path))
				case -1:
					writeFile(t, mem, path, bad[:len(bad)/2])
				default:
					bad[(2*i+1)*len(bad)/(2*flips)] ^= 0x10
					writeFile(t, mem, path, bad)
				}
				if err := readEach(t, mem, want); errors.Is(err, ErrDamaged) {
					found[strings.Trim(mem.PathBase(path), "0123456789")]++
				} else if err != nil {
					t.Errorf("%s, damage %d: %v", path, i, err)
				}
			}
		}
		if found[tableSuffix] == 0 || found[manifestPrefix] == 0 || found[currentFile] == 0 {
			t.Errorf("damage found: %v", found)
		}
	})
}

// readEach opens /s and gets each key. A wrong answer is an error that is not ErrDamaged.
func readEach(t *testing.T, files vfs.FS, want content) error {
	sh := NewShared(Options{FS: files, CacheBytes: 1 << 20})
	defer sh.Close()
	s, err := sh.Open("/s")
	if err != nil {
		return err
	}
	defer func() { must(t, s.Close()) }()
	for key, value := range want {
		got := "absent"
		if err := s.Get([][]byte{[]byte(key)}, func(_ int, value []byte) { got = string(value) }); err != nil {
			return err
		}
		if got != value {
			return fmt.Errorf("%q is %.20q", key, got)
		}
	}
	return nil
}

func TestDamageThatACompactionFindsIsReportedAndReplaceHeals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, _ := damageable(t)
		sh := share(t, mem)
		for _, path := range paths(t, mem, "/s") {
			if data := readFile(t, mem, path); strings.HasSuffix(path, tableSuffix) && len(data) > 4000 {
				data[1000] ^= 1
				writeFile(t, mem, path, data)
			}
		}
		s := open(t, sh, "/s")
		for i := 0; i < stallDepth && s.Write(overlapping(i)) == nil; i++ {
			synctest.Wait()
		}
		<-s.Failed()
		time.Sleep(time.Minute) // nothing spins meanwhile, or the clock would stand
		_, readErr := readAll(s)
		for _, err := range []error{s.Err(), readErr, s.Write(overlapping(0)), s.Clone("/c"), s.Purge(t.Context())} {
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("a damaged store returns %v", err)
			}
		}
		next, err := s.Replace(func(next kv.Store) error { return next.Write(overlapping(1)) })
		must(t, errors.Join(err, s.Close(), next.Close()))
		expect(t, open(t, sh, "/s"), content{}.after(overlapping(1)))
	})
}
