// Package seed gives random tests the seed of the run. The gate always has the same seed, so that a commit that passed once passes
// again. The full run draws a new one.
package seed

import (
	"flag"
	"fmt"
	"iter"
	"os"
	"strconv"
)

// First returns SPEX_TEST_SEED, or 1 if that is not set. A test that needs several seeds counts up from it. First panics if the
// variable is no seed, since a run with another seed than the one asked for would mislead.
func First() uint64 {
	text := os.Getenv("SPEX_TEST_SEED")
	if text == "" {
		return 1
	}
	first, err := strconv.ParseUint(text, 10, 31)
	if err != nil || first == 0 {
		panic(fmt.Sprintf("SPEX_TEST_SEED is %q: set it to a number from 1 to 2147483647", text))
	}
	return first
}

// Range returns n seeds for a test that counts from 0: they begin at First() - 1.
func Range(n int) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := range uint64(n) {
			if !yield(First() - 1 + i) {
				return
			}
		}
	}
}

// Rounds counts from 0 to n - 1, and gives package rapid another seed in each round. With RAPID_SEED, a plain loop around rapid.Check
// would try the same cases n times. The first round keeps the given seed, so that it repeats a failure. The test must not be parallel.
func Rounds(n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		value := flag.Lookup("rapid.seed").Value.(flag.Getter)
		set := func(seed uint64) { _ = value.Set(strconv.FormatUint(seed, 10)) } // never fails for a number
		given := value.Get().(uint64)
		defer set(given)
		for round := range n {
			if given != 0 { // 0 lets rapid draw a seed
				set(given + uint64(round)<<32)
			}
			if !yield(round) {
				return
			}
		}
	}
}

// IsDefault reports whether the run has the seed of the gate. Only then may a test demand that its seeds meet a rare case.
func IsDefault() bool { return First() == 1 }
