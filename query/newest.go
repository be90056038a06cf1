package query

import (
	"container/heap"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/fsm"
)

// ErrStopped is the error of Newest if stop returned true before the search was complete.
var ErrStopped = errors.New("the search was stopped before it was complete")

// Newest examines all selected instances of a machine and returns those with the latest last step
// or, if created is set, with the latest initialisation. It returns at most limit instances. The
// latest comes first; if several have the same time, the smallest id comes first. Newest holds
// only these instances in memory, and the machine can apply entries between two reads. If an
// instance takes a step after Newest has read it, its place does not change.
//
// A partial answer would be wrong. When stop returns true, Newest therefore fails with
// ErrStopped. The error may also wrap ErrCost.
func (s *Selection) Newest(m *fsm.Shard, now time.Time, created bool, limit int, stop func() bool) (Page, error) {
	if t := m.Time(); t.After(now) {
		now = t
	}
	page, found := Page{}, latest{created: created}
	// Ids often grow with time. Then each instance would be later than all that were read before it, and Newest would
	// have to look at every one. So it looks at the last second first, and at longer times while too few match.
	began := m.Time()
	if s.Spec != "" || s.State != "" || s.offModel() || s.overdue() {
		// Mostly few instances are selected so, and each look at a machine costs more than to evaluate them.
		tries := 0
		err := s.collect(m, now, &page, &found, span{began: began}, limit, func() bool { tries++; return tries > few || stop() })
		if err == nil {
			return found.page(page), nil
		}
		if !errors.Is(err, ErrStopped) || stop() {
			return Page{}, err
		}
		found.list = nil
	}
	for window, before := firstWindow, (time.Time{}); ; window *= 8 {
		since := began.Add(-window)
		if window > longestWindow {
			since = time.Time{}
		}
		if err := s.collect(m, now, &page, &found, span{since, before, began}, limit, stop); err != nil {
			return Page{}, err
		}
		if len(found.list) == limit || since.IsZero() {
			break
		}
		before = since
	}
	return found.page(page), nil
}

const (
	firstWindow   = time.Second
	longestWindow = 100 * 24 * time.Hour
	// few bounds how many instances Newest tries before it looks at the latest ones first.
	few = 2000
)

// span selects instances by time: later than since, and not later than before, which an earlier search has covered. An
// instance may have taken a step since the search began, and so have left what is still to be searched: span selects it again.
type span struct{ since, before, began time.Time }

func (p span) covered(t time.Time) bool {
	return !p.before.IsZero() && t.After(p.before) && t.Before(p.began)
}

// collect adds to found the selected instances of a span, as far as they belong to the latest.
func (s *Selection) collect(m *fsm.Shard, now time.Time, page *Page, found *latest, p span, limit int, stop func() bool) error {
	for after, more := s.begin(""), true; more; {
		if stop() {
			return ErrStopped
		}
		// Newest reads the instances in the order of their ids. So if an instance that it reads
		// from now on has the same time as the earliest one in the list, the one in the list
		// stays.
		floor := p.since
		if len(found.list) == limit && found.time(found.list[0]).After(floor) {
			floor = found.time(found.list[0])
		}
		var list []fsm.Candidate
		var last string
		list, last, more = m.Search(s.Namespace, s.Spec, s.State, after, fsm.Only{OffModel: s.offModel(), Overdue: s.overdue(), Since: floor, Created: found.created}, chunk)
		list, more = s.within(list, last, more)
		for i, c := range list {
			if p.covered(found.time(c.InstanceView)) || len(found.list) == limit && !found.before(c.InstanceView, found.list[0]) {
				continue
			}
			if i > 0 && stop() {
				return ErrStopped
			}
			ok, _, err := s.matches(c, now, page)
			if err != nil {
				return fmt.Errorf("%w (at the instance %q)", err, c.Key.ID)
			}
			if !ok || found.has(c.InstanceView) {
				continue
			}
			if heap.Push(found, c.InstanceView); len(found.list) > limit {
				heap.Pop(found)
			}
		}
		if last != "" {
			after = last
		}
	}
	return nil
}

// latest is a heap of the latest instances so far, with the earliest of them on top.
type latest struct {
	created bool
	list    []*fsm.InstanceView
}

// page returns the page with the instances that were found, the latest first.
func (l *latest) page(p Page) Page {
	slices.SortFunc(l.list, func(a, b *fsm.InstanceView) int {
		if l.before(a, b) {
			return -1
		}
		return 1
	})
	p.Matched = l.list
	return p
}

func (l *latest) time(v *fsm.InstanceView) time.Time {
	if l.created {
		return v.CreatedAt
	}
	return v.UpdatedAt
}

// has reports whether an earlier search has found the instance.
func (l *latest) has(v *fsm.InstanceView) bool {
	return slices.ContainsFunc(l.list, func(o *fsm.InstanceView) bool { return o.Key == v.Key })
}

// before reports whether a comes before b in the answer.
func (l *latest) before(a, b *fsm.InstanceView) bool {
	if order := l.time(b).Compare(l.time(a)); order != 0 {
		return order < 0
	}
	return strings.Compare(a.Key.ID, b.Key.ID) < 0
}

// Len implements heap.Interface.
func (l *latest) Len() int { return len(l.list) }

// Less implements heap.Interface.
func (l *latest) Less(i, j int) bool { return l.before(l.list[j], l.list[i]) }

// Swap implements heap.Interface.
func (l *latest) Swap(i, j int) { l.list[i], l.list[j] = l.list[j], l.list[i] }

// Push implements heap.Interface.
func (l *latest) Push(v any) { l.list = append(l.list, v.(*fsm.InstanceView)) }

// Pop implements heap.Interface.
func (l *latest) Pop() any {
	last := l.list[len(l.list)-1]
	l.list[len(l.list)-1] = nil
	l.list = l.list[:len(l.list)-1]
	return last
}
