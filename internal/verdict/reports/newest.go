package reports

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// newest is Page for a filter that is Backward: it lists reports with ids below before, the newest first. 0 stands
// for the end of the log. Through is the lowest id that was examined.
func (l *Log) newest(before uint64, filter Filter, limit int) Page {
	if before == 0 {
		before = l.next
	}
	page := Page{Through: 0}
	for c, tree := range l.kept {
		if !l.wants(&filter, class(c)) {
			continue
		}
		found, looked := 0, 0
		tree.Descend(entry{id: before - 1}, func(e entry) bool {
			if e.time < filter.Since || e.id < page.Through {
				return false
			}
			if found == limit || looked == maxExamined {
				// The page ends before this report, so it also leaves out earlier reports of the other class.
				page.Through, page.More = e.id+1, true
				return false
			}
			looked++
			if r := filter.find(e); r != nil {
				found++
				page.Reports = append(page.Reports, r)
			}
			return true
		})
	}
	page.Reports = slices.DeleteFunc(page.Reports, func(r *statev1.ReportRecord) bool { return r.GetId() < page.Through })
	slices.SortFunc(page.Reports, func(a, b *statev1.ReportRecord) int { return int(int64(b.GetId()) - int64(a.GetId())) })
	if len(page.Reports) > limit {
		page.Reports = page.Reports[:limit]
		page.Through, page.More = page.Reports[limit-1].GetId(), true
	}
	return page
}

// about reports whether an encoded report can be about the step of the filter. Comparing bytes is much cheaper than
// decoding.
func (f *Filter) about(e entry) bool {
	return f.Step == nil || e.source != nil || strings.Contains(e.raw, f.Step.Action) && strings.Contains(e.raw, f.Step.From) && strings.Contains(e.raw, f.Step.To)
}

func (f *Filter) matchesStep(r *statev1.ReportRecord) bool {
	t := r.GetTransition()
	return f.Step == nil || t != nil && *f.Step == model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}
