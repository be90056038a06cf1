package settle

import (
	"cmp"
	"iter"
	"slices"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxExact is how many findings a queue keeps individually. It counts further findings by deviation, for at most as many deviations.
const maxExact = 50_000

// A WaitingFinding is a finding that waits in a Queue until it has settled. It may also stand for several findings of one deviation, or for
// findings whose reports are lost (see IsGap).
type WaitingFinding struct {
	Report *spexv1.Report
	// Count is 1 for a single finding, and 0 for a gap. In a full queue, it counts the further findings of Report's deviation, and Report
	// may then lack its instance.
	Count int
	// First and Last are when the first and the last of the findings were stored.
	First, Last time.Time
	// Arrived is when the queue got the first of the findings, and Number is how many findings and gaps it had got before. The queue's
	// owner may postpone Arrived.
	Arrived time.Time
	Number  uint64
}

// Queue keeps the reports of revisable findings until its owner releases them as settled, and forgets those that are withdrawn before. If
// ship arrives before its pay, the finding enters the queue and the withdrawal removes it, so nobody is notified.
//
// The queue has its own reports, and so does not depend on how long the shards keep them. The zero value is ready. It is not safe for
// concurrent use.
type Queue struct {
	// exact has the findings that are kept individually, by the key that a withdrawal would name. A step may have two reports.
	exact map[Finding][]*WaitingFinding
	// counted has the findings that came while exact was full, as one count for each deviation.
	counted map[overflowKey]*WaitingFinding
	added   uint64
}

// An overflowKey identifies the deviation under which a full queue counts the findings that it cannot keep individually.
type overflowKey struct {
	namespace, spec, deviation, rule string
}

func overflowKeyOf(r *spexv1.Report) overflowKey {
	return overflowKey{r.GetNamespace(), r.GetSpec(), r.GetDeviationId(), r.GetFinding().GetRule()}
}

// Take offers a report to the queue, and reports whether the queue has consumed it: a revisable finding, or the withdrawal of a finding
// that waited. The caller must handle any other report at once, and also a finding beyond the queue's limits. The queue may change the
// report.
func (q *Queue) Take(r *spexv1.Report, now time.Time) bool {
	if r.GetKind() == typesv1.ReportKind_REPORT_KIND_WITHDRAWN {
		return q.withdraw(r)
	}
	if !r.GetRevisable() {
		return false
	}
	if q.exact == nil {
		q.exact, q.counted = map[Finding][]*WaitingFinding{}, map[overflowKey]*WaitingFinding{}
	}
	r.Data, r.Cursor = nil, ""
	stored := r.GetTime().AsTime()
	h := &WaitingFinding{Report: r, Count: 1, First: stored, Last: stored, Arrived: now, Number: q.added}
	q.added++
	switch f, others := findingOf(r), q.counted[overflowKeyOf(r)]; {
	case len(q.exact) < maxExact:
		q.exact[f] = append(q.exact[f], h)
	case others != nil:
		others.Report, others.Last = r, stored
		others.Count++
	case len(q.counted) < maxExact:
		q.counted[overflowKeyOf(r)] = h
	default:
		return false
	}
	return true
}

// TakeGap adds a placeholder for the findings of a specification between since and now, whose reports are lost.
func (q *Queue) TakeGap(namespace, spec string, since, now time.Time) {
	if q.exact == nil {
		q.exact, q.counted = map[Finding][]*WaitingFinding{}, map[overflowKey]*WaitingFinding{}
	}
	r := &spexv1.Report{Namespace: namespace, Spec: spec}
	q.exact[findingOf(r)] = append(q.exact[findingOf(r)], &WaitingFinding{Report: r, First: since, Last: now, Arrived: now, Number: q.added})
	q.added++
}

// IsGap reports whether h is a placeholder for lost reports, which TakeGap has added. Its report has only a namespace and a specification.
func (h *WaitingFinding) IsGap() bool { return h.Count == 0 }

// withdraw removes the finding that the report r withdraws, and reports whether the queue had it.
func (q *Queue) withdraw(r *spexv1.Report) bool {
	f := findingOf(r)
	if _, waits := q.exact[f]; waits {
		delete(q.exact, f)
		return true
	}
	others := q.counted[overflowKeyOf(r)]
	if others == nil {
		return false
	}
	if findingOf(others.Report) == f {
		others.Report.Instance = ""
	}
	others.Count--
	if others.Count == 0 {
		delete(q.counted, overflowKeyOf(r))
	}
	return true
}

// Added returns how many findings and gaps the queue has been given so far, which is the Number of the next one.
func (q *Queue) Added() uint64 { return q.added }

// All returns the findings that wait, in no order.
func (q *Queue) All() iter.Seq[*WaitingFinding] {
	return func(yield func(*WaitingFinding) bool) {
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
func (q *Queue) Release(settled func(*WaitingFinding) bool) (list []*WaitingFinding) {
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
	slices.SortFunc(list, func(a, b *WaitingFinding) int { return cmp.Compare(a.Number, b.Number) })
	return list
}
