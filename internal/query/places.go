package query

import (
	"slices"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// Instances that no index has in the order of a search may be too large to hold them all. The search then sorts their places, and
// reads again those that a page needs.

func (o order) appendPlaces(places []fsm.Place, list []fsm.Candidate) []fsm.Place {
	for _, c := range list {
		places = append(places, o.placeOf(c.InstanceView))
	}
	return places
}

// placesBetween returns a part of sorted places. A through without an id is the end.
func placesBetween(places []fsm.Place, after, through fsm.Place) []fsm.Place {
	behind := func(at fsm.Place) int {
		i, found := slices.BinarySearchFunc(places, at, ComparePlaces)
		if found {
			i++
		}
		return i
	}
	if through.ID != "" {
		places = places[:behind(through)]
	}
	return places[behind(after):]
}

// load reads the instances at up to limit places, within sieve.MaxBytes. If it leaves some out, cut is the last place that it has read.
func (f *finder) load(places []fsm.Place, limit int) (list []fsm.Candidate, cut fsm.Place) {
	bytes := 0
	for i, at := range places {
		if i > 0 && (i >= limit || bytes >= sieve.MaxBytes) {
			return list, places[i-1]
		}
		found := f.one(at.ID)
		list = append(list, found...)
		bytes += bytesOf(found)
	}
	return list, fsm.Place{}
}

func bytesOf(list []fsm.Candidate) (n int) {
	for _, c := range list {
		n += sieve.BytesOf(c)
	}
	return n
}

// sourceAt returns a source for one page that has the instances at some places, unless they have moved on.
func (f *finder) sourceAt(places []fsm.Place) source {
	slices.SortFunc(places, ComparePlaces)
	return func(after fsm.Place, want int) ([]fsm.Candidate, fsm.Place, bool) {
		list, cut := f.load(placesBetween(places, after, fsm.Place{}), want)
		hasMoved := func(c fsm.Candidate) bool {
			_, stays := slices.BinarySearchFunc(places, f.order.placeOf(c.InstanceView), ComparePlaces)
			return !stays
		}
		f.sieve.Cut = cut.ID != ""
		return slices.DeleteFunc(list, hasMoved), cut, cut.ID != ""
	}
}

// one returns the instance with an id, if there is one that the fields of the selection allow.
func (f *finder) one(id string) []fsm.Candidate {
	list, _, _ := f.machine.Search(f.Namespace, "", "", "", fsm.Only{WithoutSteps: f.WithoutSteps, Sieve: &sieve.Sieve{ID: id}}, 1)
	return slices.DeleteFunc(list, f.unwanted)
}
