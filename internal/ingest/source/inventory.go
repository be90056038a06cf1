package source

import (
	"context"
	"time"
)

// An Inventory is a Sink that can look at what Spex has from this mapping. A source that
// keeps nothing of its own needs it to tell a gap from a first start, and to report
// entities that are gone without a record. Its methods wait out outages, and are for the
// goroutine that calls Put.
type Inventory interface {
	// Known reports whether Spex has an instance with a position of this mapping.
	Known(ctx context.Context) (bool, error)
	// Sweep flushes, and then deals with the instances whose entities are gone, as the
	// mapping's on_delete says. It returns their number once the outcome is stored. An entity
	// whose record was skipped as bad is not gone.
	Sweep(ctx context.Context, gone Gone) (int, error)
	// Tally returns how many steps are stored so far, and how many bad records and refused
	// steps were skipped. It does not block, and may be called concurrently.
	Tally() (stored, skipped int64)
}

// Gone says that only those entities of some streams still exist that have a record at or
// after a position.
type Gone struct {
	// Before has that position for each of the streams.
	Before []Position
	// Tables has the names of their tables, without schemas. It is nil for all tables.
	Tables []string
	// Former, if set, finds the streams that these may have taken the place of. Such a one does not keep an entity that has gone on here.
	// It does keep the others, such as one whose row was deleted before a dump was restored into a new database.
	Former func(stream string) bool
	// Gap is set if nobody knows in which state the entities were deleted. Then nothing is judged.
	Gap bool
	// Time is when they were deleted, or zero if nobody knows.
	Time time.Time
}

// A Sampler is an Inventory that can tell a source without a memo what an earlier release has read.
type Sampler interface {
	// Sample returns the last position of each stream among some thousands of instances. ok is false if it may not read them.
	Sample(ctx context.Context) (last map[string]Position, ok bool, err error)
}
