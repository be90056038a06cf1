package pebblekv

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestRemovedBytesSurviveARestartUntilTheyAreReclaimed(t *testing.T) {
	sh := share(t, vfs.NewMem())
	s := open(t, sh, "/s")
	reopened := func(want int64) {
		t.Helper()
		must(t, s.Close())
		if s = open(t, sh, "/s"); s.Removed() != want {
			t.Fatalf("%d bytes are removed, want %d", s.Removed(), want)
		}
	}
	must(t, s.Write(content{"ra": "a", "rb": "b"}.batch()))
	must(t, s.Write(content{"ua": "-"}.batch())) // a key that moves in an index
	reopened(0)
	s.NoteRemoved(100)
	must(t, s.Write(content{"ra": "-"}.batch()))
	must(t, s.Purge(t.Context()))
	reopened(100)
	must(t, s.Reclaimed(70))
	reopened(30)
	// An earlier release keeps no count.
	must(t, s.Write(content{"rb": "-"}.batch()))
	must(t, s.db.Load().ingest(pebble.KeyRange{Start: removedKey, End: successor(removedKey)}))
	reopened(1)
}

// The disk has too little room to compact what is live, so level 0 grows until writes fail. The store must not try every second,
// and a deletion must get in and shrink the files.
func TestAStoreThatCannotCompactCanBeEmptied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem, r := vfs.NewMem(), rand.New(rand.NewPCG(1, 1))
		var tries, written atomic.Int64
		sh := share(t, hooked(mem, func(op errorfs.Op) error {
			if strings.HasSuffix(op.Path, tableSuffix) && op.Kind == errorfs.OpCreate {
				written.Store(0)
			} else if strings.HasSuffix(op.Path, tableSuffix) && op.Kind == errorfs.OpFileWrite && written.Add(1) == 2 {
				tries.Add(1)
				return syscall.ENOSPC
			}
			return nil
		}))
		sh.spare = func() uint64 { return 1 << 30 }
		s, all := open(t, sh, "/s"), content{}
		var err error
		for i := 0; err == nil; i++ {
			key := fmt.Sprint("rk", i)
			all[key] = "-"
			err = s.Write(content{"ra": "", key: noise(r, 100<<10), "rz": ""}.batch())
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		tries.Store(0)
		time.Sleep(time.Hour)
		if n := tries.Load(); n == 0 || n > 30 {
			t.Errorf("%d compactions have failed in an hour", n)
		}
		began := time.Now()
		s.NoteRemoved(2 << 20)
		must(t, s.Write(all.batch()))
		must(t, s.Purge(t.Context()))
		if s.Bytes() > 50<<10 || time.Since(began) > 10*time.Second {
			t.Errorf("%d bytes are left after %v", s.Bytes(), time.Since(began))
		}
	})
}

func TestAPauseOfCompactionsEndsWhenThereIsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var spare atomic.Uint64
		sh := share(t, vfs.NewMem())
		sh.spare = spare.Load
		s := open(t, sh, "/s")
		for i := 0; s.Write(overlapping(i)) == nil; i++ {
		}
		time.Sleep(time.Hour)
		spare.Store(1 << 30)
		began := time.Now()
		must(t, s.Write(overlapping(0)))
		if waited := time.Since(began); waited > retryPause {
			t.Errorf("the write has waited %v", waited)
		}
	})
}
