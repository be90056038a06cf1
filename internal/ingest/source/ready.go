package source

import (
	"context"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Ready is a step as its service wrote it. It has no position, so its request id makes it count once.
type Ready struct {
	Step *spexv1.TransitionRequest
	// Dropped names the unusable fields that Step has lost.
	Dropped []string
	// Refusal says why Spex has refused the step for good. The sink sets it before it calls the mark that covers the record.
	Refusal string
	// Delivery and Turn are unset in a dry run.
	Delivery
	Turn Turn
}

// Delivery has the fields of typesv1.Reading for the row of an outbox.
type Delivery struct {
	Outbox       uint32
	Round        uint64
	Others       typesv1.OtherSources
	OthersStored int64
}

// A Turn keeps a ready step behind what must reach Spex first. The turns of different steps may be used concurrently.
type Turn interface {
	// Await reports whether the step may be sent. If not, the source hands it over again later.
	Await() bool
	// Postpone says that the step waits for another source. So do the later steps of its instance.
	Postpone()
}

// An Outlook is what Spex has last told a source that has steps.
type Outlook struct {
	// Now is the time of the cluster.
	Now time.Time
	// Others is nil if there is no other source.
	Others *typesv1.OutboxProgress
}

// A Namer is a Source whose name depends on its input.
type Namer interface {
	// FindName renames the sink if need be, unless the input cannot be read at present.
	FindName(ctx context.Context, sink Receiver)
}

// A Receiver is the Sink of a source that has steps. Its own methods wait out outages, and may be called concurrently with all others.
type Receiver interface {
	Sink
	// Reaches reports at once whether Spex takes the requests of this copy.
	Reaches() bool
	// WaitsForSpex reports at once whether steps cannot be stored. The sink itself says why.
	WaitsForSpex() bool
	// Missing takes what can be read of malformed steps. It returns when Spex has marked their instances.
	Missing(ctx context.Context, steps []*spexv1.TransitionRequest) error
	// Resume says that the source has kept the name of another Destination, or none. It returns when Spex knows of the gap, if
	// there is one. ranBefore is set if the source has delivered to this Spex before.
	Resume(ctx context.Context, earlier string, ranBefore bool) error
	// WentBack says that the source was restored to a time before steps that Spex has. It returns when Spex knows of that gap.
	WentBack(ctx context.Context) error
	// MarkLost is MarkLostCommits of the client, for all pages.
	MarkLost(ctx context.Context, loss *typesv1.CommitLoss, kept []*spexv1.KeptRow) error
	// Progress lets the next watermark tell how far the source has come, and Outlook returns the last response. Both return at once.
	Progress(*typesv1.OutboxProgress)
	Outlook() Outlook
	// Rename changes the name under which Spex has the watermarks and the memos of the source.
	Rename(name string)
	// HasRival watches for a few seconds whether another relay works under that name. A stopped relay counts too if it has
	// specifications that this one does not name.
	HasRival(ctx context.Context) (bool, error)
	// Copied says that the source is not read, since a rival reads its original. It returns when Spex knows of that gap.
	Copied(ctx context.Context) error
	// HasMemo reports whether Spex has a memo of a source with some name.
	HasMemo(ctx context.Context, name string) (bool, error)
}
