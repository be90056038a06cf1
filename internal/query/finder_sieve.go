package query

import (
	"iter"
	"slices"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// siftedChunk bounds the instances of one read while the sieve rules out nearly all of them.
const siftedChunk = 10_000

// sifted lets a source that reads the machine rule out instances by their metadata.
func (f *finder) sifted(read source) source {
	if f.Where == nil || f.Stuck > 0 { // withWaiting must see all instances, or it would add some a second time
		return read
	}
	f.sieve.Tests = f.Where.MetaTests()
	f.sieve.MaxPassed = chunk
	return func(after fsm.Place, want int) ([]fsm.Candidate, fsm.Place, bool) {
		f.sieve.RuledOut = f.sieve.RuledOut[:0]
		list, last, more := read(after, want)
		f.sieve.RuledOut = slices.DeleteFunc(f.sieve.RuledOut, func(p sieve.Place) bool { return !f.mayBe(p.ID) })
		return list, last, more
	}
}

// countsByKeys reports whether a missing key is enough to count an instance as unevaluated. It is not if another part of the expression
// could be false, if the caller may not see the instance, or if the page still needs the words for its Problem.
func (f *finder) countsByKeys(page *Page) bool {
	return page.Unevaluated > 0 && f.Where.onlyTests && f.Specs == nil
}

// longRead estimates how many instances the next read must look at to find the missing ones, from how many of the last read have passed
// the sieve. In an order of time, each read walks through all unwritten records and fetches scattered ones from the store, so few long
// reads cost less than many short ones. The result is 0 if the usual reads will do.
func (f *finder) longRead(passed, missing int) int {
	ruledOut := len(f.sieve.RuledOut)
	needed := ruledOut * min(missing, chunk) / (passed + 1)
	if f.order == byID || needed <= chunk {
		return 0
	}
	if f.sieve.Cut { // to ask for many more would only walk the index in vain
		needed = min(needed, 2*(ruledOut+passed))
	}
	return min(needed, siftedChunk)
}

// seenInstance is an instance of a read. Its candidate is nil if the sieve has ruled it out.
type seenInstance struct {
	candidate *fsm.Candidate
	lacksKey  bool
}

// withRuledOut yields all instances of the last read in their order: its candidates, and those that were ruled out.
func (f *finder) withRuledOut(list []fsm.Candidate) iter.Seq2[fsm.Place, seenInstance] {
	return func(yield func(fsm.Place, seenInstance) bool) {
		for out := f.sieve.RuledOut; len(list)+len(out) > 0; {
			var at fsm.Place
			var seen seenInstance
			if len(out) > 0 {
				at = f.order.placeOfRuledOut(out[0])
			}
			if len(out) == 0 || len(list) > 0 && ComparePlaces(f.order.placeOf(list[0].InstanceView), at) < 0 {
				seen.candidate = &list[0]
				at = f.order.placeOf(list[0].InstanceView)
				list = list[1:]
			} else {
				seen.lacksKey = out[0].LacksKey
				out = out[1:]
			}
			if !yield(at, seen) {
				return
			}
		}
	}
}
