package models

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Service answers the requests about models, which the caller has validated. Its fields are all that this needs. Its
// methods may be called concurrently, and then so are the functions.
type Service struct {
	// Catalog has what this process knows of the models. Refresh returns once it has everything that was acknowledged
	// before the call. Spec finds a version in it, 0 for the newest, or says that there is none.
	Catalog *catalog.Catalog
	Refresh func(context.Context) error
	Spec    func(ctx context.Context, namespace, name string, version uint64) (catalog.SpecView, error)

	// Alone runs f, a change that reads Catalog and then proposes. It may keep all other commands out meanwhile, but need
	// not. If it fails, f may still be running. Only f calls Propose and Upload.
	Alone func(ctx context.Context, f func() error) error
	// Propose has the catalog apply a command, and returns once Catalog shows the effect. Upload does the same for a
	// command whose payload may be too large for one entry.
	Propose func(ctx context.Context, cmd *statev1.Command) (*catalog.Result, error)
	Upload  func(ctx context.Context, content proto.Message, command func(*statev1.Payload) *statev1.Command) (*catalog.Result, error)
	// Await waits for the shards to follow a command: it calls cond now, and after each change of Catalog, until cond is
	// done or fails. If the shards follow before Propose and Upload return, there is nothing to wait for: it calls cond once.
	Await func(ctx context.Context, cond func() (done bool, err error)) error
	// AwaitSpread waits briefly until the other nodes have applied an index of the catalog.
	AwaitSpread func(ctx context.Context, index uint64)
	// SealTimeout returns how long a seal that begins now may wait for the shards.
	SealTimeout func(context.Context) time.Duration
	// StillSealing returns the error of a seal that was refused, and whose model then failed to return to learning.
	StillSealing func(key machine.SpecKey, refusal, failure error) error

	// Gather returns once Catalog has what the shards learned before the call, but for the shards that it names as failed.
	// If key has a name, it also returns how often the transitions of that specification happened, with series over time,
	// and the shards take over its model if that is learning.
	Gather func(ctx context.Context, key machine.SpecKey, series bool) (api.Counts, []*spexv1.ShardFailure, error)
	// Deviations lists the deviations that the shards have.
	Deviations func(context.Context, *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error)
	// DeviatingSteps returns what the function DeviatingSteps says on all shards, and false unless each has responded.
	DeviatingSteps func(ctx context.Context, namespace, spec string) ([]*peerv1.DeviatingSteps, bool)

	// Count, List and Migrate answer the requests of these names. Later runs a move that a request had no time for; a second one for
	// the same specification replaces it. If Later is nil, requests wait for the whole move.
	Count   func(context.Context, *spexv1.CountInstancesRequest) (*spexv1.CountInstancesResponse, error)
	List    func(context.Context, *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error)
	Migrate func(context.Context, *spexv1.MigrateInstancesRequest) (*spexv1.MigrateInstancesResponse, error)
	Later   func(key machine.SpecKey, move func(context.Context) (done bool))

	// CheckContext bounds how long an answer waits for results that it can do without.
	CheckContext func(context.Context) (context.Context, context.CancelFunc)
	// Equivalent reports whether a model is equivalent to its specification, and nil if that is not known in time.
	Equivalent func(ctx context.Context, v catalog.SpecView) *bool
	// Compare is api.Review.Compare.
	Compare func(ctx context.Context, v catalog.SpecView, list []*typesv1.Transition) (before, after *api.Comparison, err error)
}

// newestSpec finds a version like Spec does, but the result reflects everything that was acknowledged before the call.
func (n *Service) newestSpec(ctx context.Context, namespace, name string, version uint64) (catalog.SpecView, error) {
	if err := n.Refresh(ctx); err != nil {
		return catalog.SpecView{}, err
	}
	return n.Spec(ctx, namespace, name, version)
}

// alone returns the result of f, which Service.Alone runs.
func alone[T any](ctx context.Context, n *Service, f func() (*T, error)) (*T, error) {
	var result *T
	err := n.Alone(ctx, func() (err error) {
		result, err = f()
		return err
	})
	if err != nil {
		return nil, err // f may still be running, and sets result
	}
	return result, nil
}

func unavailable(format string, args ...any) *refusal.Error {
	return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, format, args...)
}
