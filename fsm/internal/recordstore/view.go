package recordstore

import (
	"slices"
	"sync"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/storage/kv"
)

// PinnedRecords has all records of a shard at one point in time, for a snapshot of the shard: a view of the store that later writes do not
// affect, and packed copies of the changed records, which override it. It needs no lock.
type PinnedRecords struct {
	StoreMetadata
	stored  kv.View
	changed []packedRecord
	fail    func(error)

	sorting, closing sync.Once
}

// packedRecord is one record of a snapshot of the shard before it is decoded: its identifier, its packed form or head, and its segments
// that the store lacks. packed is empty if the record was removed.
type packedRecord struct {
	key      machine.Key
	packed   string
	segments *CachedSegments
}

// Pin returns a view of all records that later changes do not affect. The caller holds the lock for writing, and must release the view.
func (rc *RecordCache) Pin() (*PinnedRecords, error) {
	stored, err := rc.Store.Pin()
	if err != nil {
		return nil, err
	}
	v := &PinnedRecords{StoreMetadata: rc.StoreMetadata, stored: stored, changed: make([]packedRecord, len(rc.Changed)), fail: rc.fail}
	for i, c := range rc.Changed {
		packed := rc.packedForm(c)
		v.changed[i] = packedRecord{c.Key, packed, c.segments.frozen()}
	}
	return v, nil
}

// Release closes the pinned view of the store, so that the store can free the old data. It may be called more than once.
func (v *PinnedRecords) Release() { v.closing.Do(func() { _ = v.stored.Close() }) }

// Each calls visit for each pinned record, with all its segments read, in the order of the identifiers, until visit returns an error. A nil
// receiver has no records.
func (v *PinnedRecords) Each(visit func(*judge.InstanceRecord) error) error {
	if v == nil {
		return nil
	}
	v.sorting.Do(func() { slices.SortFunc(v.changed, func(a, b packedRecord) int { return a.key.Compare(b.key) }) })
	codec, changed := RecordCodec{Names: &NameInterner{}}, v.changed
	var stopped error
	emit := func(next packedRecord) {
		if stopped != nil || next.packed == "" {
			return
		}
		var r *judge.InstanceRecord
		if r, stopped = v.unpackWhole(&codec, next); stopped != nil {
			v.fail(stopped)
			return
		}
		stopped = visit(r)
	}
	err := v.ScanRecords(v.stored, []byte{RecordKind}, []byte{RecordKind + 1}, func(key machine.Key, value []byte) bool {
		overridden := false
		for ; len(changed) > 0 && changed[0].key.Compare(key) <= 0; changed = changed[1:] {
			emit(changed[0])
			overridden = changed[0].key == key
		}
		if !overridden {
			emit(packedRecord{key: key, packed: StoredRecordOf(value).Packed})
		}
		return stopped == nil
	})
	if err != nil {
		v.fail(err)
		return err
	}
	for _, next := range changed {
		emit(next)
	}
	return stopped
}

// unpackWhole unpacks a record, and reads all its segments into memory.
func (v *PinnedRecords) unpackWhole(codec *RecordCodec, of packedRecord) (r *judge.InstanceRecord, err error) {
	defer EndAtFailedRead()
	reader := SegmentReader{Store: v.stored, names: codec.Names, Cached: of.segments, fail: func(failure error) { err = failure }}
	r, err = codec.Unpack(of.key, of.packed, func() SegmentReader { return reader })
	if err == nil && HasSegments(r) {
		reader.readAll(r, StepList, RequestList)
	}
	return r, err
}
