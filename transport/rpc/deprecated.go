package rpc

import (
	"context"

	"github.com/spexio/spex/fsm"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
)

// StepBackend is a Backend that also takes steps without a goroutine for each of them. The API server uses only its routes:
// every step goes to Backend.Transitions.
type StepBackend interface {
	// PlaceStep checks a step against the feature level of the cluster, and returns its shard.
	PlaceStep(step *spexv1.TransitionRequest) (shard uint32, err error)
	// SubmitSteps hands encoded commands of a caller to a shard that this node leads, and does not
	// wait. If it returns an error, it has done nothing.
	SubmitSteps(shard uint32, caller string, commands [][]byte, outcomes shard.Outcomes) error
	// AwaitVerdict waits for the verdict about a submitted step, for a bounded time.
	AwaitVerdict(ctx context.Context, shard uint32, res *fsm.StepResult) *fsm.StepResult
	// Routes names the leaders of the shards, nil while the node does not know them. RoutesChanged
	// returns a channel that is closed when they may have changed.
	Routes() *spexv1.Routes
	RoutesChanged() <-chan struct{}
}
