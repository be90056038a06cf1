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
}

// Sieve serves one search at a time.
type Sieve struct {
	Tests []Test
	// RuledOut has the instances that failed a test, in the order of the search. They count as examined.
	RuledOut []Place
}
