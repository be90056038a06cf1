package backup

import (
	"cmp"

	"github.com/spexio/spex/internal/report/settle"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// unsettled collects the reports of the findings that may not have settled when a backup began. The new cluster needs them: its
// gates wait for these findings, and nobody may have been notified of them. The retention of reports bounds their number.
type unsettled struct {
	// since is the time from which on a report may not have settled, in Unix nanoseconds.
	since    int64
	findings []orderedReport
	// withdrawn has the last withdrawal of each finding. After a split, it may be on another shard.
	withdrawn map[settle.Finding]reportOrder
}

// reportOrder tells which of two reports about a step is the later one. Each shard has ids of its own, and a split moves an instance
// to a shard with a higher number.
type reportOrder struct {
	time  int64
	shard uint32
	id    uint64
}

// orderedReport is a report with its place among those of all shards.
type orderedReport struct {
	report *statev1.ReportRecord
	order  reportOrder
}

func (o reportOrder) after(other reportOrder) bool {
	return cmp.Or(cmp.Compare(o.time, other.time), cmp.Compare(o.shard, other.shard), cmp.Compare(o.id, other.id)) > 0
}

// take looks at a report of a shard. Reports may come in any order.
func (u *unsettled) take(shard uint32, r *statev1.ReportRecord) {
	order := reportOrder{r.GetTime(), shard, r.GetId()}
	switch {
	case r.GetTime() < u.since:
	case r.GetFinding().GetWithdrawn():
		if u.withdrawn == nil {
			u.withdrawn = map[settle.Finding]reportOrder{}
		}
		if f := settle.FindingOfRecord(r); order.after(u.withdrawn[f]) {
			u.withdrawn[f] = order
		}
	case r.GetRevisable():
		u.findings = append(u.findings, orderedReport{r, order})
	}
}

// standing returns the reports of the findings that were not withdrawn.
func (u *unsettled) standing() (list []*statev1.ReportRecord) {
	for _, f := range u.findings {
		if !u.withdrawn[settle.FindingOfRecord(f.report)].after(f.order) {
			list = append(list, f.report)
		}
	}
	return list
}
