package fsm

import (
	"slices"
	"sync/atomic"
)

// The store reads keys fastest in their own order, and cannot stop halfway. So a search fetches its records in parts, which begin
// with firstPart records and grow by partGrowth while there is room.
const firstPart, partGrowth = 16, 8

// fetch reads the records of the first instances in an index, as far as storeLimits.bytes allows, and at least one.
func (x *storeSearch) fetch(first *topList[listCursor]) error {
	ranks := first.sorted()
	x.through, x.more = first.bound, first.full
	done, bytes := 0, 0
	for size := firstPart; done < len(ranks); {
		part := ranks[done:min(done+size, len(ranks))]
		n, used, err := x.fetchPart(part, x.limits.bytes-bytes)
		if err != nil {
			return err
		}
		done, bytes = done+n, bytes+used
		if bytes >= x.limits.bytes && done < len(ranks) {
			x.through, x.more, x.full = ranks[done-1], true, true
			return nil
		}
		size = min(size*partGrowth, 1+(x.limits.bytes-bytes)/(1+used/n))
	}
	return nil
}

// fetchPart reads records up to the first that fills a room, and returns their number and their bytes.
func (x *storeSearch) fetchPart(part []listCursor, room int) (n, bytes int, err error) {
	keys := x.keysOf(part)
	values, sizes := make([]storedRecord, len(keys)), make([]int, len(keys))
	var total atomic.Int64
	err = x.visit(x.store, keys, func(i int, value []byte) {
		sizes[i] = len(value)
		before := int(total.Add(int64(len(value)))) - len(value)
		if before < room {
			values[i] = storedRecordOf(value)
		}
	})
	n, bytes = len(part), int(total.Load())
	isLeftOut := false
	for i, size := range sizes {
		isLeftOut = isLeftOut || size > 0 && values[i].packed == ""
	}
	if err == nil && isLeftOut { // the sizes now tell which records fit
		for n, bytes = 0, 0; n < len(part) && bytes < room; n++ {
			i, _ := slices.BinarySearchFunc(keys, Key{x.namespace, part[n].id}, Key.Compare)
			bytes += sizes[i]
		}
		keys = x.keysOf(part[:n])
		values, err = x.read(x.store, keys)
	}
	if err != nil {
		return 0, 0, err
	}
	for i, r := range values {
		if r.packed == "" {
			x.hits = append(x.hits, searchHit{listCursor{id: keys[i].ID}, &cacheEntry{key: keys[i]}})
		}
		x.check(keys[i], r)
	}
	return n, bytes, nil
}

// keysOf returns the keys of instances in the order of the store.
func (x *storeSearch) keysOf(ranks []listCursor) []Key {
	keys := make([]Key, len(ranks))
	for i, r := range ranks {
		keys[i] = Key{x.namespace, r.id}
	}
	slices.SortFunc(keys, Key.Compare)
	return slices.Compact(keys) // a checkpoint may have moved an instance from one class to the next
}
