package fsm

import "github.com/tidwall/btree"

// maxOpen is how many records a shard keeps open beside those that cannot be packed. The records that changed last
// stay open, so that a busy instance is not packed and unpacked for each of its steps.
const maxOpen = 1024

// slot is the place of an identifier in the tree of a shard. The record is either open, or packed if open is nil.
type slot struct {
	key    Key
	open   *record
	packed string
	// epoch is the value of records.epoch when the slot was made. A snapshot shares the slots of earlier epochs, with
	// their open records: nobody may change these.
	epoch uint64
}

// opened leads to the slot of an open record, also after a snapshot has made the shard copy the record. So the list of
// open records does not keep old copies in memory.
type opened struct{ slot *slot }

// records has the record of every identifier, in the order of the keys.
type records struct {
	tree *btree.BTreeG[*slot]
	// open has slots of the tree whose records are in recent, to spare busy instances the search.
	open map[Key]*slot
	packer
	// recent has the open records that may be packed, in the order in which they were opened.
	recent []*opened
	// limit is maxOpen, except in tests.
	limit int
	// epoch counts the snapshots that were taken.
	epoch uint64
}

func newRecords() records {
	return records{tree: newTree(func(a, b *slot) bool { return a.key.Compare(b.key) < 0 }), open: map[Key]*slot{}, limit: maxOpen}
}

func (rs *records) len() int { return rs.tree.Len() }

// get returns the record of an identifier, nil if there is none. The caller may change the record only if it calls own
// first.
func (rs *records) get(key Key) *record {
	if s := rs.open[key]; s != nil {
		return s.open
	}
	if s, ok := rs.tree.Get(&slot{key: key}); ok {
		return rs.of(s)
	}
	return nil
}

func (rs *records) of(s *slot) *record {
	if s.open != nil {
		return s.open
	}
	r := rs.unpack(s.key, s.packed)
	r.slot = s
	return r
}

// own returns a record that the caller may change, together with its instance, and must pass to put then. The
// parameter is a record that get returned. The caller must not change the specification.
func (rs *records) own(r *record) *record {
	switch {
	case r.slot.open != r, r.slot.epoch == rs.epoch: // unpacked for this caller, or not shared with a snapshot
		return r
	case r.live == nil:
		next := *r
		return &next
	}
	return r.copy()
}

// copy returns a copy of a record with an instance.
func (r *record) copy() *record {
	next, live := newInstance()
	*next, *live = *r, *r.live
	next.live = live
	return next
}

// put stores a record. It returns the specification of the record that it replaces.
func (rs *records) put(r *record) (replaced SpecKey, ok bool) {
	r.idle = false
	if r.slot == nil { // a new instance or tombstone
		r.slot, _ = rs.tree.Get(&slot{key: r.key})
	}
	old := r.slot
	switch {
	case old == nil:
	case old.open == r: // the record has changed in place
		return r.spec, true
	default:
		replaced, ok = rs.summary(old).spec, true
		if old.open != nil {
			r.opened = old.open.opened
		}
	}
	if old != nil && old.epoch == rs.epoch {
		old.open, old.packed = r, ""
	} else {
		r.slot = &slot{key: r.key, open: r, epoch: rs.epoch}
		rs.tree.Set(r.slot)
	}
	if r.opened == nil {
		r.opened = &opened{}
		rs.recent = append(rs.recent, r.opened)
	}
	r.opened.slot, rs.open[r.key] = r.slot, r.slot
	return replaced, ok
}

// shed replaces a stored tombstone by a copy that keeps nothing of its instance in memory. The two may share an allocation, and
// the texts of the tombstone may be parts of the packed form of both.
func (rs *records) shed(key Key) {
	r := rs.get(key)
	next := new(*r)
	if packed, ok := rs.pack(r); ok {
		next = rs.unpack(r.key, packed)
		next.slot = r.slot
	}
	rs.put(next)
}

// load stores a record whose key is higher than all others. It packs the record if possible.
func (rs *records) load(r *record) (replaced SpecKey, ok bool) {
	s := &slot{key: r.key, epoch: rs.epoch}
	if s.packed, ok = rs.pack(r); !ok {
		s.open, r.slot = r, s
	}
	old, ok := rs.tree.Load(s)
	if !ok {
		return SpecKey{}, false
	}
	return rs.summary(old).spec, true
}

func (rs *records) remove(r *record) bool {
	delete(rs.open, r.key)
	_, ok := rs.tree.Delete(r.slot)
	return ok
}

// packIdle packs the records that changed least recently, as long as more than the limit are open. For each entry it
// looks at a bounded number, but at more than the entry can open.
func (rs *records) packIdle(commands int) {
	for range 16 + 4*commands {
		if len(rs.recent) <= rs.limit {
			return
		}
		first := rs.recent[0]
		rs.recent = rs.recent[1:]
		s, r := first.slot, first.slot.open
		if !r.idle {
			r.idle = true
			rs.recent = append(rs.recent, first)
			continue
		}
		if s.epoch != rs.epoch {
			if now, _ := rs.tree.Get(s); now != s {
				continue // the record was removed
			}
		}
		delete(rs.open, r.key)
		packed, ok := rs.pack(r)
		switch {
		case !ok:
			r.opened = nil // the record stays open, at least until it is replaced
		case s.epoch == rs.epoch:
			s.open, s.packed = nil, packed
		default:
			rs.tree.Set(&slot{key: r.key, packed: packed, epoch: rs.epoch})
		}
	}
}

// summary returns what a search for instances looks at.
func (rs *records) summary(s *slot) summary {
	switch r := s.open; {
	case r == nil:
		return rs.summarize(s.packed)
	case r.live == nil:
		return summary{spec: r.spec}
	default:
		return summary{live: true, offModel: r.live.offModel, overdue: r.live.overdue(), spec: r.spec, state: r.live.state, createdAt: r.live.createdAt, updatedAt: r.live.updatedAt()}
	}
}

// ascend calls visit for each identifier from the given key on, until visit returns false.
func (rs *records) ascend(from Key, visit func(*slot) bool) { rs.tree.Ascend(&slot{key: from}, visit) }

// view returns a copy of the records that later changes do not affect. Another goroutine may read it with each.
func (rs *records) view() *records {
	rs.epoch++
	return &records{tree: rs.tree.Copy(), packer: rs.packer}
}

// each calls visit for each record in the order of the keys, until visit returns an error.
func (rs *records) each(visit func(*record) error) error {
	return each(rs.tree, func(s *slot) error { return visit(rs.of(s)) })
}
