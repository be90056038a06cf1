package pebblekv

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/spexio/spex/internal/storage/kv"
)

// maxRemovals is how many single keys of a kind are noted. A purge rewrites some hundred MB around each.
const maxRemovals = 256

var removalsKey = []byte{ownKind, 'r'}

// removals says where the files may hold what Purge has to clear: keys that were deleted, or written as
// kv.Pair.Removed. It is stored with the batch that changes it. It is sorted, and never changed in place. A key of one
// byte stands for its whole kind.
type removals [][]byte

// with returns the removals after a batch.
func (r removals) with(pairs []kv.Pair) (_ removals, changed bool) {
	var whole [256]bool
	var count [256]int
	for _, key := range r {
		whole[key[0]] = whole[key[0]] || len(key) == 1
		count[key[0]]++
	}
	var added removals
	for _, p := range pairs {
		kind := p.Key[0]
		if p.Value != nil && !p.Removed || whole[kind] {
			continue
		}
		key := p.Key
		if count[kind]++; count[kind] > maxRemovals {
			key = key[:1]
		}
		whole[kind] = len(key) == 1
		added = append(added, bytes.Clone(key))
	}
	if len(added) == 0 {
		return r, false
	}
	all := slices.DeleteFunc(append(added, r...), func(key []byte) bool { return whole[key[0]] && len(key) > 1 })
	slices.SortFunc(all, bytes.Compare)
	return slices.CompactFunc(all, bytes.Equal), true
}

func (r removals) pair() kv.Pair {
	value := []byte{}
	for _, key := range r {
		value = append(binary.AppendUvarint(value, uint64(len(key))), key...)
	}
	return kv.Pair{Key: removalsKey, Value: value}
}

func (d *database) loadRemovals() error {
	value, closer, err := d.pebble.Get(removalsKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	defer closer.Close()
	for len(value) > 0 {
		size, n := binary.Uvarint(value)
		if n <= 0 || size == 0 || size > uint64(len(value)-n) {
			return errors.New("the list of removed keys is malformed")
		}
		d.removals = append(d.removals, bytes.Clone(value[n:n+int(size)]))
		value = value[n+int(size):]
	}
	return nil
}
