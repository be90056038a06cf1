package fsm

import (
	"slices"
	"sync"

	"github.com/spexio/spex/internal/storage/kv"
)

// recordsView has the records of one moment: those of a view of the store, and over them the changed ones.
type recordsView struct {
	storeContents
	stored  kv.View
	changed []packedRecord
	fail    func(error)

	sorting, closing sync.Once
}

// packedRecord is the record of an identifier. packed is empty if there is none.
type packedRecord struct {
	key      Key
	packed   string
	segments *cachedSegments
}

// pin returns a view that later changes do not affect. The caller holds the lock for writing.
func (rc *recordCache) pin() (*recordsView, error) {
	stored, err := rc.store.Pin()
	if err != nil {
		return nil, err
	}
	v := &recordsView{storeContents: rc.storeContents, stored: stored, changed: make([]packedRecord, len(rc.changed)), fail: rc.fail}
	for i, c := range rc.changed {
		packed := rc.packedForm(c)
		v.changed[i] = packedRecord{c.key, packed, c.segments.frozen()}
	}
	return v, nil
}

func (v *recordsView) release() { v.closing.Do(func() { _ = v.stored.Close() }) }

// each calls visit for each record in the order of the keys, until visit returns an error. A nil view has no records.
func (v *recordsView) each(visit func(*instanceRecord) error) error {
	if v == nil {
		return nil
	}
	v.sorting.Do(func() { slices.SortFunc(v.changed, func(a, b packedRecord) int { return a.key.Compare(b.key) }) })
	p, changed := recordCodec{names: &sharedNames{}}, v.changed
	var stopped error
	emit := func(next packedRecord) {
		if stopped != nil || next.packed == "" {
			return
		}
		var r *instanceRecord
		if r, stopped = v.whole(&p, next); stopped != nil {
			v.fail(stopped)
			return
		}
		stopped = visit(r)
	}
	err := v.scanRecords(v.stored, []byte{recordKind}, []byte{recordKind + 1}, func(key Key, value []byte) bool {
		overridden := false
		for ; len(changed) > 0 && changed[0].key.Compare(key) <= 0; changed = changed[1:] {
			emit(changed[0])
			overridden = changed[0].key == key
		}
		if !overridden {
			emit(packedRecord{key: key, packed: storedRecordOf(value).packed})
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

// whole returns a record that has read all its pieces.
func (v *recordsView) whole(p *recordCodec, of packedRecord) (r *instanceRecord, err error) {
	defer endAtFailedRead()
	reader := segmentReader{store: v.stored, names: p.names, cached: of.segments, fail: func(failure error) { err = failure }}
	r, err = p.unpack(of.key, of.packed, func() segmentReader { return reader })
	if err == nil && hasSegments(r) {
		reader.readAll(r, stepList, requestList)
	}
	return r, err
}
