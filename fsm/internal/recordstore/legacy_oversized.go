package recordstore

import (
	"slices"

	"github.com/spexio/spex/internal/storage/kv"
)

// Below feature.Pieces, as during an upgrade, long records are not cut into segments, so a record may be too large for the cache. Only then
// does a shard borrow memory, from a reserve that the shards of a node share.
//
// A record that would take much of the cache stays open in memory from that reserve. It then counts neither against the cache's budget nor
// among the unwritten bytes that trigger a checkpoint, so its steps cause no packing and no checkpoint. It is written by the checkpoints
// that truncate the Raft log.

// An open record that is not cut into segments borrows its memory from a reserve of the node if it would take a quarter of the cache. It
// never does so below minBorrowed bytes, and always from alwaysBorrowed bytes on.
const minBorrowed, alwaysBorrowed = 64 << 10, 1 << 20

// oversizedOpenRecords tracks the records that are too large for the cache, and stay open in memory that the shard has borrowed from a
// reserve of its node. That happens only below feature.Pieces, when long records are not cut into segments.
type oversizedOpenRecords struct {
	Loan    *kv.Loan
	records []*CacheEntry
	// bytes is the whole memory of these records while they are open. It does not count against the cache's limit, since the shard borrows
	// it from a pool that all shards of the node share.
	bytes int
	// lastWantedAt is when the node's reserve of memory had last refused a loan to any shard, as of this shard's last check. A newer
	// refusal makes the shard give back the memory of its unused records.
	lastWantedAt int64
}

// resize changes the memory that the record of c borrows from the node's reserve to the given bytes, and reports whether the record has
// them. With 0 bytes, or if the reserve refuses, the record gives back all that it had. now is the time of the current log entry.
func (b *oversizedOpenRecords) resize(c *CacheEntry, bytes int, now int64) bool {
	others := b.bytes - c.borrowed
	if bytes > 0 && b.Loan.Resize(others+bytes, now) {
		if c.borrowed == 0 {
			b.records = append(b.records, c)
		}
		c.borrowed, b.bytes = bytes, others+bytes
		return true
	}
	if c.borrowed > 0 {
		b.Loan.Resize(others, now)
		b.records = slices.DeleteFunc(b.records, func(o *CacheEntry) bool { return o == c })
		c.borrowed, b.bytes = 0, others
	}
	return false
}

// releaseAll gives all memory that the oversized records have borrowed back to the node's reserve. The cache must have dropped them.
func (b *oversizedOpenRecords) releaseAll() {
	b.Loan.Resize(0, 0)
	b.records, b.bytes = nil, 0
}

// recordsToClose returns the oversized records that should be packed, to give their borrowed memory back to the node's reserve. If the
// reserve has refused a loan to any shard since the last call, these are the records that had long been unused by then. If cuts is set, the
// cache cuts long records into segments and needs no loan, so it returns all.
func (b *oversizedOpenRecords) recordsToClose(cuts bool) (list []*CacheEntry) {
	if cuts {
		return slices.Clone(b.records)
	}
	wanted := b.Loan.WantedAt()
	if wanted == b.lastWantedAt {
		return nil
	}
	b.lastWantedAt = wanted
	for _, c := range b.records {
		if wanted-c.usedAt > largeUnusedTime {
			list = append(list, c)
		}
	}
	return list
}

// borrow keeps an oversized open record outside the cache's budget, by borrowing its openSize bytes from a reserve of the node. It does so
// if the record of c is too large for the cache or is borrowing already, and reports whether the reserve has lent the memory.
func (rc *RecordCache) borrow(c *CacheEntry, openSize int) bool {
	had := c.borrowed > 0
	needs := !rc.cutsLongRecords() && openSize >= min(max(rc.Limit/4, minBorrowed), alwaysBorrowed)
	if !had && !needs {
		return false
	}
	if rc.Borrowing.resize(c, openSize, rc.Now) {
		c.Packed = "" // keeping the packed form too would double the memory
		return true
	}
	if had && c.Open != nil {
		rc.setOpen(c, c.Open) // list it among the open records again, so that the cache can pack it
	}
	return false
}
