package pebblekv

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/testkit/long"
)

// holders returns the files below /s that have one of the secrets. Compression may break up a text that stands twice in a
// block, but leaves the first as it is.
func holders(t *testing.T, files vfs.FS, secrets ...string) (found []string) {
	for _, path := range paths(t, files, "/s") {
		data := string(readFile(t, files, path))
		if slices.ContainsFunc(secrets, func(secret string) bool { return strings.Contains(data, secret[2:]) }) {
			found = append(found, path)
		}
	}
	return found
}

func TestPurgeLeavesNothingOfWhatWasRemoved(t *testing.T) {
	for seed := range uint64(long.Pick(4, 40)) {
		synctest.Test(t, func(t *testing.T) {
			mem, r := vfs.NewMem(), rand.New(rand.NewPCG(seed, 5))
			sh := share(t, mem)
			s, want := open(t, sh, "/s"), content{}
			write := func(b kv.Batch) {
				must(t, s.Write(b))
				want = want.after(b)
				for range r.IntN(2) * r.IntN(8) {
					b := randomBatch(r)
					b.Clear = false
					must(t, s.Write(b))
					want = want.after(b)
				}
				synctest.Wait()
			}
			// The last kind has nothing else, so that its keys are the bounds of tables, and go straight to the last level.
			id, meta, head, ghost := noise(r, 16), noise(r, 16), noise(r, 16), noise(r, 16)
			write(content{kv.Head: head, "d" + id: "", "r" + id: "x", "rkept": meta, "z" + id: ""}.batch())
			removal := content{kv.Head: "", "d" + id: "-", "r" + id: "-", "rkept": "tombstone", "z" + id: "-"}
			for i := range int(seed%2) * 2 * maxRemovals {
				removal[fmt.Sprint("dmany", i)] = "-"
			}
			b := removal.batch()
			for i := range b.Pairs {
				b.Pairs[i].Removed = string(b.Pairs[i].Key) == "rkept"
			}
			write(b)
			write(content{"y" + ghost: "-"}.batch())
			if len(holders(t, mem, id)) == 0 || len(holders(t, mem, ghost)) == 0 {
				t.Fatal("the search cannot find the secrets")
			}
			if seed%4 < 2 {
				must(t, s.Close())
				s = open(t, sh, "/s")
			}
			must(t, s.Purge(t.Context()))
			if left := holders(t, mem, id, meta, head, ghost); len(left) > 0 {
				t.Fatalf("seed %d: %v have a secret", seed, left)
			}
			must(t, s.Close())
			expect(t, open(t, sh, "/s"), want)
		})
	}
}

func TestPurgeWaitsForViews(t *testing.T) {
	for _, replace := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			mem, secret := vfs.NewMem(), noise(rand.New(rand.NewPCG(1, 1)), 16)
			s := open(t, share(t, mem), "/s")
			must(t, s.Write(content{"r1": secret}.batch()))
			v, err := s.Pin()
			must(t, err)
			if replace {
				next, err := s.Replace(func(kv.Store) error { return nil })
				must(t, errors.Join(err, s.Close()))
				s = next.(*Store)
				defer s.Close()
			} else {
				must(t, s.Write(content{"r1": "-"}.batch()))
			}
			if err := s.Purge(t.Context()); !errors.Is(err, context.DeadlineExceeded) || s.Err() != nil {
				t.Fatal(err, s.Err())
			}
			expect(t, v, content{"r1": secret})
			must(t, errors.Join(v.Close(), s.Purge(t.Context())))
			if left := holders(t, mem, secret); len(left) > 0 {
				t.Fatalf("%v have the secret", left)
			}
		})
	}
}

func TestPurgeRewritesOnlyTheTablesAroundAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sh, r := share(t, vfs.NewMem()), rand.New(rand.NewPCG(1, 1))
		s := open(t, sh, "/s")
		for i := range 20 { // they overlap nothing, and so stay 20 tables
			must(t, s.Write(content{fmt.Sprintf("r%02da", i): noise(r, 5000), fmt.Sprintf("r%02db", i): noise(r, 5000)}.batch()))
		}
		must(t, s.Write(content{"r07a": "-"}.batch()))
		must(t, s.Purge(t.Context()))
		first := sh.Stats().CompactedBytes
		if first < 5000 || first > s.Bytes()/10 {
			t.Errorf("rewrote %d of %d bytes", first, s.Bytes())
		}
		must(t, s.Purge(t.Context()))
		if again := sh.Stats().CompactedBytes - first; again > 0 {
			t.Errorf("a second purge rewrote %d bytes", again)
		}
		tables, err := s.db.Load().pebble.SSTables(pebble.WithProperties())
		must(t, err)
		for _, table := range slices.Concat(tables...) {
			if table.Virtual || table.Properties.NumDeletions+table.Properties.NumRangeKeyDels > 0 {
				t.Errorf("table %v is left with %v", table.FileNum, table.Properties)
			}
		}
	})
}
