// Package tally counts how often the transitions of each specification happen on a
// shard: in total, and by minute and hour. The counts are part of the replicated state.
package tally

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/deviationsum"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// minutesKept and hoursKept are how many past minutes and hours the series cover.
	minutesKept = 24 * 60
	hoursKept   = 30 * 24
	// maxTransitions bounds the transitions that are counted for a specification.
	maxTransitions = 20_000
	// maxFrequencies bounds the minutes and hours that are kept for all transitions of a
	// specification on a shard, at 8 bytes each.
	maxFrequencies = 1 << 19
	// recordRun is how many transitions share one record of a snapshot.
	recordRun = 128
)

// Spec names a specification in all its versions.
type Spec struct{ Namespace, Name string }

// Counts has the counts of all specifications. The caller must guard it with a lock.
type Counts map[Spec]*counts

// counts has the counts of one specification, for all its versions together.
type counts struct {
	// first is the first version whose steps count: older versions were deleted.
	first uint64
	of    map[model.Transition]*tally
	// kept is how many minutes and hours are stored for all transitions together.
	kept int
}

// tally counts one transition. Its series are copied for any change but appending at the end and cutting at the
// front, so that an earlier copy of the tally stays as it is.
type tally struct {
	count          uint64
	first, last    int64
	minutes, hours series
	// withdrawn is the debt of the shard; see deviationsum.Net.
	withdrawn uint64
	// incomplete is set once a minute or hour was dropped because of maxFrequencies.
	incomplete bool
}

// series counts how often a transition happened in past minutes or hours, and in the present one.
type series struct {
	past []frequency
	now  frequency
}

// frequency is how often something happened in one minute or hour since 1970.
type frequency struct{ at, count uint32 }

// Begin adds a specification to the counts. first is its first version whose steps count. If the
// specification has counts from before that version, it was deleted in the meantime, and its
// counts begin at zero again.
func (c Counts) Begin(spec Spec, first uint64) {
	if old := c[spec]; old == nil || old.first < first {
		c[spec] = &counts{first: first, of: map[model.Transition]*tally{}}
	}
}

// First returns the first version of a specification since it was last deleted, or 0 if it has no counts.
func (c Counts) First(spec Spec) uint64 {
	if all, ok := c[spec]; ok {
		return all.first
	}
	return 0
}

// Forget removes the counts of a specification.
func (c Counts) Forget(spec Spec) { delete(c, spec) }

// Zero sets all counts to zero. The specifications stay.
func (c Counts) Zero() {
	for spec, old := range c {
		c[spec] = &counts{first: old.first, of: map[model.Transition]*tally{}}
	}
}

// Add counts a step by a version of a specification, at a time in Unix nanoseconds.
func (c Counts) Add(spec Spec, version uint64, t model.Transition, now int64) {
	all := c[spec]
	if all == nil { // the specification was installed at a feature level without counts
		c.Begin(spec, 1)
		all = c[spec]
	}
	if version < all.first {
		return
	}
	one := all.of[t]
	if one == nil {
		if len(all.of) == maxTransitions {
			return
		}
		one = &tally{first: now}
		all.of[t] = one
	}
	one.count++
	one.last = now
	minute := now / int64(time.Minute)
	all.mark(one, &one.minutes, minute, minutesKept)
	all.mark(one, &one.hours, minute/60, hoursKept)
}

// Withdraw takes back a step that was counted at a time, or later.
func (c Counts) Withdraw(spec Spec, version uint64, t model.Transition, at int64) {
	c.Begin(spec, 1) // a restore gives the counts to one shard only
	all := c[spec]
	if version < all.first {
		return
	}
	one := all.of[t]
	if one == nil {
		if len(all.of) == maxTransitions {
			return
		}
		one = &tally{first: at, last: at}
		all.of[t] = one
	}
	one.count, one.withdrawn = deviationsum.Net(one.count, one.withdrawn+1)
	minute := at / int64(time.Minute)
	all.unmark(&one.minutes, minute)
	all.unmark(&one.hours, minute/60)
	if one.count+one.withdrawn == 0 {
		all.kept -= len(one.minutes.past) + len(one.hours.past)
		delete(all.of, t)
	}
}

// unmark lowers the first frequency from a minute or hour on.
func (a *counts) unmark(s *series, at int64) {
	from := uint32(max(at, 0))
	if s.now.count == 0 || s.now.at < from {
		return
	}
	if i := len(s.past); i > 0 && s.past[i-1].at >= from {
		for i > 0 && s.past[i-1].at >= from {
			i--
		}
		s.past = slices.Clone(s.past)
		if s.past[i].count--; s.past[i].count == 0 {
			s.past = slices.Delete(s.past, i, i+1)
			a.kept--
		}
		return
	}
	if s.now.count--; s.now.count == 0 && len(s.past) > 0 {
		last := len(s.past) - 1
		s.now, s.past = s.past[last], s.past[:last:last]
		a.kept--
	}
}

func (a *counts) mark(t *tally, s *series, at int64, keep uint32) {
	now := uint32(max(at, 0))
	if s.now.at == now && s.now.count > 0 {
		s.now.count++
		return
	}
	if s.now.count > 0 {
		s.past = append(s.past, s.now)
		a.kept++
	}
	s.now = frequency{now, 1}
	old := 0
	for old < len(s.past) && s.past[old].at+keep <= now {
		old++
	}
	if a.kept-old > maxFrequencies && old < len(s.past) {
		old, t.incomplete = old+1, true
	}
	s.past, a.kept = s.past[old:], a.kept-old
}

// List returns the counts of a specification in the order of the transitions. If withSeries is set,
// it adds the minutes of the last day and the hours of the last 30 days, counted back from now.
// first is the first version whose steps count: if there are only counts from before that version,
// List returns nil.
func (c Counts) List(spec Spec, first uint64, withSeries bool, now int64) []*statev1.Tally {
	all := c[spec]
	if all == nil || all.first < first {
		return nil
	}
	return all.sorted(func(m *statev1.Tally, t *tally) {
		if withSeries {
			m.Minutes, m.Hours = t.minutes.since(now, time.Minute, minutesKept), t.hours.since(now, time.Hour, hoursKept)
		}
	})
}

// Last returns the time of the newest counted step of a specification, 0 if there is none. first is as in List.
func (c Counts) Last(spec Spec, first uint64) (last int64) {
	if all := c[spec]; all != nil && all.first >= first {
		for _, t := range all.of {
			last = max(last, t.last)
		}
	}
	return last
}

// since lists the frequencies of the last minutes or hours. unit is the length of one minute or
// hour, and keep is how many of them to list, including the present one.
func (s *series) since(now int64, unit time.Duration, keep uint32) []uint32 {
	var list []uint32
	at := uint32(max(now/int64(unit), 0))
	add := func(f frequency) {
		if f.count > 0 && f.at+keep > at {
			list = append(list, f.at, f.count)
		}
	}
	for _, f := range s.past {
		add(f)
	}
	add(s.now)
	return list
}

// Clone returns a copy of the counts. The copy and the original share the series, whose elements
// never change.
func (c Counts) Clone() Counts {
	copies := make(Counts, len(c))
	for spec, all := range c {
		copies[spec] = all.clone()
	}
	return copies
}

func (a *counts) clone() *counts {
	c := &counts{first: a.first, of: make(map[model.Transition]*tally, len(a.of)), kept: a.kept}
	values := make([]tally, 0, len(a.of))
	for t, one := range a.of {
		values = append(values, *one)
		c.of[t] = &values[len(values)-1]
	}
	return c
}

// sorted lists the counts by transition; add adds the series to each message.
func (a *counts) sorted(add func(*statev1.Tally, *tally)) []*statev1.Tally {
	transitions := make([]model.Transition, 0, len(a.of))
	for t := range a.of {
		transitions = append(transitions, t)
	}
	slices.SortFunc(transitions, model.Compare)
	list := make([]*statev1.Tally, len(transitions))
	for i, t := range transitions {
		one := a.of[t]
		list[i] = &statev1.Tally{
			Transition: &typesv1.Transition{From: t.From, Action: t.Action, To: t.To},
			Count:      one.count, FirstTime: one.first, LastTime: one.last, Incomplete: one.incomplete, Withdrawn: one.withdrawn,
		}
		add(list[i], one)
	}
	return list
}

// flat lists a whole series, including frequencies that are too old: they belong to the
// replicated state until mark removes them.
func (s *series) flat() []uint32 {
	var list []uint32
	for _, f := range s.past {
		list = append(list, f.at, f.count)
	}
	if s.now.count > 0 {
		list = append(list, s.now.at, s.now.count)
	}
	return list
}

func seriesOf(flat []uint32) (s series) {
	for i := 0; i+1 < len(flat); i += 2 {
		if s.now.count > 0 {
			s.past = append(s.past, s.now)
		}
		s.now = frequency{flat[i], flat[i+1]}
	}
	return s
}

// Records writes the counts of all specifications in a fixed order.
func (c Counts) Records(emit func(*statev1.Record) error) error {
	specs := make([]Spec, 0, len(c))
	for spec := range c {
		specs = append(specs, spec)
	}
	slices.SortFunc(specs, func(a, b Spec) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	for _, spec := range specs {
		list := c[spec].sorted(func(m *statev1.Tally, t *tally) { m.Minutes, m.Hours = t.minutes.flat(), t.hours.flat() })
		for first := true; first || len(list) > 0; first = false {
			n := min(len(list), recordRun)
			rec := &statev1.TallyRecord{Namespace: spec.Namespace, Spec: spec.Name, FirstVersion: c[spec].first, Tallies: list[:n]}
			if err := emit(&statev1.Record{Kind: &statev1.Record_Tally{Tally: rec}}); err != nil {
				return err
			}
			list = list[n:]
		}
	}
	return nil
}

// Restore adds a record that Records wrote.
func (c Counts) Restore(r *statev1.TallyRecord) {
	spec := Spec{r.GetNamespace(), r.GetSpec()}
	all := c[spec]
	if all == nil {
		all = &counts{first: r.GetFirstVersion(), of: map[model.Transition]*tally{}}
		c[spec] = all
	}
	for _, m := range r.GetTallies() {
		one := &tally{
			count: m.GetCount(), first: m.GetFirstTime(), last: m.GetLastTime(), incomplete: m.GetIncomplete(), withdrawn: m.GetWithdrawn(),
			minutes: seriesOf(m.GetMinutes()), hours: seriesOf(m.GetHours()),
		}
		all.kept += len(one.minutes.past) + len(one.hours.past)
		t := model.Transition{From: m.GetTransition().GetFrom(), Action: m.GetTransition().GetAction(), To: m.GetTransition().GetTo()}
		if old := all.of[t]; old != nil { // from the same record of a backup
			all.kept -= len(old.minutes.past) + len(old.hours.past)
		}
		all.of[t] = one
	}
}
