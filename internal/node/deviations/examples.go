package deviations

import (
	"slices"

	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reports"
)

// withExamples gives an example to the entries that have findings, but whose examples were all withdrawn: after an outage, many false
// findings push the true one out. The examples come from the reports, as long as the shard has them.
func (r reader) withExamples(entries []*ledger.Entry) []*ledger.Entry {
	lacking := map[ledger.Key]int{}
	for i, e := range entries {
		if e.Withdrawn > 0 && e.Count > e.Withdrawn && e.Example() == nil {
			lacking[e.Key] = i
		}
	}
	filter := reports.Filter{Namespace: r.req.GetNamespace(), Kinds: revisableKinds, Backward: true}
	if r.req.GetSpec() != "" {
		filter.Specs = []string{r.req.GetSpec()}
	}
	withdrawn := map[settle.Finding]bool{}
	for next, more := uint64(0), !onlyCounts(r.req); more && len(lacking) > 0; {
		page := r.shard.Reports(next, filter, reportPage)
		for _, report := range page.Reports {
			key, _ := ledger.KeyOf(report)
			switch i, lacks := lacking[key]; {
			case !lacks:
			case report.GetFinding().GetWithdrawn():
				withdrawn[settle.FindingOfRecord(report)] = true
			case !withdrawn[settle.FindingOfRecord(report)]:
				e := *entries[i]
				e.Recent = append(slices.Clip(e.Recent), report)
				entries[i] = &e
				delete(lacking, key)
			}
		}
		next, more = page.Through, page.More
	}
	return entries
}
