package jsonl

import (
	"strings"

	"github.com/spexio/spex/internal/ingest/source"
)

// Abilities says what the source can do.
func (c Config) Abilities() source.Abilities {
	return source.Abilities{
		Ends:           !c.Follow,
		SeveralStreams: strings.ContainsAny(c.File, "*?"),
		WhyNoJoins:     "JSON Lines: a file has no transactions, and no snapshot to read other rows from",
		ReadsAgain:     true,
		KeepsStart:     true,
		HasHalfRecords: true,
		Nameless:       c.File == "-",
	}
}
