package query

import (
	"errors"
	"slices"
	"time"

	"github.com/spexio/spex/fsm"
)

// ErrStopped is the error of Newest if stop returned true before the search was complete.
var ErrStopped = errors.New("the search was stopped before it was complete")

// Latest is like Examine, in the order of time: the instance with the latest last step or, if created is set, with the
// latest initialisation comes first, and those of the same time come by id. The page begins after a place: the zero
// one, or At and Last of the page before.
//
// An instance that takes a step moves in the order of last steps, to a place that the pages have passed.
func (s *Selection) Latest(m *fsm.Shard, now time.Time, created bool, after fsm.Place, limit int, stop func() bool) (Page, error) {
	f := s.finder(m, now, byUpdate)
	if created {
		f.order = byCreation
	}
	read, few := f.fewByPrefix(stop)
	if !few {
		read = f.sifted(f.latest)
	}
	return f.checked(f.fill(f.withWaiting(read), after, limit, stop))
}

// latest is the source in the order of time.
func (f *finder) latest(after fsm.Place, want int) ([]fsm.Candidate, fsm.Place, bool) {
	list, last, more := f.machine.Latest(f.Namespace, f.needs.spec, f.needs.state, f.only(), after, want)
	return slices.DeleteFunc(list, f.otherID), last, more
}

// fewByPrefix returns the instances with the prefix as a source in the order of time, if they are few. To find them
// in the index by time would take a look at all instances.
func (f *finder) fewByPrefix(stop func() bool) (read source, few bool) {
	if f.needs.prefix == "" {
		return nil, false
	}
	return f.gather(f.search, f.budget()/4, stop)
}

// Newest returns the first limit instances in the order of Latest, however many it must examine for them.
//
// A partial answer would be wrong. When stop returns true, Newest therefore fails with
// ErrStopped. It also has the errors of Examine.
func (s *Selection) Newest(m *fsm.Shard, now time.Time, created bool, limit int, stop func() bool) (Page, error) {
	var sum Page
	for page := (Page{More: true}); page.More && len(sum.Matched) < limit; {
		if stop() {
			return Page{}, ErrStopped
		}
		var err error
		if page, err = s.Latest(m, now, created, page.place(), limit-len(sum.Matched), stop); err != nil {
			return Page{}, err
		}
		sum.Matched = append(sum.Matched, page.Matched...)
		sum.Examined += page.Examined
		if sum.Unevaluated += page.Unevaluated; sum.Problem == "" {
			sum.Problem = page.Problem
		}
	}
	return sum, nil
}
