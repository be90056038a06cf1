package query

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/verdict/sieve"
)

// order is the order of a list.
type order int

const (
	byID order = iota
	byUpdate
	byCreation
)

// placeOf returns where an instance stands in the order. In that of the ids, places have no time.
func (o order) placeOf(v *fsm.InstanceView) fsm.Place {
	switch o {
	case byUpdate:
		return fsm.Place{At: v.UpdatedAt, ID: v.Key.ID}
	case byCreation:
		return fsm.Place{At: v.CreatedAt, ID: v.Key.ID}
	}
	return fsm.Place{ID: v.Key.ID}
}

func (o order) placeOfRuledOut(p sieve.Place) fsm.Place {
	if o == byID {
		return fsm.Place{ID: p.ID}
	}
	return fsm.Place{At: time.Unix(0, p.At), ID: p.ID}
}

func (o order) sort(list []fsm.Candidate) {
	slices.SortStableFunc(list, func(a, b fsm.Candidate) int {
		return ComparePlaces(o.placeOf(a.InstanceView), o.placeOf(b.InstanceView))
	})
}

// ComparePlaces orders the places of a list: the beginning, which has no id, then the latest first, then by id.
func ComparePlaces(a, b fsm.Place) int {
	if a.ID == "" || b.ID == "" {
		return strings.Compare(a.ID, b.ID)
	}
	return cmp.Or(b.At.Compare(a.At), strings.Compare(a.ID, b.ID))
}

// source returns about want candidates after a place, in order. If more is set, it has come as far as last.
type source func(after fsm.Place, want int) (list []fsm.Candidate, last fsm.Place, more bool)

// finder finds one page of a selection on a machine. It asks the machine's indexes for as little as the selection allows.
type finder struct {
	*Selection
	machine *fsm.Shard
	order   order
	now     time.Time
	// needs has the demands of the fields and of the expression together.
	needs needs
	// sieve has the instances that the last read has ruled out by their metadata.
	sieve sieve.Sieve
}

func (s *Selection) finder(m *fsm.Shard, now time.Time, o order) *finder {
	f := &finder{Selection: s, machine: m, order: o, now: now}
	if s.Where != nil {
		f.needs = s.Where.needs
	}
	n := &f.needs
	n.spec, n.state = cmp.Or(s.Spec, n.spec), cmp.Or(s.State, n.state)
	if n.spec == "" && len(s.Specs) == 1 {
		n.spec = s.Specs[0]
	}
	if !strings.HasPrefix(n.prefix, s.Prefix) {
		n.prefix, n.wholeID = s.Prefix, false
	}
	if s.Stuck > 0 { // withWaiting adds the instances that this leaves out
		n.unfinished, n.minAge = true, max(n.minAge, s.Stuck)
	}
	return f
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// only returns the demands in the terms of the machine.
func (f *finder) only() fsm.Only {
	n := f.needs
	from, until := n.updatedFrom, n.updatedUntil
	if n.maxAge > 0 {
		from = later(from, f.now.Add(-n.maxAge))
	}
	if old := f.now.Add(-n.minAge); n.minAge > 0 && (until.IsZero() || old.Before(until)) {
		until = old
	}
	only := fsm.Only{OffModel: n.offModel, Overdue: n.overdue, Findings: n.findings, Unfinished: n.unfinished, Until: storable(until), Sieve: &f.sieve}
	only.WithoutSteps = f.WithoutSteps
	if only.Created = f.order == byCreation || f.order == byID && from.IsZero() && !n.createdFrom.IsZero(); only.Created {
		from = n.createdFrom
	}
	only.Since = storable(from.Add(-time.Nanosecond))
	return only
}

// storable returns t if a machine can compare it with its times, which are nanoseconds since 1970, and else no bound.
func storable(t time.Time) time.Time {
	if t.Year() <= 1970 || t.Year() > 2200 {
		return time.Time{}
	}
	return t
}

// search is the source in the order of the ids.
func (f *finder) search(after fsm.Place, want int) ([]fsm.Candidate, fsm.Place, bool) {
	from := after.ID
	if p := f.needs.prefix; p != "" {
		// No id comes between this one and the prefix, since ids are valid UTF-8.
		from = max(from, p[:len(p)-1]+string([]byte{p[len(p)-1] - 1, 0xff}))
	}
	list, last, more := f.machine.Search(f.Namespace, f.needs.spec, f.needs.state, from, f.only(), want)
	return slices.DeleteFunc(list, f.otherID), fsm.Place{ID: last}, more && f.mayBe(last)
}

// fewByTime returns the instances within the bounds of time as a source in the order of the ids, if they are
// few. A search by id would pass over all the others.
func (f *finder) fewByTime() (read source, few bool) {
	if only := f.only(); only.Since.IsZero() && only.Until.IsZero() || f.needs.prefix != "" {
		return nil, false
	}
	return f.gather(f.latest, chunk, func() bool { return false })
}

// maxGatheredBytes bounds the work of gather, which each page does anew.
const maxGatheredBytes = 16 << 20

// gather returns all instances of a source in another order as a source for one page, unless it must look at more than most for them.
func (f *finder) gather(from source, most int, stop func() bool) (read source, few bool) {
	var all []fsm.Candidate
	var places []fsm.Place
	bytes := 0
	for after, looked, more := (fsm.Place{}), 0, true; more; {
		tooMuch := looked >= most || bytes >= maxGatheredBytes
		if looked > 0 && (tooMuch || stop()) {
			return nil, false
		}
		var list []fsm.Candidate
		f.sieve.Cut = false
		list, after, more = from(after, chunk)
		if f.sieve.Cut {
			looked += max(len(list), 1)
		} else {
			looked += chunk
		}
		all, places = append(all, list...), f.order.appendPlaces(places, list)
		bytes += bytesOf(list)
		if bytes > sieve.MaxBytes {
			all = nil
		}
	}
	if bytes > sieve.MaxBytes {
		return f.sourceAt(places), true
	}
	return f.sourceOf(all), true
}

// sourceOf returns a source for one page that has just these candidates.
func (f *finder) sourceOf(all []fsm.Candidate) source {
	f.order.sort(all)
	return func(after fsm.Place, _ int) ([]fsm.Candidate, fsm.Place, bool) {
		i, found := slices.BinarySearchFunc(all, after, func(c fsm.Candidate, at fsm.Place) int { return ComparePlaces(f.order.placeOf(c.InstanceView), at) })
		if found {
			i++
		}
		return slices.Clone(all[i:]), fsm.Place{}, false
	}
}

// mayBe reports whether an instance with this id can match.
func (f *finder) mayBe(id string) bool {
	return strings.HasPrefix(id, f.needs.prefix) && (!f.needs.wholeID || id == f.needs.prefix)
}

func (f *finder) otherID(c fsm.Candidate) bool { return !f.mayBe(c.Key.ID) }

// unwanted reports whether the fields of the selection rule out an instance that no index has selected.
func (f *finder) unwanted(c fsm.Candidate) bool {
	otherSpec := f.Spec != "" && c.Spec.Name != f.Spec
	otherState := f.State != "" && c.State != f.State
	return f.otherID(c) || otherSpec || otherState
}

// shortRead is the least that a read counts against the budget of a page, in instances, if it returns fewer than were asked for
// although there are more. The machine has then passed over many.
const shortRead = 1000

// fill examines the candidates of a source until the page is full or has reached a bound. It always gets past after.
func (f *finder) fill(read source, after fsm.Place, limit int, stop func() bool) (Page, error) {
	page, cost, bytes, looked := Page{Last: after.ID, At: after.At}, uint64(0), 0, 0
	held := 0
	ended := func() bool {
		isFull := len(page.Matched) == limit || bytes >= MaxPageBytes || held >= sieve.MaxBytes
		return isFull || looked >= f.budget() || cost >= MaxPageCost || stop()
	}
	long := 0
	for {
		// Where an index has narrowed a filter, nearly all candidates match. So the reads begin small.
		want := max(long, min(chunk, max(limit-len(page.Matched), looked)))
		f.sieve.NeedsKeys = f.countsByKeys(&page)
		f.sieve.Cut = false
		list, last, more := read(page.place(), want)
		for at, seen := range f.withRuledOut(list) {
			if looked > 0 && ended() {
				page.More = true
				return page, nil
			}
			looked++
			page.reach(at)
			c := seen.candidate
			if c == nil {
				page.Examined++
				if seen.lacksKey {
					page.Unevaluated++
				}
				continue
			}
			ok, used, err := f.matches(*c, f.now, &page)
			if err != nil {
				return Page{}, fmt.Errorf("%w (at the instance %q)", err, c.Key.ID)
			}
			cost += used
			if ok {
				page.Matched = append(page.Matched, c.InstanceView)
				bytes += MetaBytes(c.Meta)
				held += sieve.BytesOf(c)
			}
		}
		if page.More = more; !more {
			return page, nil
		}
		page.reach(last)
		inVain := want - len(list) - len(f.sieve.RuledOut)
		if f.sieve.Cut { // few large records are as much work as a usual read
			looked += max(chunk-len(list)-len(f.sieve.RuledOut), 0)
		} else if inVain > 0 && !f.sieve.IsFull(len(list)) {
			looked += max(shortRead, inVain)
		}
		if ended() {
			return page, nil
		}
		long = min(f.longRead(len(list), limit-len(page.Matched)), f.budget()-looked)
	}
}

func (p *Page) place() fsm.Place { return fsm.Place{At: p.At, ID: p.Last} }

func (p *Page) reach(at fsm.Place) { p.At, p.Last = at.At, at.ID }

// checked returns a page, unless the machine failed to read: then instances may be missing from it.
func (f *finder) checked(page Page, err error) (Page, error) {
	if failed := f.machine.Err(); failed != nil {
		return Page{}, failed
	}
	return page, err
}
