package crashfs

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// With a plain vfs.MemFS, this test deadlocks.
func TestClonesBesideChanges(t *testing.T) {
	files := New()
	var done atomic.Bool
	var cloner sync.WaitGroup
	defer cloner.Wait()
	defer done.Store(true)
	cloner.Go(func() {
		for !done.Load() {
			files.CrashClone(vfs.CrashCloneCfg{})
		}
	})
	for range 20_000 {
		lock, err := files.Lock("lock")
		if err != nil {
			t.Fatal(err)
		}
		linkErr := files.Link("lock", "link")
		reused, err := files.ReuseForWrite("link", "reused", vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(linkErr, err)
		}
		err = errors.Join(reused.Close(), lock.Close())
		if err != nil {
			t.Fatal(err)
		}
	}
}
