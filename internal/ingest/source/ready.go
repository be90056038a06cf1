package source

import (
	"context"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Ready is a step as its service wrote it. It has no position, so its request id makes it count once.
type Ready struct {
	Step *spexv1.TransitionRequest
	// Dropped names the unusable fields that Step has lost.
	Dropped []string
	// Refusal says why Spex has refused the step for good. The sink sets it before it calls the mark that covers the record.
	Refusal string
}

// A Receiver is the Sink of a source that has steps. Its own methods wait out outages, and may be called concurrently with all others.
type Receiver interface {
	Sink
	// Reaches reports at once whether Spex takes the requests of this copy.
	Reaches() bool
	// Missing takes what can be read of malformed steps. It returns when Spex has marked their instances.
	Missing(ctx context.Context, steps []*spexv1.TransitionRequest) error
	// Resume says that the source has kept the name of another Destination, or none. It returns when Spex knows of the gap, if
	// there is one. ranBefore is set if the source has delivered to this Spex before.
	Resume(ctx context.Context, earlier string, ranBefore bool) error
	// WentBack says that the source was restored to a time before steps that Spex has. It returns when Spex knows of that gap.
	WentBack(ctx context.Context) error
}
