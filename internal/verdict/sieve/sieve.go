// Package sieve rules instances out of a search by their metadata alone, which a shard can read without unpacking their histories.
// Package query makes the tests from an expression, and package fsm applies them.
package sieve

// Test reports whether an instance may match, given the value of one key of its metadata. It runs while the shard is locked.
type Test struct {
	Key    string
	Passes func(value string, present bool) bool
}

// Place is where an instance stands in the order of a search. At is in nanoseconds since 1970, and 0 in the order of the ids.
type Place struct {
	At int64
	ID string
	// LacksKey is set if the instance was ruled out only by Sieve.NeedsKeys.
	LacksKey bool
}

// Sieve serves one search at a time.
type Sieve struct {
	Tests []Test
	// NeedsKeys also rules out an instance that passes all tests, but lacks the key of one.
	NeedsKeys bool
	// MaxPassed, if above 0, ends a read once so many instances have passed. The shard stays locked while it unpacks them.
	MaxPassed int
	// RuledOut has the instances that cannot match, in the order of the search. They count as examined.
	RuledOut []Place
	// Cut is set if a read has ended early at MaxPassed or MaxBytes.
	Cut bool
	// ID, if set, replaces all other demands: the read returns just this instance.
	ID string
}

// NoteCut sets Cut. The sieve may be nil.
func (s *Sieve) NoteCut() {
	if s != nil {
		s.Cut = true
	}
}

// IsFull reports whether a read must end after so many instances have passed. The sieve may be nil.
func (s *Sieve) IsFull(passed int) bool { return s != nil && s.MaxPassed > 0 && passed >= s.MaxPassed }

// Migration selects the instances for one page of a migration.
type Migration struct {
	Tests []Test
	// Superseded, unless it is empty, has the versions whose instances move, now or with their next step.
	Superseded []uint64
	// Deferred is set by the first page of a shard. It counts the instances that move with their next step, which no page lists.
	Deferred int
	// Heirs is set by the plan. It has the instances of the page that are due to move to a third version, with that version.
	Heirs map[string]uint64
	// ChangesHeirs is set by the plan if its command is needed even without an instance.
	ChangesHeirs bool
}
