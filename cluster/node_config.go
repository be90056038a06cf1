package cluster

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/diskspace"
	"github.com/spexio/spex/internal/node/memwatch"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

// NodeConfig is the configuration of a node. A field is required unless its comment
// says otherwise.
type NodeConfig struct {
	// Self is this node as the catalog will list it: id, name and addresses.
	Self *statev1.Node
	// Zone is the zone of this node, or "".
	Zone string
	// Version is the release of this build.
	Version string
	// HTTPAddress is where this node answers HTTP; empty if it does not.
	HTTPAddress string
	// Alarms returns problems of the server around the node, a sentence each, for the status. It may be nil.
	Alarms func() []string
	// Store holds the Raft groups. The owner of the store closes it after the node has closed.
	Store *store.Store
	// Attach adds the transport to a group's configuration, which is complete otherwise.
	Attach func(group uint32, cfg *shard.Config)
	Peers  Peers
	// Deliver hands a message to a group's Raft on this node, and Gone reports whether
	// a node's process is certainly not running; see shard.Failover. Both are optional.
	// Without Deliver only Raft's timers detect a lost leader.
	Deliver func(ctx context.Context, group uint32, message any) (any, error)
	Gone    func(ctx context.Context, nodeID string) bool
	// Probe and SetRelays are the methods of transport.PeerNet. They are optional, but only together. Without them the node
	// takes it that nodes can call each other in both directions or not at all.
	Probe     func(ctx context.Context, nodeID string) (*peerv1.Links, error)
	SetRelays func(relays map[string]string)
	// Members returns the nodes that gossip knows, and Hints has the leaders of groups that
	// gossip spreads. Both are nil if the node runs without gossip.
	Members func() []gossip.Member
	Hints   *gossip.LeaderHints
	Timing  shard.Timing
	// Placement is how fast this node moves replicas while it leads the catalog.
	Placement PlacementTiming
	// OnRemoved is called once, from a goroutine of the node, when the cluster has
	// removed the node for good. It must not wait for the node.
	OnRemoved func(error)
	// OnStuck is called once, from a goroutine of the node, when the catalog's Raft is in
	// a state that only a restart of the node ends (see shard.Config), or when an outdated
	// cluster still runs an old release. It must not wait for the node.
	OnStuck func(error)
	Logger  *slog.Logger
	// HoldUpgrades keeps the node from raising the feature level of the cluster by itself.
	HoldUpgrades bool
	// AwaitRestore makes the node UNAVAILABLE to programs until a restore has completed. It has no effect in a cluster
	// that has ever had a specification.
	AwaitRestore bool
	// Now is the clock of this machine; the default is time.Now. The node only compares it with the clocks of its peers: all else
	// uses the cluster's clock, Node.Now.
	Now func() time.Time
	// Space configures how the node watches the free space on its disk.
	Space diskspace.Config
	// Memory configures how the node watches its memory.
	Memory memwatch.Config
	// InstanceCacheBytes is the memory for the instances of all shards; 0 lets the node choose by Memory.TotalBytes.
	InstanceCacheBytes int64
	// ApplyTimer returns the function that gets the time of each log entry which the replica of a shard applies. It may be nil.
	ApplyTimer func(shard uint32) func(time.Duration)
	// Notifier may be nil.
	Notifier Notifier
	// RouteBudget bounds how long a request looks for a leader before it fails
	// with NO_LEADER, even if its deadline is later. Default 5s.
	// A node does not give up sooner when its peers are silent, since they may only be slow.
	RouteBudget time.Duration
	// JudgeBudget bounds how long an answer waits for a verdict. After it the answer
	// is PENDING. Default 2s.
	JudgeBudget time.Duration
	// BeforeJudge is called before a verdict is computed, on the goroutine that
	// computes it. For tests: it may block.
	BeforeJudge func(fsm.Case)
	// BeforeDeadlines is called by the leader of a shard before it proposes
	// timeouts and prunes. For tests: it may block.
	BeforeDeadlines func(shard uint32, due []fsm.Due)
	// BeforeDelete is called by the leader of a shard between finding the
	// instances that match and proposing their deletion. For tests: it may block.
	BeforeDelete func(matched []*fsm.InstanceView)
	// AtSplit is called at the stages of a split, which are named as the failpoints cluster/split-*. For tests: it may
	// block until ctx ends. An error ends the work on the split, as a crash would.
	AtSplit func(ctx context.Context, stage string) error

	// The deterministic simulation sets the fields below. groups replaces the Raft groups, so
	// that Store and Attach are not needed, background replaces the goroutines, and jitter
	// chooses how long the router pauses, at most d.
	groups     groups
	background background
	jitter     func(d time.Duration) time.Duration
}

func (c *NodeConfig) defaults() {
	if c.AtSplit == nil {
		c.AtSplit = func(context.Context, string) error { return nil }
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.ApplyTimer == nil {
		c.ApplyTimer = func(uint32) func(time.Duration) { return func(time.Duration) {} }
	}
	if c.RouteBudget == 0 {
		c.RouteBudget = 5 * time.Second
	}
	if c.JudgeBudget == 0 {
		c.JudgeBudget = 2 * time.Second
	}
	if c.Members == nil {
		c.Members = func() []gossip.Member { return nil }
	}
	if c.Hints == nil {
		c.Hints = gossip.NewLeaderHints()
	}
	if c.OnRemoved == nil {
		c.OnRemoved = func(error) {}
	}
	if c.OnStuck == nil {
		c.OnStuck = func(error) {}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.background == nil {
		c.background = goroutines{}
	}
	if c.jitter == nil {
		c.jitter = rand.N[time.Duration]
	}
}
