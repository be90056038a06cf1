package pebblekv

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestAHugeValueIsInOneTableAndInNoIdleIterator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, share(t, vfs.NewMem()), "store")
		var last content
		for _, letter := range []string{"a", "b", "c"} {
			last = content{"rk": strings.Repeat(letter, hugeBytes), "s": letter}
			must(t, s.Write(last.batch()))
			synctest.Wait()
		}
		expect(t, s, last)
		d := s.db.Load()
		tables, err := d.pebble.SSTables(pebble.WithKeyRangeFilter([]byte("rk"), []byte("rl")))
		must(t, err)
		if n := len(slices.Concat(tables...)); n != 1 {
			t.Errorf("%d tables have a version of the value", n)
		}
		for _, c := range []struct {
			key  string
			idle int
		}{{"s", 1}, {"rk", 0}} {
			must(t, s.Get([][]byte{[]byte(c.key)}, func(int, []byte) {}))
			if n := len(d.iterators.idle); n != c.idle {
				t.Errorf("after a read of %q, %d iterators are kept, want %d", c.key, n, c.idle)
			}
		}
	})
}
