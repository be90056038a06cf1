package join

import (
	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// markDeletions marks the steps of the present change, if it is a deletion. Spex recognises a purge by these marks, so a Joiner
// remembers nothing between its transactions.
func (c *commit) markDeletions(steps []*request) {
	if c.record.Kind != source.Delete {
		return
	}
	for _, step := range steps {
		switch {
		case step.Reading != nil: // it is the mark of a lost step, or adds a row
		case step.Forget:
			step.Reading = &typesv1.Reading{Deletion: true, FinishedIn: c.mapping.FinishedIn(step.Spec)}
		case step.Action != "":
			step.Reading = &typesv1.Reading{Deletion: true}
		}
	}
}
