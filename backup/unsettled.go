package backup

import (
	"cmp"
	"slices"

	"github.com/spexio/spex/internal/verdict/settle"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// unsettled collects the reports of the findings that may not have settled when a backup began. The new cluster needs them: its
// gates wait for these findings, and nobody may have been notified of them. The retention of reports bounds their number.
type unsettled struct {
	// since is the time from which on a report may not have settled, in Unix nanoseconds.
	since    int64
	findings []*statev1.ReportRecord
	// withdrawn has the last withdrawal of each finding. After a split, it may be on another shard.
	withdrawn map[settle.Finding]reportOrder
}

// reportOrder tells which of two reports about a step is the later one.
type reportOrder struct {
	time int64
	id   uint64
}

func orderOf(r *statev1.ReportRecord) reportOrder { return reportOrder{r.GetTime(), r.GetId()} }

func (o reportOrder) after(other reportOrder) bool {
	return cmp.Or(cmp.Compare(o.time, other.time), cmp.Compare(o.id, other.id)) > 0
}

// take looks at a report of a shard. Reports may come in any order.
func (u *unsettled) take(r *statev1.ReportRecord) {
	switch {
	case r.GetTime() < u.since:
	case r.GetFinding().GetWithdrawn():
		if u.withdrawn == nil {
			u.withdrawn = map[settle.Finding]reportOrder{}
		}
		if f := settle.FindingOfRecord(r); orderOf(r).after(u.withdrawn[f]) {
			u.withdrawn[f] = orderOf(r)
		}
	case r.GetRevisable():
		u.findings = append(u.findings, r)
	}
}

// standing returns the reports of the findings that were not withdrawn.
func (u *unsettled) standing() []*statev1.ReportRecord {
	return slices.DeleteFunc(slices.Clone(u.findings), func(r *statev1.ReportRecord) bool {
		return u.withdrawn[settle.FindingOfRecord(r)].after(orderOf(r))
	})
}
