package route

import (
	"context"
	"time"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Node is all that a router needs of its node. The functions are called concurrently.
type Node struct {
	ID string
	// Budget bounds how long a request looks for a leader.
	Budget time.Duration
	// Catalog is the node's replica, and Refresh brings it up to date.
	Catalog *catalog.Catalog
	Refresh func(context.Context) error
	Hints   *gossip.LeaderHints
	Asker   *Surveyor
	// Group returns a group that is open on this node.
	Group func(id uint32) (g Group, open bool)
	// Holds reports whether this node can serve requests about a shard. Serve does so, or returns the error of NotHere.
	Holds func(shard uint32) bool
	Serve func(ctx context.Context, shard uint32, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error)
	// Ask sends a request to another node.
	Ask func(ctx context.Context, to string, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error)
	// Watch runs f beside a request after the delay d. end keeps f from starting, or waits until it has returned.
	Watch func(d time.Duration, f func()) (end func())
	// Jitter chooses a pause of at most d.
	Jitter func(d time.Duration) time.Duration
}

// Group is what a router reads of a replica; see shard.Group.
type Group interface {
	Leader() (id string, known bool)
	Changes() <-chan struct{}
}

// NotHere returns the error of a node without an open replica of a shard. refused is why it could not open one, or nil.
func NotHere(id uint32, refused error) error {
	if refused != nil {
		e := unavailable("shard %d cannot be opened on this node: %v", id, refused)
		e.Shard = id
		return e
	}
	e := refusal.Errorf(typesv1.Reason_REASON_WRONG_TARGET, "this node has no replica of shard %d", id)
	e.Shard = id
	return e
}

func unavailable(format string, args ...any) *refusal.Error {
	return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, format, args...)
}
