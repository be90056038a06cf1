package fsm

import (
	"slices"
	"time"

	"github.com/spexio/spex/internal/kv"
	"github.com/spexio/spex/internal/rules"
)

// The records of a shard are in a kv.Store, behind the write-back cache of this file. A record that has changed stays in the
// cache until a checkpoint has written it (records_write.go), and every reader prefers it to what the store and its indexes
// say. So the cache decides no result, and a step changes no index.

const (
	// maxOpen is how many short records a shard keeps open between two log entries. The records that were used last stay open, so
	// that a busy instance is not packed and unpacked for each of its steps.
	maxOpen = 1024
	// A record is long if it takes more than longBytes when it is open. It is dear to unpack, so it stays open while there is room, and
	// makes room only after longIdle without use.
	longBytes = 16 << 10
	longIdle  = int64(10 * time.Second)
	// cachedBytes is about the memory of a cached identifier besides its record.
	cachedBytes = 360
)

// bounds limit the memory and the work for the indexes. They change no result. Tests lower them.
type bounds struct {
	// classes bounds the classes of a shard, for when a program puts ids into the names of its states. Beyond it, new states share
	// the lumped classes of their specification.
	classes int
	// expiries is how many tombstones an expiryQueue reads at a time.
	expiries int
	// walked and fetched bound the records that a search reads in vain: one after the other, and one by one.
	walked, fetched int
	// few is the number of instances up to which it is cheaper to read all their keys in an index than to walk.
	few int
	// swept bounds the keys that one call of Sweep looks at.
	swept int
}

var usualBounds = bounds{classes: 4096, expiries: 512, walked: 5_000, fetched: 256, few: 20_000, swept: 50_000}

// cached is what the cache knows of an identifier. If open is nil and packed is empty, it knows that there is no record.
type cached struct {
	// soonest is no later than the deadlines of the instance. Like summary, it is set while changed is.
	soonest int64
	summary summary
	key     Key
	open    *record
	// packed is empty while the open record is newer.
	packed string
	// stored is where the store has the record.
	stored filing
	// size and openSize are the parts of records.size, and of records.openSize.
	size, openSize int
	// changed is set while the store lacks something. changedAgain is set if the checkpoint under way lacks it too.
	changed, changedAgain bool
	// ended is set if an instance has ended since the store got the record.
	ended bool
	// touched, opened and queued are set while the lists of these names have the identifier.
	touched, opened, queued bool
	// idle is set when the record may be packed, unless it is used before.
	idle bool
	// usedAt is the time of the last log entry that has used the record.
	usedAt int64
}

func (c *cached) exists() bool { return c.open != nil || c.packed != "" }

// records has the record of every identifier. The lock of the shard guards it.
type records struct {
	contents
	store kv.Store
	// fail is told of every read that has failed.
	fail  func(error)
	cache map[Key]*cached
	packer
	// touched has what the current log entry has changed, and changed all that the store lacks.
	touched, changed []*cached
	// opened has the open records, and queued those that may leave the cache, the oldest first.
	opened, queued []*cached
	// limit bounds size plus openSize, as far as changed records allow. size is the memory of all records if they were packed,
	// changedSize the part of the changed ones, and openSize what the open ones take in addition.
	limit, size, changedSize, openSize int
	count                              int
	bounds                             bounds
	// openLimit bounds openSize. fresh counts the records that were opened since shrink, and now is the time of the log.
	openLimit, fresh int
	now              int64
	// expiring has the tombstones whose requests have times, and the others.
	expiring [2]expiryQueue
	// writes counts the checkpoints that have ended.
	writes uint64
}

func newRecords(store kv.Store, limit int, fail func(error)) *records {
	rs := &records{store: store, limit: limit, openLimit: limit / 2, bounds: usualBounds, fail: fail, cache: map[Key]*cached{}, contents: contents{slots: AllSlots(), nextClass: 1}}
	rs.names = &sharedNames{}
	rs.forgetExpiring()
	return rs
}

// setLike gives new records the settings of those that they replace.
func (rs *records) setLike(old *records) {
	rs.limit, rs.openLimit, rs.bounds, rs.fail = old.limit, old.openLimit, old.bounds, old.fail
}

func (rs *records) len() int { return rs.count }

// readFailure is the panic that ends Apply when a record cannot be read.
type readFailure struct{ err error }

// must ends Apply after a failed read: no command may take the record for absent.
func (rs *records) must(err error) {
	if err != nil {
		rs.fail(err)
		panic(readFailure{err})
	}
}

// get returns the record of an identifier, nil if there is none. It is for Apply alone. A caller that changes the record must
// pass it to put, and must not change its specification.
func (rs *records) get(key Key) *record { return rs.use(key).open }

// use returns the cached identifier, with its record open.
func (rs *records) use(key Key) *cached {
	c := rs.cache[key]
	if c == nil {
		rs.fetch([]Key{key})
		c = rs.cache[key]
	}
	if c.idle, c.usedAt = false, rs.now; c.open == nil && c.packed != "" {
		rs.reopen(c)
	}
	return c
}

func (rs *records) reopen(c *cached) {
	r, err := rs.unpack(c.key, c.packed)
	rs.must(err)
	rs.setOpen(c, r)
	rs.weigh(c)
}

func (rs *records) setOpen(c *cached, r *record) {
	if c.open, r.cached = r, c; !c.opened {
		c.opened, rs.opened = true, append(rs.opened, c)
		rs.fresh++
	}
}

// fetch reads identifiers that the cache lacks, all at once. It reorders keys.
func (rs *records) fetch(keys []Key) {
	slices.SortFunc(keys, Key.Compare)
	keys = slices.Compact(keys)
	values, err := rs.read(rs.store, keys)
	rs.must(err)
	for i, key := range keys {
		c := &cached{key: key, packed: values[i].packed}
		if rs.cache[key] = c; c.exists() {
			rs.reopen(c)
			c.stored = c.open.filing(values[i].class)
			continue
		}
		rs.weigh(c)
		rs.enqueue(c)
	}
}

// peek is get for readers: it leaves the cache as it is. After a failed read it returns nil, and Shard.Err is set.
func (rs *records) peek(key Key) *record {
	c := rs.cache[key]
	if c == nil {
		values, err := rs.read(rs.store, []Key{key})
		if err != nil {
			rs.fail(err)
			return nil
		}
		c = &cached{key: key, packed: values[0].packed}
	}
	return rs.recordOf(c)
}

// recordOf is peek for an identifier that the caller has found.
func (rs *records) recordOf(c *cached) *record {
	if c.open != nil || c.packed == "" {
		return c.open
	}
	r, err := new(packer).unpack(c.key, c.packed)
	if err != nil {
		rs.fail(err)
	}
	return r
}

// copy returns a copy of a record with an instance.
func (r *record) copy() *record {
	next, live := newInstance()
	*next, *live = *r, *r.live
	next.live, live.rules = live, rules.Clone(live.rules)
	return next
}

// put stores a record. It returns the specification of the record that it replaces.
func (rs *records) put(r *record) (replaced SpecKey, ok bool) {
	c := r.cached
	if c == nil { // a new instance or tombstone
		c = rs.use(r.key)
	}
	if ok = c.open != nil; ok {
		replaced = c.open.spec
	} else {
		rs.count++
	}
	rs.setOpen(c, r)
	rs.touch(c)
	return replaced, ok
}

// load is put for an identifier that is known to have no record. It keeps nothing of r's lists.
func (rs *records) load(r *record, p *specState) {
	c := &cached{key: r.key, open: r, changedAgain: true}
	rs.cache[r.key] = c
	rs.count++
	rs.settle(c, p)
	rs.close(c)
}

func (rs *records) remove(r *record) bool {
	c := rs.use(r.key)
	if c.open == nil {
		return false
	}
	c.open = nil
	rs.count--
	rs.touch(c)
	return true
}

func (rs *records) touch(c *cached) {
	c.ended = c.ended || c.open == nil || c.open.live == nil
	if c.packed, c.changedAgain = "", true; !c.touched {
		c.touched, rs.touched = true, append(rs.touched, c)
	}
}

// settleAll ends the changes of a log entry. It returns the earliest deadline of the records that have changed.
func (rs *records) settleAll(spec func(SpecKey) *specState) (soonest int64) {
	soonest = noDeadline
	for _, c := range rs.touched {
		var p *specState
		if c.touched = false; c.open != nil {
			p = spec(c.open.spec)
		}
		rs.settle(c, p)
		soonest = min(soonest, c.soonest)
	}
	clear(rs.touched)
	rs.touched = rs.touched[:0]
	return soonest
}

// settle notes what readers must know about a changed record, whose specification is p.
func (rs *records) settle(c *cached, p *specState) {
	if !c.changed {
		c.changed, rs.changed = true, append(rs.changed, c)
		rs.changedSize += c.size
	}
	c.summary, c.soonest = summary{}, noDeadline
	if r := c.open; r != nil && r.live != nil {
		c.summary, c.soonest = p.summarize(r)
	} else if r != nil {
		c.summary = summary{classKey: classKey{spec: r.spec, traits: isTombstone}, filing: r.filing(0)}
		rs.expires(c.summary.expiry(c.key))
		rs.close(c) // the open record may share its memory with the instance that it had
	}
	rs.weigh(c)
}

// weigh brings the sums of memory up to date.
func (rs *records) weigh(c *cached) {
	size, openSize := len(c.packed), 0
	if c.open != nil {
		size, openSize = c.open.sizes()
	}
	size += cachedBytes + len(c.key.ID)
	if c.changed {
		rs.changedSize += size - c.size
	}
	rs.size, rs.openSize = rs.size+size-c.size, rs.openSize+openSize-c.openSize
	c.size, c.openSize = size, openSize
}

// sizes estimates the memory of a record when it is packed, and what it takes in addition while it is open.
func (r *record) sizes() (packed, open int) {
	packed, open = 64+30*r.window.Len(), 400+160*r.window.Len()
	if in := r.live; in != nil {
		for _, m := range in.meta {
			packed, open = packed+len(m.GetKey())+len(m.GetValue()), open+96
		}
		if n := in.history.len(); n > 0 {
			// The last step stands for all, so that a step need not look at a long history.
			last := in.history.at(in.seq)
			each := len(last.t.Action) + len(last.t.To) + len(last.data) + len(last.judgement.GetExplanation())
			packed, open = packed+n*(8+each), open+n*96
		}
	}
	return packed, open
}

// packedForm returns the packed record, which is empty if there is none. The caller must hold the lock for writing.
func (rs *records) packedForm(c *cached) string {
	if c.packed == "" && c.open != nil {
		c.packed = rs.pack(c.open)
	}
	return c.packed
}

func (rs *records) close(c *cached) {
	rs.packedForm(c)
	c.open = nil
	rs.weigh(c)
	rs.enqueue(c)
}

func (rs *records) enqueue(c *cached) {
	if !c.queued && !c.changed && c.open == nil {
		c.queued, rs.queued = true, append(rs.queued, c)
	}
}

// shrink packs open records, and drops the oldest that the store has, until the limits hold. No log entry may be under way.
func (rs *records) shrink() {
	// If more are busy than fit, the newest give way. So some stay open, while in turns each would be packed before its next use.
	for n := len(rs.opened) - 1; n >= 0 && rs.openSize > rs.openLimit; n-- {
		c := rs.opened[n]
		rs.opened[n], rs.opened = nil, rs.opened[:n]
		if c.opened = false; c.open != nil {
			rs.close(c)
		}
	}
	for range 16 + 4*rs.fresh {
		tight := rs.openSize > rs.openLimit/4*3
		if !tight && len(rs.opened) <= maxOpen || len(rs.opened) == 0 {
			break
		}
		switch c := shift(&rs.opened); {
		case c.open == nil:
			c.opened = false
		case c.openSize <= longBytes && c.idle, tight && rs.now-c.usedAt > longIdle:
			c.opened = false
			rs.close(c)
		default:
			c.idle, rs.opened = true, append(rs.opened, c)
		}
	}
	rs.fresh = 0
	for len(rs.queued) > 0 && rs.size+rs.openSize > rs.limit {
		c := shift(&rs.queued)
		if c.queued = false; !c.changed && c.open == nil && rs.cache[c.key] == c {
			delete(rs.cache, c.key)
			rs.size -= c.size
		}
	}
}

func shift(list *[]*cached) *cached {
	first := (*list)[0]
	(*list)[0], *list = nil, (*list)[1:]
	return first
}

// dropCache empties the cache. Changes that no checkpoint has written are lost.
func (rs *records) dropCache() {
	clear(rs.cache)
	rs.touched, rs.changed, rs.opened, rs.queued = rs.touched[:0], rs.changed[:0], rs.opened[:0], rs.queued[:0]
	rs.size, rs.changedSize, rs.openSize = 0, 0, 0
}

// overrides reports whether the cache has something newer than the store and its indexes.
func (rs *records) overrides(key Key) bool {
	c := rs.cache[key]
	return c != nil && c.changed
}
