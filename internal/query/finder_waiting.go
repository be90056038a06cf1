package query

import (
	"slices"

	"github.com/spexio/spex/fsm"
)

// withWaiting adds to a source the instances that are stuck only by a held step. No index by age has them.
func (f *finder) withWaiting(read source) source {
	if f.Stuck <= 0 {
		return read
	}
	between := f.waitingByID
	if f.order != byID {
		between = f.waitingByTime()
	}
	return func(after fsm.Place, want int) ([]fsm.Candidate, fsm.Place, bool) {
		list, last, more := read(after, want)
		if !more {
			last = fsm.Place{}
		}
		waiting, cut := between(after, last)
		if cut.ID != "" {
			last, more = cut, true
		}
		list = slices.DeleteFunc(append(list, waiting...), func(c fsm.Candidate) bool {
			at := f.order.placeOf(c.InstanceView)
			return ComparePlaces(at, after) <= 0 || more && ComparePlaces(at, last) > 0
		})
		f.order.sort(list)
		return slices.CompactFunc(list, func(a, b fsm.Candidate) bool { return a.Key == b.Key }), last, more
	}
}

// waitingByID is like fsm.Shard.Waiting, for the instances that the fields of the selection allow.
func (f *finder) waitingByID(after, through fsm.Place) (list []fsm.Candidate, cut fsm.Place) {
	list, cut.ID = f.machine.Waiting(f.Namespace, after.ID, through.ID, f.now.Add(-f.Stuck), chunk)
	return slices.DeleteFunc(list, f.unwanted), cut
}

// waitingByTime returns the like of waitingByID for an order of time. It must see all instances for that, and keeps only their places.
func (f *finder) waitingByTime() func(after, through fsm.Place) ([]fsm.Candidate, fsm.Place) {
	var places []fsm.Place
	for after, more := (fsm.Place{}), true; more; more = after.ID != "" {
		var list []fsm.Candidate
		list, after = f.waitingByID(after, fsm.Place{})
		places = f.order.appendPlaces(places, list)
	}
	slices.SortFunc(places, ComparePlaces)
	return func(after, through fsm.Place) ([]fsm.Candidate, fsm.Place) {
		return f.load(placesBetween(places, after, through), chunk)
	}
}
