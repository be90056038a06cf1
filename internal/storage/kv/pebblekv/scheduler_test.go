package pebblekv

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// giveUpWaiting takes all places of a scheduler, lets compact wait for one until its context ends, and then frees the places.
func giveUpWaiting(t *testing.T, s *scheduler, compact func(context.Context) error) {
	t.Helper()
	synctest.Wait()
	s.mu.Lock()
	places := s.free
	s.free = 0
	s.mu.Unlock()

	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := compact(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a compaction without a place ended with %v", err)
	}

	s.mu.Lock()
	if len(s.waiting) == 0 {
		t.Error("no database waits for a place")
	}
	s.free = places
	s.grantLocked()
	s.mu.Unlock()
	synctest.Wait()
}

func TestAPurgeMayEndWhileItWaitsForItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, secret := vfs.NewMem(), noise(rand.New(rand.NewPCG(1, 1)), 16)
		sh := share(t, mem)
		s := open(t, sh, "/s")
		must(t, s.Write(content{"r1": secret, "r2": "kept"}.batch()))
		must(t, s.Write(content{"r1": "-"}.batch()))

		giveUpWaiting(t, sh.compactions, s.Purge)

		must(t, s.Purge(t.Context()))
		if left := holders(t, mem, secret); len(left) > 0 {
			t.Errorf("%v have the secret", left)
		}
		expect(t, s, content{"r2": "kept"})
	})
}

func TestACompactionOfAnotherDatabaseMayEndWhileItWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &pebble.Options{FS: vfs.NewMem()}
		o.Experimental.CompactionScheduler = NewScheduler()
		db, err := pebble.Open("/db", o)
		must(t, err)
		defer func() { must(t, db.Close()) }()
		must(t, db.Set([]byte("key"), nil, pebble.Sync))
		compact := func(ctx context.Context) error { return db.Compact(ctx, []byte("a"), []byte("z"), false) }

		giveUpWaiting(t, o.Experimental.CompactionScheduler.(*turn).scheduler, compact)

		must(t, compact(t.Context()))
		if tables := db.Metrics().Levels[0].TablesCount; tables > 0 {
			t.Errorf("%d tables are left in level 0", tables)
		}
	})
}
