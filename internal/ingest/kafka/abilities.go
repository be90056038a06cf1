package kafka

import "github.com/spexio/spex/internal/ingest/source"

// Abilities says what the source can do.
func (c Config) Abilities() source.Abilities {
	return source.Abilities{
		OfRows:         c.OfRows(),
		SeveralStreams: true,
		WhyNoJoins:     "Kafka: topics have no common order of commits, and no snapshot to read other rows from",
		ReadsAgain:     true,
	}
}
