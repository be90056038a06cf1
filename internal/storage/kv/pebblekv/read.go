package pebblekv

import (
	"bytes"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/spexio/spex/internal/storage/kv"
)

const (
	// idleIterators is how many iterators a database keeps for Get. Setting one up costs ten times as much as finding
	// out that a key is absent.
	idleIterators = 2
	// Get reads in parallel once it has found serialHits keys: only keys that exist cost a read from the disk. Each of at
	// most maxReaders goroutines takes at least keysPerReader keys.
	serialHits    = 4
	maxReaders    = 8
	keysPerReader = 16
)

// pointReads makes SeekPrefixGE ask the filters of the last level too, where most keys are.
var pointReads = pebble.IterOptions{UseL6Filters: true}

// iterators keeps iterators over the present tables for their next use.
type iterators struct {
	mu   sync.Mutex // guards the fields below
	idle []*pebble.Iterator
	// epoch counts the calls of reset.
	epoch uint64
}

func (p *iterators) take(db *pebble.DB) (it *pebble.Iterator, epoch uint64, err error) {
	p.mu.Lock()
	epoch = p.epoch
	if n := len(p.idle); n > 0 {
		it, p.idle = p.idle[n-1], p.idle[:n-1]
	}
	p.mu.Unlock()
	if it == nil {
		it, err = db.NewIter(&pointReads)
	}
	return it, epoch, err
}

func (p *iterators) put(it *pebble.Iterator, epoch uint64, mayKeep bool) error {
	p.mu.Lock()
	keep := mayKeep && it.Error() == nil && epoch == p.epoch && len(p.idle) < idleIterators
	if keep {
		p.idle = append(p.idle, it)
	}
	p.mu.Unlock()
	if keep {
		return nil
	}
	return it.Close()
}

// reset gives up all iterators that were made so far.
func (p *iterators) reset() {
	p.mu.Lock()
	idle := p.idle
	p.idle = nil
	p.epoch++
	p.mu.Unlock()
	for _, it := range idle {
		_ = it.Close() // only iterators without an error are kept
	}
}

// read runs a read of the database, if there is one.
func (s *Store) read(do func(*database) error) error {
	if !s.gate.enter() {
		return kv.ErrClosed
	}
	defer s.gate.leave()
	d := s.db.Load()
	if d == nil || s.Err() != nil {
		return s.Err()
	}
	return s.judge(do(d))
}

// Get implements kv.Reader.
func (s *Store) Get(keys [][]byte, found func(int, []byte)) error {
	return s.read(func(d *database) error {
		defer d.shared.gets.leave(d.shared.gets.enter(d.shared))
		it, epoch, err := d.iterators.take(d.pebble)
		if err != nil {
			return err
		}
		var huge atomic.Bool // an idle iterator would keep each version of such a value in memory
		err = get(it, keys, func(i int, value []byte) {
			if len(value) >= hugeBytes {
				huge.Store(true)
			}
			found(i, value)
		})
		return errors.Join(err, d.iterators.put(it, epoch, !huge.Load() && !d.shared.scarce()))
	})
}

// Scan implements kv.Reader.
func (s *Store) Scan(from, to []byte, backward bool, visit func(key, value []byte) bool) error {
	return s.read(func(d *database) error {
		defer d.shared.scans.leave(d.shared.scans.enter(d.shared))
		return scan(d.pebble.NewIter, from, to, backward, visit)
	})
}

func get(it *pebble.Iterator, keys [][]byte, found func(int, []byte)) error {
	hits := 0
	for i, key := range keys {
		if readers := min(maxReaders, (len(keys)-i)/keysPerReader); hits >= serialHits && readers > 1 {
			return getInParallel(it, readers, keys, i, found)
		}
		hit, err := getOne(it, key, i, found)
		if err != nil {
			return err
		}
		if hit {
			hits++
		}
	}
	return nil
}

func getOne(it *pebble.Iterator, key []byte, i int, found func(int, []byte)) (bool, error) {
	if !it.SeekPrefixGE(key) {
		return false, it.Error()
	}
	value, err := it.ValueAndErr()
	if err == nil {
		found(i, value)
	}
	return true, err
}

// getInParallel reads the keys from first on, from the same tables as it.
func getInParallel(it *pebble.Iterator, readers int, keys [][]byte, first int, found func(int, []byte)) error {
	errs := make([]error, readers)
	var wg sync.WaitGroup
	n := len(keys) - first
	for r := range readers {
		own, err := it.Clone(pebble.CloneOptions{})
		if errs[r] = err; err != nil {
			break
		}
		wg.Go(func() {
			for i := first + n*r/readers; i < first+n*(r+1)/readers && errs[r] == nil; i++ {
				_, errs[r] = getOne(own, keys[i], i, found)
			}
			errs[r] = errors.Join(errs[r], own.Close())
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func scan(open func(*pebble.IterOptions) (*pebble.Iterator, error), from, to []byte, backward bool, visit func(key, value []byte) bool) (err error) {
	if len(to) > 0 && to[0] == ownKind {
		to = to[:1]
	}
	if bytes.Compare(from, to) >= 0 {
		return nil
	}
	if len(from) == 0 {
		from = nil // no bound; Pebble takes an empty one for a key, and no key is empty
	}
	it, err := open(&pebble.IterOptions{LowerBound: from, UpperBound: to})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	first, next := it.First, it.Next
	if backward {
		first, next = it.Last, it.Prev
	}
	for ok := first(); ok; ok = next() {
		value, err := it.ValueAndErr()
		if err != nil || !visit(it.Key(), value) {
			return err
		}
	}
	return nil
}

// view reads the tables of one moment. An iterator that is never moved keeps them; reads use clones of it.
type view struct {
	db   *database
	pin  *pebble.Iterator
	gate gate
}

// Pin implements kv.Store. The view keeps tables on the disk that compactions have replaced.
func (s *Store) Pin() (kv.View, error) {
	var v kv.View = kv.NewMemory()
	err := s.read(func(d *database) error {
		pin, err := d.pebble.NewIter(&pointReads)
		if err == nil {
			d.users.Add(1)
			v = &view{db: d, pin: pin}
		}
		return err
	})
	if err != nil {
		return nil, errors.Join(err, v.Close())
	}
	return v, nil
}

func (v *view) clone(o *pebble.IterOptions) (*pebble.Iterator, error) {
	return v.pin.Clone(pebble.CloneOptions{IterOptions: o})
}

func (v *view) read(do func() error) error {
	if !v.gate.enter() {
		return kv.ErrClosed
	}
	defer v.gate.leave()
	if err := v.db.Err(); err != nil {
		return err
	}
	return v.db.judge(do())
}

func (v *view) Get(keys [][]byte, found func(int, []byte)) error {
	return v.read(func() error {
		it, err := v.clone(nil)
		if err != nil {
			return err
		}
		err = get(it, keys, found)
		return errors.Join(err, it.Close())
	})
}

func (v *view) Scan(from, to []byte, backward bool, visit func(key, value []byte) bool) error {
	return v.read(func() error { return scan(v.clone, from, to, backward, visit) })
}

func (v *view) Close() error {
	if !v.gate.close() {
		return nil
	}
	return errors.Join(v.pin.Close(), v.db.release())
}
