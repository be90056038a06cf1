package join

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/ingest/mapping"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// lost returns the marks for a row that may have made a fact true, and could not be mapped. By their key, a row marks an instance once
// however often it changes, and its step ends the mark.
func (c *commit) lost(m *mapping.Mapper, f *mapping.Fact, key uint64, n net) []*request {
	if f.Kind != mapping.Once {
		return nil
	}
	marks := m.LostFacts(f, n.After, c.now())
	for _, mark := range marks {
		mark.Once = &typesv1.Once{Key: key}
		if mark.EventTime == nil || !n.Inserted && m.KeptTime(f, n.Before, n.After) {
			mark.EventTime = timestamppb.New(c.record.Time)
		}
	}
	return marks
}

// lostDeletion returns the marks for a deleted row whose step could not be mapped.
func (c *commit) lostDeletion(m *mapping.Mapper, f *mapping.Fact, key uint64, n net) []*request {
	marks := c.takenBack(f, key, c.goingOn(m, m.LostFacts(f, n.Before, c.then())))
	for _, mark := range marks {
		mark.Reading = &typesv1.Reading{Skipped: true}
	}
	return marks
}
