package settle

import (
	"cmp"
	"iter"
	"slices"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxExact is how many findings a queue tells apart. Beyond that, it counts them by deviation, for as many deviations.
const maxExact = 50_000

// Held is a finding that waits.
type Held struct {
	Report *spexv1.Report
	// Count is 1, unless Report stands for the findings of its deviation that had no room. It may then lack its instance.
	Count int
	// First and Last are when the first and the last of the findings were stored.
	First, Last time.Time
	// Arrived is when the queue got the first of the findings, and Number counts what it got before. The owner may postpone Arrived.
	Arrived time.Time
	Number  uint64
}

// Queue keeps the reports of revisable findings until its owner releases them, and forgets those that are withdrawn before. So
// it does not depend on how long the shards keep reports. The zero value is ready. It is not safe for concurrent use.
type Queue struct {
	// exact has the findings by what their withdrawals name. A step may have two reports.
	exact map[Finding][]*Held
	// counted has the findings that had no room.
	counted map[crowd]*Held
	added   uint64
}

// crowd is what findings are counted by when there is no room.
type crowd struct {
	namespace, spec, deviation, rule string
}

func crowdOf(r *spexv1.Report) crowd {
	return crowd{r.GetNamespace(), r.GetSpec(), r.GetDeviationId(), r.GetFinding().GetRule()}
}

// Take reports whether the queue has taken a report: a revisable finding, or the withdrawal of a finding that waited. All other
// reports count at once. The queue may change the report.
func (q *Queue) Take(r *spexv1.Report, now time.Time) bool {
	if r.GetKind() == typesv1.ReportKind_REPORT_KIND_WITHDRAWN {
		return q.withdraw(r)
	}
	if !r.GetRevisable() {
		return false
	}
	if q.exact == nil {
		q.exact, q.counted = map[Finding][]*Held{}, map[crowd]*Held{}
	}
	r.Data, r.Cursor = nil, ""
	stored := r.GetTime().AsTime()
	h := &Held{Report: r, Count: 1, First: stored, Last: stored, Arrived: now, Number: q.added}
	q.added++
	switch f, others := findingOf(r), q.counted[crowdOf(r)]; {
	case len(q.exact) < maxExact:
		q.exact[f] = append(q.exact[f], h)
	case others != nil:
		others.Report, others.Last = r, stored
		others.Count++
	case len(q.counted) < maxExact:
		q.counted[crowdOf(r)] = h
	default:
		return false
	}
	return true
}

// TakeGap adds what stands for the findings of a specification since a time whose reports are lost.
func (q *Queue) TakeGap(namespace, spec string, since, now time.Time) {
	if q.exact == nil {
		q.exact, q.counted = map[Finding][]*Held{}, map[crowd]*Held{}
	}
	r := &spexv1.Report{Namespace: namespace, Spec: spec}
	q.exact[findingOf(r)] = append(q.exact[findingOf(r)], &Held{Report: r, First: since, Last: now, Arrived: now, Number: q.added})
	q.added++
}

// IsGap reports whether TakeGap has added h. Its report has only a namespace and a specification.
func (h *Held) IsGap() bool { return h.Count == 0 }

func (q *Queue) withdraw(r *spexv1.Report) bool {
	f := findingOf(r)
	if _, waits := q.exact[f]; waits {
		delete(q.exact, f)
		return true
	}
	others := q.counted[crowdOf(r)]
	if others == nil {
		return false
	}
	if findingOf(others.Report) == f {
		others.Report.Instance = ""
	}
	others.Count--
	if others.Count == 0 {
		delete(q.counted, crowdOf(r))
	}
	return true
}

// Added returns the Number of the next finding.
func (q *Queue) Added() uint64 { return q.added }

// All returns the findings that wait, in no order.
func (q *Queue) All() iter.Seq[*Held] {
	return func(yield func(*Held) bool) {
		for _, list := range q.exact {
			for _, h := range list {
				if !yield(h) {
					return
				}
			}
		}
		for _, h := range q.counted {
			if !yield(h) {
				return
			}
		}
	}
}

// Release removes the findings that have settled, and returns them in the order of their arrival.
func (q *Queue) Release(settled func(*Held) bool) (list []*Held) {
	for f, reports := range q.exact {
		if settled(reports[0]) {
			list = append(list, reports...)
			delete(q.exact, f)
		}
	}
	for c, h := range q.counted {
		if settled(h) {
			list = append(list, h)
			delete(q.counted, c)
		}
	}
	slices.SortFunc(list, func(a, b *Held) int { return cmp.Compare(a.Number, b.Number) })
	return list
}
