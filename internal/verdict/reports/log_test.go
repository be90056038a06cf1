package reports

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	kindDeviation   = typesv1.ReportKind_REPORT_KIND_DEVIATION
	kindTimeout     = typesv1.ReportKind_REPORT_KIND_TIMEOUT
	kindInitialised = typesv1.ReportKind_REPORT_KIND_INITIALISED
	kindDeleted     = typesv1.ReportKind_REPORT_KIND_DELETED
)

// reporting returns a log with reports of the kinds, in order.
func reporting(retention uint64, kinds ...typesv1.ReportKind) *Log {
	l := New()
	l.Retain(retention)
	for i, k := range kinds {
		l.Add(&statev1.ReportRecord{Kind: k, Spec: &statev1.SpecKey{Namespace: fmt.Sprint("ns", i%2), Name: fmt.Sprint("spec", i%3)}}, int64(i+1))
	}
	return &l
}

func idsOf(p Page) (ids []uint64) {
	for _, r := range p.Reports {
		ids = append(ids, r.GetId())
	}
	return ids
}

func repeatKind(n int, k typesv1.ReportKind) []typesv1.ReportKind {
	return slices.Repeat([]typesv1.ReportKind{k}, n)
}

// Reports about the lives of instances do not push out those that need attention, and a page lists the dropped
// reports of each class.
func TestReportsRetentionByClass(t *testing.T) {
	kinds := append([]typesv1.ReportKind{kindDeviation, kindTimeout}, repeatKind(500, kindInitialised)...)
	s := reporting(100, append(kinds, kindDeviation)...)
	p := s.Page(0, Filter{Kinds: []typesv1.ReportKind{kindDeviation, kindTimeout}}, 1000)
	if got, want := idsOf(p), []uint64{1, 2, 503}; !slices.Equal(got, want) {
		t.Errorf("reports that ask for attention %v, want %v", got, want)
	}
	if len(p.Gaps) > 0 || p.Through != 503 || p.More {
		t.Errorf("nothing of these kinds is gone, but: %+v", p)
	}
	p = s.Page(1, Filter{}, 1000)
	if len(p.Reports) != 102 || p.Reports[1].GetId() != 403 {
		t.Errorf("got %d reports", len(p.Reports))
	}
	if len(p.Gaps) != 1 || p.Gaps[0].After != 1 || p.Gaps[0].Through != 402 || !slices.Contains(p.Gaps[0].Kinds, kindInitialised) || slices.Contains(p.Gaps[0].Kinds, kindDeviation) {
		t.Errorf("gaps %+v, want the lives up to 402", p.Gaps)
	}
	// A reader that is past the dropped reports has lost nothing.
	if p := s.Page(402, Filter{}, 1000); len(p.Gaps) > 0 {
		t.Errorf("gaps %+v", p.Gaps)
	}
	// The dropped reports are from before the requested time.
	if p := s.Page(0, Filter{Since: 450}, 1000); len(p.Gaps) > 0 || p.Reports[0].GetId() != 450 {
		t.Errorf("since 450: %v, gaps %+v", idsOf(p), p.Gaps)
	}
	if p := s.Page(0, Filter{Since: 10}, 1000); len(p.Gaps) != 1 {
		t.Errorf("since 10: gaps %+v, want one", p.Gaps)
	}
}

// A page that ends early names the id that it has reached. An id ahead of this log finds nothing and does not
// go back.
func TestReportsPages(t *testing.T) {
	s := reporting(0, kindInitialised, kindDeviation, kindInitialised, kindDeviation, kindDeviation, kindDeleted)
	for _, c := range []struct {
		after   uint64
		filter  Filter
		limit   int
		ids     []uint64
		through uint64
		more    bool
	}{
		{0, Filter{}, 10, []uint64{1, 2, 3, 4, 5, 6}, 6, false},
		{0, Filter{}, 4, []uint64{1, 2, 3, 4}, 4, true},
		{2, Filter{}, 1, []uint64{3}, 3, true},
		{5, Filter{}, 1, []uint64{6}, 6, false},
		{6, Filter{}, 1, nil, 6, false},
		{9, Filter{}, 1, nil, 9, false},
		{math.MaxUint64, Filter{}, 1, nil, math.MaxUint64, false},
		{0, Filter{Namespace: "ns1"}, 10, []uint64{2, 4, 6}, 6, false},
		{0, Filter{Specs: []string{"spec0"}}, 10, []uint64{1, 4}, 6, false},
		{0, Filter{Specs: []string{"spec9"}}, 10, nil, 6, false},
		{0, Filter{Kinds: []typesv1.ReportKind{kindDeleted}}, 1, []uint64{6}, 6, false},
	} {
		p := s.Page(c.after, c.filter, c.limit)
		if !slices.Equal(idsOf(p), c.ids) || p.Through != c.through || p.More != c.more {
			t.Errorf("after %d, %+v, limit %d: %v through %d more %t, want %v through %d more %t",
				c.after, c.filter, c.limit, idsOf(p), p.Through, p.More, c.ids, c.through, c.more)
		}
	}
}

// Reading page by page returns every kept report once and in order. Together with the gaps it accounts for
// every id that the filter selects.
func TestReportsPagesAccountForEveryReport(t *testing.T) {
	all := []typesv1.ReportKind{kindDeviation, kindTimeout, kindInitialised, kindDeleted}
	rapid.Check(t, func(t *rapid.T) {
		kinds := rapid.SliceOfN(rapid.SampledFrom(all), 0, 120).Draw(t, "kinds")
		s := reporting(uint64(rapid.IntRange(1, 40).Draw(t, "retention")), kinds...)
		filter := Filter{Kinds: rapid.SliceOfDistinct(rapid.SampledFrom(all), rapid.ID).Draw(t, "filter")}
		after := rapid.Uint64Range(0, uint64(len(kinds))).Draw(t, "after")
		accounted := map[uint64]bool{}
		begin := after
		for last := after; ; {
			p := s.Page(after, filter, rapid.IntRange(1, 7).Draw(t, "limit"))
			for _, r := range p.Reports {
				if r.GetId() <= last || r.GetId() > p.Through || !filter.matches(r) {
					t.Fatalf("report %d (%s) after %d, through %d", r.GetId(), r.GetKind(), last, p.Through)
				}
				last = r.GetId()
				accounted[r.GetId()] = true
			}
			for _, g := range p.Gaps {
				for id := g.After + 1; id <= g.Through; id++ {
					if slices.Contains(g.Kinds, kinds[id-1]) {
						accounted[id] = true
					}
				}
			}
			if p.Through < after || p.More && p.Through == after {
				t.Fatalf("from %d to %d with more %t", after, p.Through, p.More)
			}
			after = p.Through
			if !p.More {
				break
			}
		}
		if after != uint64(len(kinds)) {
			t.Fatalf("ended at %d of %d", after, len(kinds))
		}
		for i, k := range kinds {
			id := uint64(i + 1)
			if wanted := id > begin && (len(filter.Kinds) == 0 || slices.Contains(filter.Kinds, k)); wanted && !accounted[id] {
				t.Fatalf("report %d (%s) is neither listed nor in a gap", id, k)
			}
		}
	})
}

func TestAReaderMissesNothingAfterALostEnd(t *testing.T) {
	const second, kind = int64(1e9), typesv1.ReportKind_REPORT_KIND_DEVIATION
	cursor := reporting(0, repeatKind(9, kind)...).Last()
	for _, now := range []int64{5 * second, 6 * second} { // the second survivor has missed the first recovery too
		l := reporting(0, kind)
		l.SkipLost(now)
		l.Add(&statev1.ReportRecord{Kind: kind}, now)
		page := l.Page(cursor, Filter{}, 10)
		if len(page.Reports) != 1 || len(page.Gaps) != 1 {
			t.Fatalf("after %d: %+v", cursor, page)
		}
		cursor = page.Through
		l.Add(&statev1.ReportRecord{Kind: kind}, now+second)
		for _, later := range []Page{l.Page(cursor, Filter{}, 10), l.Page(0, Filter{Since: now + second}, 10)} {
			if len(later.Reports) != 1 || len(later.Gaps) != 0 {
				t.Fatalf("a reader that has missed nothing gets %+v", later)
			}
		}
	}
}
