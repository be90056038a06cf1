package recordstore

import (
	"slices"

	"github.com/spexio/spex/internal/storage/kv/reserve"
)

// Below feature.Pieces, as during an upgrade, a record is one value however long it is. Only then does a shard borrow memory.
//
// A record that would take much of the cache stays open in memory that the shard borrows. It then counts neither for the limits of
// the cache nor as unwritten, so its steps cause no packing and no checkpoint. The checkpoints that cut the log write it.

// A record borrows from a quarter of the cache on, within these bounds.
const minBorrowed, alwaysBorrowed = 64 << 10, 1 << 20

// borrowedMemory has the records that are open in borrowed memory.
type borrowedMemory struct {
	Loan    *reserve.Loan
	records []*CacheEntry
	// bytes is the sum of CacheEntry.borrowed.
	bytes int
	// heard is the last Loan.WantedAt that the shard has acted on.
	heard int64
}

// cover asks for the memory of a record, and reports whether the record has it. With 0 bytes, or after a refusal, the record
// has none.
func (b *borrowedMemory) cover(c *CacheEntry, bytes int, now int64) bool {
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

// forget gives back the memory of all records, which the cache has dropped.
func (b *borrowedMemory) forget() {
	b.Loan.Resize(0, 0)
	b.records, b.bytes = nil, 0
}

// idle returns the records that should make room, since a shard has wanted memory while they were not used. Once
// records are cut, all should.
func (b *borrowedMemory) idle(cuts bool) (list []*CacheEntry) {
	if cuts {
		return slices.Clone(b.records)
	}
	wanted := b.Loan.WantedAt()
	if wanted == b.heard {
		return nil
	}
	b.heard = wanted
	for _, c := range b.records {
		if wanted-c.usedAt > longIdle {
			list = append(list, c)
		}
	}
	return list
}

// borrow reports whether a record that takes openSize bytes while it is open has them from the loan.
func (rc *RecordCache) borrow(c *CacheEntry, openSize int) bool {
	had := c.borrowed > 0
	needs := !rc.Cuts && openSize >= min(max(rc.Limit/4, minBorrowed), alwaysBorrowed)
	if !had && !needs {
		return false
	}
	if rc.Borrowing.cover(c, openSize, rc.Now) {
		c.Packed = "" // it would double the memory
		return true
	}
	if had && c.Open != nil {
		rc.setOpen(c, c.Open) // shrink must find it again
	}
	return false
}
