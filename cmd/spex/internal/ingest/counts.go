package ingest

import (
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/ingest"
)

// CheckCounts fails a gate for what never reached a history, in the first run of a mapping.
func CheckCounts(g view.Gates, c ingest.Counts) error {
	summary := ingestToJSON("", c)
	return summary.check(g, uint64(summary.Effects["out_of_order"]))
}
