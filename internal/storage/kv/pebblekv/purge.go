package pebblekv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/spexio/spex/internal/storage/kv"
)

const (
	// purgeSliceBytes is how much of the last level a purge rewrites at a time, unless the disk has less than twice that to spare.
	purgeSliceBytes = 128 << 20
	// purgePoll is the first pause between two looks at files that are to disappear.
	purgePoll = 5 * time.Millisecond
	// purgePatience is how long a purge waits for them.
	purgePatience = time.Minute
	levels        = 7
)

// Purge returns when no file has anything of what was removed before the call: deleted keys with their values, and
// earlier values of kv.Head and of keys that were written as kv.Pair.Removed. It fails if a view that may have them stays open
// for a minute, also one of a store that this one has replaced. Reads and writes go on meanwhile.
//
// It rewrites the tables around each such key, or the whole kind if there are hundreds. What is finished is not
// rewritten by the next call.
func (s *Store) Purge(ctx context.Context) error {
	return s.call(func() error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.open, cancel)()
		defer context.AfterFunc(s.sound, cancel)()
		select {
		case s.purger <- struct{}{}:
			defer func() { <-s.purger }()
		case <-ctx.Done():
			return s.judge(ctx.Err())
		}
		if d := s.db.Load(); d != nil {
			if err := (purge{s, d}).run(ctx); err != nil {
				return s.judge(err)
			}
		}
		return s.judge(s.awaitRemoval(ctx, s.dir, generationPrefix+"*", func() (stay []string, _ error) {
			if d := s.db.Load(); d != nil {
				stay = []string{d.name}
			}
			return stay, nil
		}))
	})
}

// filler is the range of keys for changes whose only purpose is their record in the manifest.
var filler = pebble.KeyRange{Start: []byte{ownKind, 'f'}, End: []byte{ownKind, 'f' + 1}}

type purge struct {
	*Store
	d *database
}

func (p purge) run(ctx context.Context) error {
	var todo removals
	if err := p.exclusively(func() error {
		todo, p.d.duringPurge = p.d.removals, nil
		return nil
	}); err != nil {
		return err
	}
	if len(todo) > 0 {
		if err := p.rewrite(ctx, todo); err != nil {
			return err
		}
	}
	if err := p.renewManifest(ctx); err != nil {
		return err
	}
	return p.awaitRemoval(ctx, p.d.path, "*"+tableSuffix, func() (live []string, err error) {
		p.d.iterators.reset()
		tables, err := p.d.pebble.SSTables()
		for _, t := range slices.Concat(tables...) {
			live = append(live, t.BackingSSTNum.String()+tableSuffix)
		}
		return live, err
	})
}

// rewrite clears the live tables of what was removed.
func (p purge) rewrite(ctx context.Context, todo removals) error {
	p.d.turn.resume() // a compaction that lacked room may fit without what was removed
	for _, key := range todo {
		bounds := [][]byte{key, successor(key)}
		if len(key) == 1 {
			var err error
			if bounds, err = p.slice(key[0]); err != nil {
				return err
			}
		}
		for i := range len(bounds) - 1 {
			if err := p.sink(ctx, bounds[i], bounds[i+1]); err != nil {
				return err
			}
		}
	}
	if err := p.dropDeletions(ctx); err != nil {
		return err
	}
	return p.exclusively(func() error {
		own := pebble.KeyRange{Start: []byte{ownKind}, End: []byte{ownKind, ownKind}}
		err := p.d.ingest(own, ownTable(p.d.duringPurge, p.d.removed.Load()))
		if err == nil {
			p.d.removals = p.d.duringPurge
		}
		return err
	})
}

func successor(key []byte) []byte { return append(bytes.Clone(key), 0) }

// slice returns keys that cut a kind into the parts that are rewritten at a time.
func (p purge) slice(kind byte) ([][]byte, error) {
	bounds, end := [][]byte{{kind}}, []byte{kind + 1}
	tables, err := p.d.pebble.SSTables(pebble.WithKeyRangeFilter(bounds[0], end))
	if err != nil {
		return nil, err
	}
	var size uint64
	most := uint64(purgeSliceBytes)
	if spare := p.shared.spare; spare != nil {
		most = min(most, spare()/2)
	}
	for _, t := range tables[levels-1] {
		if size += t.Size; size >= most && t.Largest.UserKey[0] == kind && len(t.Largest.UserKey) > 1 {
			bounds, size = append(bounds, t.Largest.UserKey), 0
		}
	}
	return append(bounds, end), nil
}

// sink compacts a range of keys into the last level, where a key has one value.
func (p purge) sink(ctx context.Context, from, to []byte) error {
	// Pebble stops one level below the deepest that has the range.
	for range levels {
		tables, err := p.d.pebble.SSTables(pebble.WithKeyRangeFilter(from, to))
		if err != nil || len(slices.Concat(tables[:levels-1]...)) == 0 {
			return err
		}
		if err := p.d.pebble.Compact(ctx, from, to, false); err != nil || len(tables[levels-1]) > 0 {
			return err
		}
	}
	return nil
}

// dropDeletions rewrites the tables of the last level that name deleted keys: a table that overlaps nothing gets there
// as it is. Pebble has no call for that. So each is covered with a table that changes nothing, the deletion of range
// keys, which the store does not use, and the two are compacted.
func (p purge) dropDeletions(ctx context.Context) error {
	for first, again := true, true; again; first = false {
		tables, err := p.d.pebble.SSTables(pebble.WithProperties())
		if err != nil {
			return err
		}
		again = false
		for _, t := range tables[levels-1] {
			// Later rounds are for a cover that found nothing below it.
			if t.Properties.NumRangeKeyDels == 0 && (t.Properties.NumDeletions == 0 || !first) {
				continue
			}
			again = true
			from, to := t.Smallest.UserKey, t.Largest.UserKey
			if !t.Largest.IsExclusiveSentinel() {
				to = successor(to)
			}
			cover := func(w *sstable.Writer) error { return w.RangeKeyDelete(from, to) }
			if err := p.exclusively(func() error { return p.d.ingest(pebble.KeyRange{}, cover) }); err != nil {
				return err
			}
			if err := p.sink(ctx, from, to); err != nil {
				return err
			}
		}
	}
	return nil
}

// renewManifest replaces the manifests, which have the first and last keys of tables that are gone. Pebble begins a new one
// only when the present one has grown enough, so this adds and drops a table with a long key until it does.
func (p purge) renewManifest(ctx context.Context) error {
	files := p.d.opts.FS
	names, err := files.List(p.d.path)
	if err != nil {
		return err
	}
	var old []string
	var newest uint64
	for _, name := range names {
		if number, ok := strings.CutPrefix(name, manifestPrefix); ok {
			n, _ := strconv.ParseUint(number, 10, 64)
			old, newest = append(old, name), max(newest, n)
		}
	}
	key := append(bytes.Clone(filler.Start), make([]byte, manifestBytes/2)...)
	for p.d.manifest.Load() <= newest {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := p.exclusively(func() error { return p.d.ingest(filler, tableOf(kv.Pair{Key: key, Value: []byte{}})) }); err != nil {
			return err
		}
		key = key[:max(len(filler.Start), len(key)/2)]
	}
	return p.exclusively(func() error { // Clone copies the manifest
		for _, name := range old {
			if err := removeAll(files, files.PathJoin(p.d.path, name)); err != nil {
				return err
			}
		}
		return p.d.ingest(filler)
	})
}

// awaitRemoval waits until the files of dir that match a pattern now are durably gone, except those that may stay.
func (s *Store) awaitRemoval(ctx context.Context, dir, pattern string, mayStay func() ([]string, error)) error {
	ctx, cancel := context.WithTimeout(ctx, purgePatience)
	defer cancel()
	files := s.shared.fs
	old, err := files.List(dir)
	if errors.Is(err, fs.ErrNotExist) && s.db.Load() == nil {
		return nil
	}
	if err != nil {
		return err
	}
	for pause := purgePoll; ; pause = min(2*pause, time.Second) {
		stay, err := mayStay()
		if err != nil {
			return err
		}
		present, err := files.List(dir)
		if err != nil {
			return err
		}
		slices.Sort(stay)
		slices.Sort(present)
		old = slices.DeleteFunc(old, func(name string) bool {
			matches, _ := path.Match(pattern, name)
			_, stays := slices.BinarySearch(stay, name)
			_, there := slices.BinarySearch(present, name)
			return !matches || stays || !there
		})
		if len(old) == 0 {
			return syncDir(files, dir)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return fmt.Errorf("a backup, copy or list still reads %s: %w", old[0], ctx.Err())
		}
	}
}
