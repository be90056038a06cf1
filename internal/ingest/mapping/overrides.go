package mapping

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
)

// Overrides has the settings that flags give in the place of keys, so that a file stays valid for releases that refuse those keys.
// A zero field changes nothing.
type Overrides struct {
	// Ignore has values that all steps leave out on purpose, or "any".
	Ignore []string
	// MaxStall is that of Kafka, and Values that of PostgreSQL.
	MaxStall time.Duration
	Values   string
	// NumberIDs says which numbers name the same instance.
	NumberIDs eventlog.NumberIDs
}

// Override applies settings to a mapping that is not in use yet. The checksum stays. An error names the flag.
func (m *Mapping) Override(o Overrides) error {
	topics, database := m.Source.Kafka, m.Source.Postgres
	if topics != nil {
		topics.MaxStall = cmp.Or(o.MaxStall, topics.MaxStall)
	} else if o.MaxStall != 0 {
		return errors.New("--max-stall is for Debezium's topics in Kafka")
	}
	if database != nil {
		database.Values = cmp.Or(o.Values, database.Values)
	} else if o.Values != "" {
		return errors.New("--values is for PostgreSQL")
	}
	m.overrides = o
	for _, s := range m.Steps {
		if slices.Contains(o.Ignore, "any") {
			s.vocabularies = nil
		}
		for _, v := range s.vocabularies {
			for _, value := range o.Ignore {
				v.known[value] = true
			}
		}
	}
	return nil
}
