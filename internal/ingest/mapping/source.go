package mapping

import (
	"errors"

	"github.com/spexio/spex/internal/ingest/jsonl"
	"github.com/spexio/spex/internal/ingest/kafka"
	"github.com/spexio/spex/internal/ingest/outbox"
	"github.com/spexio/spex/internal/ingest/postgres"
	"github.com/spexio/spex/internal/ingest/source"
)

// Source is where the records come from. Exactly one field is set. The yaml tags, also those of
// the configurations, are the keys that a mapping may have.
type Source struct {
	JSONL    *jsonl.Config    `yaml:"jsonl"`
	Postgres *postgres.Config `yaml:"postgres"`
	Kafka    *kafka.Config    `yaml:"kafka"`
	// Outbox is set by OfOutbox.
	Outbox *outbox.Config `yaml:"-"`
}

// OfOutbox returns the mapping of an outbox, which has no file and no steps.
func OfOutbox(c outbox.Config) *Mapping {
	return &Mapping{Name: c.SourceName(), Source: Source{Outbox: &c}, Unknown: Hold, Delay: outbox.Delay, Checksum: 1}
}

func (s Source) open(o source.Options) (source.Source, error) {
	switch {
	case s.Postgres != nil:
		return postgres.New(*s.Postgres, o)
	case s.Kafka != nil:
		return kafka.New(*s.Kafka, o)
	case s.JSONL != nil:
		return jsonl.New(*s.JSONL, o)
	case s.Outbox != nil:
		return outbox.New(*s.Outbox, o), nil
	}
	return nil, errors.New("the mapping has no source")
}

// Abilities says what the source can do. A source that is missing can do nothing.
func (s Source) Abilities() source.Abilities {
	switch {
	case s.Postgres != nil:
		return s.Postgres.Abilities()
	case s.Kafka != nil:
		return s.Kafka.Abilities()
	case s.JSONL != nil:
		return s.JSONL.Abilities()
	case s.Outbox != nil:
		return s.Outbox.Abilities()
	}
	return source.Abilities{}
}

// Open returns the source of the mapping, which has not read anything yet. It sets the name, the fields and the needs in o, and adds the seeds.
func (m *Mapping) Open(o source.Options) (source.Source, error) {
	if m.Paused && !o.ReadOnly {
		return pausedSource{}, nil
	}
	o.Name, o.Fields, o.Needs, o.Seeds = m.Name, m.paths(), m.needs(), append(m.seeds(), o.Seeds...)
	o.FormerSeeds, o.Checksum = m.formerSeeds, m.Checksum
	o.Dated = true
	for _, s := range m.Steps {
		o.IDFields = append(o.IDFields, s.idPaths()...)
		o.Dated = o.Dated && s.time != nil
	}
	s, err := m.Source.open(o)
	if err != nil {
		return nil, m.sourceAt.wrap(err)
	}
	return s, nil
}
