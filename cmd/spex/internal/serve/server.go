package serve

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/node/diskspace"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/server/tracing"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/webhook"
	"github.com/spexio/spex/ring"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/transport"
)

// serverOptions are the settings of a node, in the order of the reference.
type serverOptions struct {
	config     string
	fallback   string
	name       string
	cluster    string
	zone       string
	dataDir    string
	pod        string
	listen     string
	httpListen string
	httpHosts  []string
	metrics    string
	profiles   bool
	peerListen string
	gossip     string
	// advertise, peerAdvertise and gossipAdvertise are the addresses at which others reach listen,
	// peerListen and gossip, if they differ from those on which this node listens.
	advertise, peerAdvertise, gossipAdvertise string

	stopDelay time.Duration

	readyNeedsMajority bool
	join               []string
	expect             int
	shards             int
	replicas           int
	settings           settings.Settings
	timing             string
	space              diskspace.Limits
	memory             memoryOptions
	deadAfter          time.Duration
	stabilise          time.Duration
	moves              int
	copyRate           cli.ByteSize
	tls                server.TLS
	auth               authOptions
	notify             webhook.Config
	log                inputs.LogOptions

	// holdUpgrades leaves it to an operator to finish upgrades.
	holdUpgrades bool
	// awaitRestore keeps a new cluster closed until it is restored.
	awaitRestore bool
	// slowRequest is 0 if no request counts as slow.
	slowRequest time.Duration
	deferSteps  bool
	// version is that of the program.
	version string
}

// maxStopDelay bounds --stop-delay.
const maxStopDelay = 10 * time.Minute

// NewServerCommand returns the command spex server. version is that of the program.
func NewServerCommand(a *cli.App, version string) *cobra.Command {
	o := &serverOptions{version: version}
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Run one node of a cluster",
		Long: `Run one node of a cluster until SIGTERM or SIGINT.

--name and --data-dir are required. Exactly --expect nodes that see each other and
have no data form a new cluster; a node that sees a cluster joins it. Remove --expect
once the cluster has formed: see docs/production.md#form-the-cluster.

Every setting can also come from the environment (--peer-listen as
SPEX_PEER_LISTEN) and from the YAML file of --config (peer_listen). A flag wins
over the environment, which wins over the file. An empty variable counts as not set.
Sizes are whole numbers of bytes, KiB, MiB or GiB. Commas or line breaks separate the
items of a list. Give all nodes the same --timing, --stabilise and --moves.

When the node is ready for clients, it prints one line to stdout. On SIGTERM it
transfers its leaderships to other nodes and stops within 10 seconds, or 21 with
--timing wan. --stop-delay adds to that time. SIGHUP reloads the TLS files, but stops a
node that has none. The exit status is 3 when the node cannot go on, as when the storage
has failed: read why in its log before you start the node again.`,
		Example: `  spex server --name n1 --data-dir /var/lib/spex --listen 10.0.0.1:7301 \
      --peer-listen 10.0.0.1:7501 --gossip 10.0.0.1:7401 \
      --join 10.0.0.2:7401,10.0.0.3:7401 --expect 3`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.WarnOfClientTLS(cmd, "--tls-cert, --tls-key and --tls-client-ca")
			if err := loadSettings(a, cmd, o.config); err != nil {
				return err
			}
			if err := o.fallBack(a, cmd); err != nil {
				return err
			}
			return runServer(cmd.Context(), a, o)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.config, "config", "", "YAML `file` with settings")
	f.StringVar(&o.fallback, "fallback-config", "", "YAML `file` with settings that is read only without --config, --name, --join and --expect")
	f.StringVar(&o.name, "name", "", "human-readable `name` of this node; it stays with the data directory")
	f.StringVar(&o.cluster, "cluster", "spex", "`name` of the cluster; nodes of a cluster with another name are ignored")
	f.StringVar(&o.zone, "zone", "", "`name` of the zone of this node, such as a data centre or rack; replicas are placed so that the loss of a zone stops no shard")
	f.StringVar(&o.dataDir, "data-dir", "", "`directory` for the data of this node alone")
	f.StringVar(&o.pod, "pod", "", "`uid` of the pod in Kubernetes: a later pod puts the data of a removed node aside, and joins as a new one")
	f.StringVar(&o.listen, "listen", "127.0.0.1:7300", "`host:port` for clients")
	f.StringVar(&o.httpListen, "http-listen", "", "`host:port` for clients that speak HTTP with JSON; empty: none")
	f.StringSliceVar(&o.httpHosts, "http-hosts", nil, "`names` by which a proxy on this machine reaches --http-listen, if that is a loopback address")
	f.StringVar(&o.metrics, "metrics-listen", "", "`host:port` for Prometheus and health checks: /metrics, /healthz, /readyz and /servingz; empty: none")
	f.BoolVar(&o.profiles, "profiles", false, "also serve /debug/pprof/ at --metrics-listen")
	f.StringVar(&o.peerListen, "peer-listen", "127.0.0.1:7500", "`host:port` for the other nodes")
	f.StringVar(&o.advertise, "advertise", "", "`host:port` at which clients reach --listen, if it differs")
	f.StringVar(&o.peerAdvertise, "peer-advertise", "", "`host:port` at which other nodes reach --peer-listen, if it differs")
	f.StringVar(&o.gossipAdvertise, "gossip-advertise", "", "`host:port` at which other nodes reach --gossip, if it differs")
	f.StringVar(&o.gossip, "gossip", "127.0.0.1:7400", "`host:port` for gossip, over TCP and UDP")
	f.BoolVar(&o.readyNeedsMajority, "ready-needs-majority", false, "while most nodes are out of reach, report that this one is not ready, and disconnect its clients")
	cli.DurationVar(f, &o.stopDelay, "stop-delay", 0, "`time` for which a stopping node still accepts connections while it reports that it is not ready")
	f.BoolVar(&o.awaitRestore, "await-restore", false, "keep a new cluster unavailable to programs until 'spex restore' has finished; give it to every node")
	f.BoolVar(&o.holdUpgrades, "hold-upgrades", false, "allow the rollback of a rolling upgrade until 'spex cluster upgrade --finish'; give it to every node")
	f.StringSliceVar(&o.join, "join", nil, "gossip `host:port` of other nodes, comma separated; may include this node's own")
	f.IntVar(&o.expect, "expect", 0, "`number` of nodes that form a new cluster together; 0: only join")
	f.IntVar(&o.shards, "shards", 0, "`number` of shards of a new cluster ('spex cluster shards' adds more later); 0: two for each node of --expect, at least 6")
	f.IntVar(&o.replicas, "replicas", 3, "`number` of replicas of each shard of a new cluster")
	settingsFlags(f, &o.settings)
	f.StringVar(&o.timing, "timing", "lan", "`preset` of Raft's and gossip's timings: lan, wan or test")
	space := diskspace.DefaultLimits()
	f.Float64Var(&o.space.Low, "space-low", space.Low, "`percent` of the disk: with less free, the node transfers its leaderships, and the cluster may refuse writes; 0: never")
	f.Float64Var(&o.space.Stop, "space-stop", space.Stop, "`percent` of the disk: with less free, the node stops its shards")
	o.memory.flags(f)
	cli.DurationVar(f, &o.deadAfter, "dead-after", catalog.DefaultDeadAfter, "`time` of silence after which a new cluster replaces the replicas of a node; if it is shorter than a restart, each restart copies data")
	cli.DurationVar(f, &o.stabilise, "stabilise", cluster.DefaultStabilise, "`time` for which a new replica must keep up before it gets a vote")
	f.IntVar(&o.moves, "moves", cluster.DefaultPlaceConcurrent, "`number` of shards whose replicas move at the same time")
	o.copyRate = transport.DefaultCopyRate
	f.Var(&o.copyRate, "copy-rate", "`bytes` per second that this node sends of Raft snapshots, for all shards together; 0: no limit")
	tlsFlags(f, &o.tls)
	o.auth.flags(f)
	notifyFlags(f, &o.notify)
	f.BoolVar(&o.deferSteps, "defer-steps", true, "defer steps for which nobody waits by up to 100 ms, so that many share a log entry and a sync")
	cli.DurationVar(f, &o.slowRequest, "slow-request", transport.DefaultSlowRequest, "log where the latency of a request came from, if it is above this `time`; 0: never")
	o.log.Flags(cmd)
	readAsWritten(cmd.Flags())
	return cmd
}

// timings returns the timings of Raft and of gossip for a preset of --timing.
func timings(preset string) (shard.Timing, gossip.Timings, error) {
	switch preset {
	case "lan":
		return shard.LAN(), gossip.LANTimings(), nil
	case "wan":
		return shard.WAN(), gossip.WANTimings(), nil
	case "test":
		return shard.Test(), gossip.TestTimings(), nil
	}
	return shard.Timing{}, gossip.Timings{}, cli.Usagef("--timing %q: use lan, wan or test", preset)
}

// shardCount returns the number of shards of a new cluster. By default, three nodes lead two shards each,
// and the two that are left lead three each when one is lost.
func (o *serverOptions) shardCount() int {
	if o.shards > 0 {
		return o.shards
	}
	return max(6, 2*o.expect)
}

func (o *serverOptions) validate() error {
	switch {
	case o.name == "":
		return cli.Usagef("--name is missing: every node has a name of its own, for example n1")
	case o.dataDir == "":
		return cli.Usagef("--data-dir is missing: name an empty directory for the first start, and the same one from then on")
	case o.expect < 0 || o.expect > ring.MaxMembers:
		return cli.Usagef("--expect %d: use 0 to %d", o.expect, ring.MaxMembers)
	case o.shards < 0 || o.shards > ring.MaxShards:
		return cli.Usagef("--shards %d: use 1 to %d, or 0 for two for each server of --expect", o.shards, ring.MaxShards)
	case o.deadAfter < catalog.MinDeadAfter || o.deadAfter > catalog.MaxDeadAfter:
		return cli.Usagef("--dead-after %s: use %s to %s", o.deadAfter, catalog.MinDeadAfter, catalog.MaxDeadAfter)
	case o.stopDelay < 0 || o.stopDelay > maxStopDelay:
		return cli.Usagef("--stop-delay %s: use 0s to %s", o.stopDelay, maxStopDelay)
	case o.stabilise < time.Millisecond || o.stabilise > time.Hour:
		return cli.Usagef("--stabilise %s: use 1ms to 1h", o.stabilise)
	case o.moves < 1 || o.moves > ring.MaxShards:
		return cli.Usagef("--moves %d: use 1 to %d", o.moves, ring.MaxShards)
	case o.copyRate != 0 && o.copyRate < transport.MinCopyRate:
		least := cli.ByteSize(transport.MinCopyRate)
		return cli.Usagef("--copy-rate %s: use at least %s, or 0 for no limit", &o.copyRate, &least)
	case o.replicas < 1 || o.replicas > ring.MaxMembers:
		return cli.Usagef("--replicas %d: use 1 to %d; 3 survives the loss of one node", o.replicas, ring.MaxMembers)
	}
	if err := o.settings.Check(); err != nil {
		return cli.Usagef("%v", err)
	}
	if err := o.space.Validate(); err != nil {
		return cli.Usagef("--space-low and --space-stop: %v", err)
	}
	if err := errors.Join(o.auth.check(), checkNotify(&o.notify)); err != nil {
		return err
	}
	if err := checkTLS(&o.tls); err != nil {
		return err
	}
	if err := o.memory.validate(); err != nil {
		return err
	}
	if err := gossip.CheckName("--name", o.name); err != nil {
		return cli.Usagef("%v", err)
	}
	if err := gossip.CheckName("--cluster", o.cluster); err != nil {
		return cli.Usagef("%v", err)
	}
	if err := gossip.CheckName("--zone", o.zone); err != nil && o.zone != "" {
		return cli.Usagef("%v", err)
	}
	for flag, addr := range map[string]string{"--listen": o.listen, "--http-listen": o.httpListen, "--metrics-listen": o.metrics, "--peer-listen": o.peerListen, "--gossip": o.gossip,
		"--advertise": o.advertise, "--peer-advertise": o.peerAdvertise, "--gossip-advertise": o.gossipAdvertise} {
		if addr == "" && (flag == "--http-listen" || flag == "--metrics-listen" || strings.HasSuffix(flag, "advertise")) {
			continue
		}
		if err := cli.CheckAddress(addr); err != nil {
			return cli.Usagef("%s %q: %v: give host:port", flag, addr, err)
		}
	}
	for _, addr := range o.join {
		if err := cli.CheckAddress(addr); err != nil {
			return cli.Usagef("--join %q: %v: give host:port", addr, err)
		}
	}
	return nil
}

func runServer(ctx context.Context, a *cli.App, o *serverOptions) error {
	if err := o.validate(); err != nil {
		return err
	}
	raftTiming, gossipTimings, err := timings(o.timing)
	if err != nil {
		return err
	}
	logger, err := o.log.Detach(a)
	if err != nil {
		return err
	}
	a.EndsSlowly("handing over and closing the data", logger)
	if err := failpoint.Load(logger); err != nil {
		return cli.Usagef("%v", err)
	}
	spans, err := tracing.FromEnvironment(ctx, o.name, o.version, logger)
	if err != nil {
		return cli.Usagef("%v", err)
	}
	defer spans.Close(context.Background()) // takes a second at most
	addresses := map[string]string{"--listen": o.listen, "--peer-listen": o.peerListen, "--http-listen": o.httpListen, "--metrics-listen": o.metrics}
	if err := server.AwaitNames(ctx, logger, addresses); err != nil {
		if ctx.Err() != nil {
			err = nil // the server is stopped before it began
		}
		return err
	}
	s, err := server.Start(server.Config{
		Tracing: spans,
		Name:    o.name, ClusterName: o.cluster, Zone: o.zone, DataDir: o.dataDir, Pod: o.pod, Listen: o.listen, HTTPListen: o.httpListen, HTTPHosts: lowerAll(o.httpHosts), MetricsListen: o.metrics, Profiles: o.profiles, PeerListen: o.peerListen, Gossip: o.gossip, Join: o.join,
		ReadyNeedsMajority: o.readyNeedsMajority,
		Advertise:          o.advertise, HoldUpgrades: o.holdUpgrades, AwaitRestore: o.awaitRestore, StopDelay: o.stopDelay, PeerAdvertise: o.peerAdvertise, GossipAdvertise: o.gossipAdvertise, TLS: o.tls, Auth: o.auth.Auth, Notify: o.notify,
		Expect: o.expect, Shards: o.shardCount(), Replicas: o.replicas, Settings: o.settings, Timing: raftTiming, GossipTimings: gossipTimings, Space: o.space,
		Memory: o.memory.watch(logger, 1)[0], InstanceCacheBytes: int64(o.memory.cache),
		DeadAfter: o.deadAfter, Placement: cluster.PlacementTiming{Stabilise: o.stabilise, Concurrent: o.moves}, CopyRate: int64(o.copyRate), SlowRequest: cmp.Or(o.slowRequest, -1),
		DeferSteps: o.deferSteps,
		Version:    o.version, Logger: logger, OnFatal: fatal(a, logger),
		Hooks: server.Hooks{Now: failpoint.Clock()},
	})
	if err != nil {
		return err
	}
	takeHangup(a, s, &o.tls)
	err = s.Ready(ctx)
	if s.Removed() {
		// A supervisor would start the process again, for ever. The log and the health checks say what
		// to do.
		<-ctx.Done()
	}
	if err == nil {
		printReady(a, s)
		select {
		case <-ctx.Done():
		case <-s.Failed():
			err = s.Err()
		}
	}
	if ctx.Err() != nil {
		logger.Info("stopping")
		err = nil
	}
	// Gossip cannot interrupt an attempt to reach a node: only the timeout of the attempt ends it. So
	// the time to stop is longer than that timeout.
	stopCtx, cancel := context.WithTimeout(context.Background(), o.stopDelay+max(cli.StopPatience, gossipTimings.Stream+cli.StopPatience/2))
	defer cancel()
	return errors.Join(err, s.Close(stopCtx))
}

// lowerAll returns names in lower case, as HTTP compares them.
func lowerAll(names []string) []string {
	out := make([]string, len(names))
	for i, n := range names {
		out[i] = strings.ToLower(n)
	}
	return out
}

// fatal returns a function that ends the process after its storage has failed. A node that cannot
// write must not take part in any group, and only a new start reads what is on disk.
func fatal(a *cli.App, logger *slog.Logger) func(error) {
	return func(err error) {
		logger.Error("the storage has failed; the process ends", "error", err)
		a.Flush()
		os.Exit(cli.ExitFailed)
	}
}

// readyJSON is the line of a server that is ready.
type readyJSON struct {
	Gossip     string `json:"gossip"`                // the address for gossip
	HTTPListen string `json:"http_listen,omitempty"` // the address for HTTP
	Listen     string `json:"listen"`                // the address for clients
	NodeID     string `json:"node_id"`
	PeerListen string `json:"peer_listen"` // the address for other nodes
}

// printReady prints the one line that scripts wait for.
func printReady(a *cli.App, s *server.Server) {
	if a.Options.Output == cli.OutputJSON {
		_ = cli.WriteJSONLine(a.Stdout, readyJSON{
			NodeID: s.NodeID(), Listen: s.Addr(), PeerListen: s.PeerAddr(), Gossip: s.GossipAddr(), HTTPListen: s.HTTPAddr(),
		})
		return
	}
	http := ""
	if s.HTTPAddr() != "" {
		http = ", and over HTTP on " + s.HTTPAddr()
	}
	cli.Printf(a.Stdout, "spex: node %s is ready for clients on %s%s\n", s.NodeID(), s.Addr(), http)
}

// settingName returns the environment variable of a flag.
func settingName(flag string) string {
	return "SPEX_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}
