package recordstore

import (
	"slices"

	"github.com/spexio/spex/internal/storage/kv/reserve"
)

// Below feature.Pieces, as during an upgrade, a record is one value however long it is. Only then does a shard borrow memory, from a
// reserve that the shards of a node share.
//
// A record that would take much of the cache stays open in borrowed memory. It then counts neither for the limits of the cache nor as
// unwritten bytes, so its steps cause no packing and no checkpoint. It is written by the checkpoints that truncate the Raft log.

// An open record borrows memory if it takes a quarter of the cache, but never below minBorrowed bytes, and always from alwaysBorrowed on.
const minBorrowed, alwaysBorrowed = 64 << 10, 1 << 20

// oversizedOpenRecords tracks the records that are too large for the cache, and stay open in memory that the shard has borrowed from its node.
type oversizedOpenRecords struct {
	Loan    *reserve.Loan
	records []*CacheEntry
	// bytes is the sum of CacheEntry.borrowed.
	bytes int
	// lastWantedAt is the time of the last shortage in the reserve (Loan.WantedAt) that the shard has acted on.
	lastWantedAt int64
}

// resize asks the loan for the bytes that a record takes now, and reports whether the record has them. With 0 bytes, or after a refusal,
// the record gives back all that it had.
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

// releaseAll gives back all borrowed memory. The cache must have dropped the records that used it.
func (b *oversizedOpenRecords) releaseAll() {
	b.Loan.Resize(0, 0)
	b.records, b.bytes = nil, 0
}

// recordsToClose returns the records that should give their memory back: those that had long been unused when the reserve last refused a
// loan to any shard. If cuts is set, long records are cut and need no loan, so it returns all.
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

// borrow takes the openSize bytes of an open record from the loan if the record is too large for the cache or has borrowed before, and
// reports whether the loan covers it.
func (rc *RecordCache) borrow(c *CacheEntry, openSize int) bool {
	had := c.borrowed > 0
	needs := !rc.CutsLongRecords && openSize >= min(max(rc.Limit/4, minBorrowed), alwaysBorrowed)
	if !had && !needs {
		return false
	}
	if rc.Borrowing.resize(c, openSize, rc.Now) {
		c.Packed = "" // it would double the memory
		return true
	}
	if had && c.Open != nil {
		rc.setOpen(c, c.Open) // Shrink must find it again
	}
	return false
}
