package pebblekv

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
)

func randomKey(r *rand.Rand) string {
	if r.IntN(40) == 0 {
		return []string{kv.Head, "a", "\xfe\xff", "r\x00"}[r.IntN(4)]
	}
	return fmt.Sprintf("%c%d", "adrr"[r.IntN(4)], r.IntN(150))
}

func randomBatch(r *rand.Rand) kv.Batch {
	c := content{}
	for range r.IntN(80) {
		c[randomKey(r)] = []string{"-", "", noise(r, r.IntN(60)), noise(r, 8)}[r.IntN(4)]
	}
	if r.IntN(3) > 0 {
		c[kv.Head] = noise(r, 10)
	}
	b := c.batch()
	b.Clear = r.IntN(40) == 0
	return b
}

// compare checks random reads against a map.
func compare(t *testing.T, r *rand.Rand, store kv.Reader, want content) {
	t.Helper()
	asked := content{}
	for range 1 + r.IntN(2)*r.IntN(200) {
		asked[randomKey(r)] = ""
	}
	var keys [][]byte
	for _, p := range asked.batch().Pairs {
		keys = append(keys, p.Key)
	}
	got := make([]*string, len(keys))
	must(t, store.Get(keys, func(i int, value []byte) { got[i] = new(string(value)) }))
	for i, key := range keys {
		if value, ok := want[string(key)]; ok != (got[i] != nil) || ok && value != *got[i] {
			t.Fatalf("Get(%q) = %v, want %q (exists: %v)", key, got[i], value, ok)
		}
	}

	from, to, backward, limit := randomKey(r), randomKey(r), r.IntN(2) == 0, 1+r.IntN(100)
	if r.IntN(4) == 0 {
		from, to, limit = "", "\xff\xff", len(want)+1
	}
	inRange := slices.DeleteFunc(slices.Sorted(maps.Keys(want)), func(key string) bool { return key < from || key >= to })
	if backward {
		slices.Reverse(inRange)
	}
	var visited []string
	must(t, store.Scan([]byte(from), []byte(to), backward, func(key, value []byte) bool {
		if want[string(key)] != string(value) {
			t.Errorf("Scan gives %q for %q, want %q", value, key, want[string(key)])
		}
		visited = append(visited, string(key))
		return len(visited) < limit
	}))
	if inRange = inRange[:min(limit, len(inRange))]; !slices.Equal(visited, inRange) {
		t.Fatalf("Scan(%q, %q, %v) = %q, want %q", from, to, backward, visited, inRange)
	}
}

// TestStoresAgreeWithAMap is the suite of kv.Store, for both implementations.
func TestStoresAgreeWithAMap(t *testing.T) {
	for seed := range seed.Range(long.Pick(1, 10)) {
		t.Run(fmt.Sprint("memory/", seed), func(t *testing.T) {
			agreeWithAMap(t, seed, kv.NewMemory(), func(s kv.Store, _ int) kv.Store {
				clone, err := s.(*kv.Memory).Clone()
				must(t, errors.Join(err, s.Close()))
				return clone
			})
		})
		t.Run(fmt.Sprint("pebble/", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sh := share(t, vfs.NewMem())
				agreeWithAMap(t, seed, open(t, sh, "/a/b"), func(s kv.Store, step int) kv.Store {
					dir := fmt.Sprint("/clones/", step)
					must(t, errors.Join(s.(*Store).Clone(dir), s.Close(), open(t, sh, dir).Close()))
					return open(t, sh, dir)
				})
			})
		})
	}
}

// agreeWithAMap takes random steps. move closes a store and returns another with its content.
func agreeWithAMap(t *testing.T, seed uint64, s kv.Store, move func(s kv.Store, step int) kv.Store) {
	r, want := rand.New(rand.NewPCG(seed, 1)), content{}
	views := map[kv.View]content{}
	for step := range 150 {
		switch n := r.IntN(40); {
		case n < 2:
			v, err := s.Pin()
			must(t, err)
			views[v] = want
		case n < 3:
			s = move(s, step)
		case n < 5:
			filled, refusal := content{}, []error{nil, errors.New("refused")}[n%2]
			next, err := s.Replace(func(next kv.Store) error {
				for range r.IntN(3) {
					b := randomBatch(r)
					must(t, next.Write(b))
					filled = filled.after(b)
				}
				expect(t, next, filled)
				return refusal
			})
			if !errors.Is(err, refusal) {
				t.Fatalf("Replace: %v, want %v", err, refusal)
			}
			expect(t, s, want)
			if err == nil {
				must(t, s.Close())
				s, want = next, filled
			}
		default:
			b := randomBatch(r)
			must(t, s.Write(b))
			want = want.after(b)
		}
		compare(t, r, s, want)
	}
	must(t, s.Close())
	_, pinErr := s.Pin()
	_, scanErr := readAll(s)
	for _, err := range []error{pinErr, scanErr, s.Get(nil, nil), s.Write(overlapping(0))} {
		if !errors.Is(err, kv.ErrClosed) {
			t.Errorf("a closed store returns %v", err)
		}
	}
	for v, want := range views {
		expect(t, v, want)
		compare(t, r, v, want)
		must(t, v.Close())
		if _, err := readAll(v); !errors.Is(err, kv.ErrClosed) {
			t.Errorf("a closed view returns %v", err)
		}
	}
}

func TestOnDiskWithReadersBesideTheWriter(t *testing.T) {
	dir, sh := filepath.Join(t.TempDir(), "state"), share(t, nil)
	s, want := open(t, sh, dir), content{}
	if _, err := vfs.Default.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an empty store has a directory: %v", err)
	}
	var readers sync.WaitGroup
	for i := range 10 {
		readers.Go(func() {
			var values [2]string
			err := s.Get([][]byte{[]byte("ra"), []byte("rz")}, func(i int, value []byte) { values[i] = string(value) })
			if err != nil || values[0] != values[1] {
				t.Errorf("a reader saw %q: %v", values, err)
			}
		})
		must(t, s.Write(overlapping(i)))
		want = want.after(overlapping(i))
	}
	readers.Wait()
	if s.Bytes() == 0 || sh.Stats().Writes != 10 {
		t.Errorf("%d bytes, %+v", s.Bytes(), sh.Stats())
	}
	if _, err := sh.Open(dir); err == nil || errors.Is(err, ErrDamaged) {
		t.Errorf("opening a store twice: %v", err)
	}
	must(t, s.Clone(dir+"2"))
	if err := s.Clone(dir + "2"); !errors.Is(err, fs.ErrExist) {
		t.Errorf("cloning twice: %v", err)
	}
	must(t, errors.Join(s.Write(overlapping(99)), s.Close()))
	expect(t, open(t, sh, dir+"2"), want)
	must(t, open(t, sh, dir).Clone(dir+"3")) // before any change
	expect(t, open(t, sh, dir+"3"), want.after(overlapping(99)))
}

func TestBadBatchesAreRefused(t *testing.T) {
	s := open(t, share(t, vfs.NewMem()), "/s")
	for _, keys := range [][]string{{""}, {"\xffr"}, {"b", "a"}, {"a", "a"}} {
		var b kv.Batch
		for _, key := range keys {
			b.Pairs = append(b.Pairs, kv.Pair{Key: []byte(key), Value: []byte("v")})
		}
		if err := s.Write(b); err == nil || s.Err() != nil {
			t.Errorf("keys %q: %v, %v", keys, err, s.Err())
		}
	}
	expect(t, s, content{})
}

func TestLargeKindsGetTheirOwnTables(t *testing.T) {
	large := strings.Repeat("x", ownTableBytes)
	for want, c := range map[string]content{
		"[a1b1]":           {"a1": "", "b1": ""},
		"[a1b1 c1c2 d1e1]": {"a1": "", "b1": "", "c1": large, "c2": "", "d1": "", "e1": ""},
		"[a1 b1]":          {"a1": large, "b1": large},
	} {
		var got []string
		for _, part := range divide(c.batch().Pairs) {
			keys := ""
			for _, p := range part {
				keys += string(p.Key)
			}
			got = append(got, keys)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("tables %v, want %s", got, want)
		}
	}
}

func TestEarlierHeadsTakeNoRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 100_000
		sh, r := share(t, vfs.NewMem()), rand.New(rand.NewPCG(1, 1))
		s := open(t, sh, "/s")
		for i := range 10 {
			b := overlapping(i)
			b.Pairs[0].Value = []byte(noise(r, size))
			must(t, s.Write(b))
		}
		synctest.Wait()
		if stats := sh.Stats(); s.Bytes() > 3*size/2 || stats.CompactedBytes == 0 || stats.CompactedBytes > size/2 {
			t.Errorf("%d bytes, %+v", s.Bytes(), stats)
		}
	})
}
