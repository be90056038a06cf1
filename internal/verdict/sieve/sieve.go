// Package sieve rules instances out of a search by their metadata alone, which a shard can read without unpacking their histories.
// Package query makes the tests from an expression, and package fsm applies them.
package sieve

// Test is a condition on one key of an instance's metadata. Passes reports whether the instance may match the search, given the key's value
// and whether the key is present. It runs while the shard is locked.
type Test struct {
	Key    string
	Passes func(value string, present bool) bool
}

// Place is the cursor of an instance in the order of a search: a time, and the instance's identifier. At is in nanoseconds since 1970, and
// is 0 if the search is ordered by identifier.
type Place struct {
	At int64
	ID string
	// LacksKey is set if the instance was ruled out only by Sieve.NeedsKeys.
	LacksKey bool
}

// Sieve is a filter on metadata that a shard applies before it unpacks an instance. It also collects what the read has ruled out, so it
// serves one search at a time. A search for the orders of one region has a Test on the key region, and unpacks only the orders that pass.
//
// A sieve rules out only instances that cannot match, unless NeedsKeys is set. The caller must still check the instances that pass.
type Sieve struct {
	Tests []Test
	// NeedsKeys also rules out an instance that passes all tests, but whose metadata lacks the key of some test.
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

// NoteCut records that a read has ended early at a limit, by setting Cut. The sieve may be nil.
func (s *Sieve) NoteCut() {
	if s != nil {
		s.Cut = true
	}
}

// IsFull reports whether a read must end after so many instances have passed. The sieve may be nil.
func (s *Sieve) IsFull(passed int) bool { return s != nil && s.MaxPassed > 0 && passed >= s.MaxPassed }

// Migration selects the instances for one page of a migration. The caller sets Tests and Superseded, and the shard that plans the page sets
// the other fields.
type Migration struct {
	Tests []Test
	// Superseded, unless it is empty, has the versions whose instances move: at once, or lazily with their next step.
	Superseded []uint64
	// Deferred counts the instances that move lazily with their next step, which no page lists. Only the first page of a shard sets it.
	Deferred int
	// Heirs has the instances of the page that an earlier lazy migration is due to move to a third version. It maps their identifiers to
	// that successor version.
	Heirs map[string]uint64
	// ChangesHeirs is set if the planned command may change which version succeeds which, and so is needed even if it moves no instance.
	ChangesHeirs bool
}
