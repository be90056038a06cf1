package server

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/diskspace"
	"github.com/spexio/spex/internal/node/memwatch"
	"github.com/spexio/spex/internal/server/tracing"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/webhook"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

// Config configures one node of a cluster.
type Config struct {
	// Name is the name of the node, ClusterName that of its cluster.
	Name, ClusterName string
	DataDir           string
	// Zone names the nodes that may fail together with this one, or is "". It may change at a restart.
	Zone string
	// Pod is the unique id of the pod in which this server runs, or "". A later pod that gets the data of a node that
	// the cluster has removed puts it aside, and joins as a new node.
	Pod string
	// Listen, PeerListen and Gossip are the host:port of the listeners for clients, for the
	// requests of other nodes and Raft, and for gossip. With port 0 the system chooses a port.
	// Gossip may be empty for a cluster of one node.
	Listen, PeerListen, Gossip string
	// Advertise is the host:port at which clients reach Listen. PeerAdvertise and GossipAdvertise are
	// those at which the other nodes reach PeerListen and Gossip. Set them if others must use other
	// addresses than the listening ones: names, as certificates and Kubernetes need them, or addresses
	// behind NAT. A name need not exist yet when the server starts.
	Advertise, PeerAdvertise, GossipAdvertise string
	// HTTPListen is the host:port for clients that use HTTP with JSON. Without it there is no such
	// listener.
	HTTPListen string
	// HTTPHosts are names by which a proxy on this machine may reach HTTPListen, if that is a loopback address.
	HTTPHosts []string
	// MetricsListen is the host:port for monitors, which ask for metrics and whether the node is ready; "" means none.
	// Profiles adds profiles of the process.
	MetricsListen string
	Profiles      bool
	// TLS protects the listeners.
	TLS TLS
	// StopDelay is how long Close still accepts connections while the node reports that it is not
	// ready. Kubernetes and load balancers need a few seconds to stop sending requests.
	StopDelay time.Duration
	// ReadyNeedsMajority ends the readiness while the node reaches neither the catalog's leader nor half of the nodes. The node
	// then also disconnects its clients.
	ReadyNeedsMajority bool
	// HoldUpgrades keeps the cluster at the feature level of the earlier release until somebody finishes the upgrade.
	HoldUpgrades bool
	// AwaitRestore makes the node UNAVAILABLE to programs until a restore has completed. It has no effect in a cluster
	// that has ever had a specification.
	AwaitRestore bool
	// Join lists the gossip addresses of other nodes.
	Join []string
	// Expect is the number of servers that form a new cluster together. With 0 this server only
	// joins.
	Expect int
	// Shards is the number of shards of a new cluster, Replicas the number of replicas of each
	// shard. They have no effect on an existing cluster.
	Shards, Replicas int
	// Settings are the settings of a new cluster. They can be changed while it runs.
	Settings      settings.Settings
	Timing        shard.Timing
	GossipTimings gossip.Timings
	// Placement: see cluster.NodeConfig.
	Placement cluster.PlacementTiming
	// CopyRate: see transport.NetConfig.
	CopyRate int64
	// DeadAfter is how long a node of a new cluster may be silent before its replicas are replaced;
	// 0 means catalog.DefaultDeadAfter.
	DeadAfter time.Duration
	Version   string
	Logger    *slog.Logger
	Metrics   prometheus.Registerer
	// OnFatal is called once, when the node's storage has failed. The node writes nothing from then
	// on, and the process must end. The default ends it with a panic that no call can recover.
	OnFatal func(error)
	// RouteBudget and JudgeBudget: see cluster.NodeConfig.
	RouteBudget, JudgeBudget time.Duration
	// SlowRequest: see transport.APIOptions.
	SlowRequest time.Duration
	// DeferSteps: see transport.APIOptions.
	DeferSteps bool
	// Space has the limits of free disk space. With the zero value the node does not watch its
	// disk.
	Space diskspace.Limits
	// Memory: see memwatch.Config. With the zero value the node does not watch its memory.
	Memory memwatch.Config
	// InstanceCacheBytes: see cluster.NodeConfig.
	InstanceCacheBytes int64
	// Notify names who is told about deviations and timeouts.
	Notify webhook.Config
	// Tracing gets the spans of calls; nil means none.
	Tracing *tracing.Tracing
	// Auth states how the server treats its callers. The zero value admits everybody.
	Auth Auth
	// Hooks are for tests only.
	Hooks Hooks
}

// Hooks let tests put faults into a node. A server in production leaves all of them nil.
type Hooks struct {
	// Listen opens the listeners for clients and peers; nil means TCP.
	Listen func(address string) (net.Listener, error)
	// ListenHTTP opens the listener for HTTP; nil means TCP.
	ListenHTTP func(address string) (net.Listener, error)
	// Gossip changes the configuration of gossip before gossip starts.
	Gossip func(*gossip.Config)
	// Dial opens the connections to peers; nil means TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Group changes the configuration of a Raft group before it is opened.
	Group func(*shard.Config)
	// Judge: see cluster.NodeConfig.
	Judge func(fsm.Case)
	// Deadlines: see BeforeDeadlines in cluster.NodeConfig.
	Deadlines func(shard uint32, due []fsm.Due)
	// Delete: see BeforeDelete in cluster.NodeConfig.
	Delete func(matched []*fsm.InstanceView)
	// Split: see AtSplit in cluster.NodeConfig.
	Split func(ctx context.Context, stage string) error
	// Space measures the space on the node's disk; nil means that the file system reports it.
	Space func() (store.Usage, error)
	// Now is the clock of the node's groups; nil means time.Now.
	Now func() time.Time
}

func (c Config) space() diskspace.Config {
	return diskspace.Config{Dir: c.DataDir, Limits: c.Space, Measure: c.Hooks.Space}
}
