package source

import (
	"context"
	"errors"
)

// A Memory keeps memos in Spex, so that a run on any machine knows what the last run of its mapping knew. Its methods wait out
// outages until ctx ends, and may be called concurrently.
type Memory interface {
	// Recall returns the memos of the mapping.
	Recall(ctx context.Context) ([]Memo, error)
	// Keep stores a memo, or returns ErrSuperseded.
	Keep(ctx context.Context, m Memo) error
}

// A Memo is what a source remembers of one input.
type Memo struct {
	// Key names the input, in at most 128 bytes.
	Key string
	// Revision must be higher than that of the memo which this one replaces.
	Revision uint64
	// Content has at most 64 KiB.
	Content []byte
}

// ErrSuperseded says that Spex has a memo with a higher revision.
var ErrSuperseded = errors.New("another copy of the mapping has taken over")
