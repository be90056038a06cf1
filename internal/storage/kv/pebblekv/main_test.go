package pebblekv

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/goleak"

	"github.com/spexio/spex/internal/storage/kv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func share(t testing.TB, files vfs.FS) *Shared {
	sh := NewShared(Options{FS: files, CacheBytes: 1 << 20})
	t.Cleanup(sh.Close)
	return sh
}

func open(t testing.TB, sh *Shared, dir string) *Store {
	t.Helper()
	s, err := sh.Open(dir)
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s
}

// content is what a store should hold.
type content map[string]string

// batch returns the batch that writes c. The value "-" deletes.
func (c content) batch() (b kv.Batch) {
	for _, key := range slices.Sorted(maps.Keys(c)) {
		half := len(c[key]) / 2
		p := kv.Pair{Key: []byte(key), Value: []byte(c[key][:half]), Rest: c[key][half:]}
		if c[key] == "-" {
			p.Value = nil
		}
		b.Pairs = append(b.Pairs, p)
	}
	return b
}

// after returns the content after a batch.
func (c content) after(b kv.Batch) content {
	next := content{}
	if !b.Clear {
		maps.Copy(next, c)
	}
	for _, p := range b.Pairs {
		if next[string(p.Key)] = string(p.Value) + p.Rest; p.Value == nil {
			delete(next, string(p.Key))
		}
	}
	return next
}

func readAll(r kv.Reader) (content, error) {
	c := content{}
	return c, r.Scan(nil, []byte{0xff}, false, func(key, value []byte) bool {
		c[string(key)] = string(value)
		return true
	})
}

func expect(t testing.TB, r kv.Reader, want content) {
	t.Helper()
	got, err := readAll(r)
	must(t, err)
	if !maps.Equal(got, want) {
		t.Fatalf("the store has\n%.600q, want\n%.600q", fmt.Sprint(got), fmt.Sprint(want))
	}
}

// noise returns text that compression leaves as it is.
func noise(r *rand.Rand, n int) string {
	b := make([]byte, n+8)
	for i := 0; i < n; i += 8 {
		binary.LittleEndian.PutUint64(b[i:], r.Uint64())
	}
	return string(b[:n])
}

// overlapping is a batch whose table overlaps those of all others.
func overlapping(i int) kv.Batch {
	return content{kv.Head: fmt.Sprint("head ", i), "ra": fmt.Sprint(i), fmt.Sprint("rk", i): "v", "rz": fmt.Sprint(i)}.batch()
}

// paths returns all files below a directory.
func paths(t testing.TB, files vfs.FS, dir string) (all []string) {
	names, err := files.List(dir)
	must(t, err)
	slices.Sort(names)
	for _, name := range names {
		path := files.PathJoin(dir, name)
		if info, err := files.Stat(path); err == nil && info.IsDir() {
			all = append(all, paths(t, files, path)...)
		} else if err == nil {
			all = append(all, path)
		}
	}
	return all
}
