package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"

	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/cluster/bootstrap"
	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/diskspace"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/capacity"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
	"github.com/spexio/spex/transport"
)

// Server is one node with its listeners. Start it with Start.
type Server struct {
	cfg      Config
	log      *slog.Logger
	identity *bootstrap.Identity
	gossip   *gossip.Gossip
	hints    *gossip.LeaderHints
	process  string // a random id of this process
	book     *gossip.AddressBook
	boot     *bootstrap.Bootstrap
	net      *transport.PeerNet
	self     gossip.Member

	listener, peerListener net.Listener
	http                   *httpFront // nil without HTTPListen
	// inProcess is how the HTTP front reaches the API.
	inProcess transport.DirectConn
	// requests bounds the bytes of the requests under way, over gRPC and HTTP together.
	requests  *capacity.Budget
	monitor   *monitor // nil without MetricsListen
	api, peer *grpc.Server
	security  security
	lifecycle *transport.Lifecycle
	readiness readiness
	gate      *gate
	guard     *guard.Guard
	// clusterID is the cluster id that this node sends to its peers. The identity stores it on disk
	// only when the catalog has arrived.
	clusterID atomic.Pointer[string]

	ctx   context.Context
	stop  context.CancelFunc
	tasks sync.WaitGroup
	store *store.Store // written by run before the gate opens

	// phase is what the server does before its node is open; see state.
	phase atomic.Pointer[string]

	joined atomic.Bool   // set when the node has the newest catalog, and so can forward requests
	ready  chan struct{} // closed when the node serves
	ran    chan struct{} // closed when run has returned
	failed chan struct{} // closed when run failed with err, or the node was removed from the cluster
	fail   sync.Once     // guards err and failed
	err    error

	idle bool // see Removed

	closing  sync.Once
	closed   chan struct{} // closed when the server has stopped with closeErr
	closeErr error
}

// Start locks the data directory, opens the listeners and begins to look for the node's cluster. It
// returns at once; see Ready. An error names the setting that is wrong, such as a port that is in
// use or a data directory of another node.
func Start(cfg Config) (*Server, error) {
	if err := gossip.CheckName("--zone", cfg.Zone); err != nil && cfg.Zone != "" {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.OnFatal == nil {
		cfg.OnFatal = panics.EndProcess
	}
	s := &Server{cfg: cfg, lifecycle: transport.NewLifecycle(), gate: &gate{}, hints: gossip.NewLeaderHints(), process: uuid.NewString(), ready: make(chan struct{}), failed: make(chan struct{})}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.setPhase("it is starting")
	s.lifecycle.Explain(s.state)
	if err := s.start(); err != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		return nil, errors.Join(err, s.Close(ctx))
	}
	return s, nil
}

func (s *Server) start() (err error) {
	cfg := s.cfg
	if err = renew(cfg.DataDir, cfg.Pod); err != nil {
		return err
	}
	if s.identity, err = bootstrap.OpenIdentity(bootstrap.IdentityOptions{Dir: cfg.DataDir, Name: cfg.Name, ClusterName: cfg.ClusterName}); err != nil {
		return err
	}
	s.log = cfg.Logger.With("node", s.identity.NodeID())
	s.setClusterID(s.identity.ClusterID())
	if err = s.checkFiles(); err != nil {
		return err
	}
	if err = s.openTLS(); err != nil {
		return err
	}
	s.warnOpen()
	listen := cfg.Hooks.Listen
	if listen == nil {
		listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	if s.listener, err = listen(cfg.Listen); err != nil {
		return listenError("clients", "--listen", cfg.Listen, err)
	}
	if s.peerListener, err = listen(cfg.PeerListen); err != nil {
		return listenError("peers", "--peer-listen", cfg.PeerListen, err)
	}
	if cfg.HTTPListen != "" {
		if s.http, err = listenHTTP(cfg.Hooks.ListenHTTP, cfg.HTTPListen); err != nil {
			return err
		}
	}
	if err = s.listenForMonitors(); err != nil {
		return err
	}
	if err := s.checkRemoved(); err != nil {
		s.idle, s.self.ID = true, s.identity.NodeID()
		s.log.Error("this server takes no part in the cluster, and only answers health checks", "problem", err)
		s.failWith(err)
		s.api = s.newAPI()
		return s.serveClients()
	}
	tell, err := advertised(cfg, listening{s.listener.Addr().String(), s.peerListener.Addr().String()}, machineAddresses)
	if err != nil {
		return err
	}
	for _, problem := range tell.guesses {
		s.log.Warn("this node may tell others an address that they cannot reach", "problem", problem)
	}
	s.self = gossip.Member{
		ID: s.identity.NodeID(), ClientAddress: tell.client, PeerAddress: tell.peer,
		ClusterID: s.identity.ClusterID(), Version: cfg.Version, FeatureLevel: feature.Newest, Zone: cfg.Zone,
	}
	var membership bootstrap.Membership
	if cfg.Gossip != "" {
		s.openBook()
		config := gossip.Config{
			ClusterName: cfg.ClusterName, Self: s.self, Bind: cfg.Gossip, Advertise: tell.gossip, Seeds: cfg.Join, Remembered: s.book.Addresses, Hints: s.hints, Timings: cfg.GossipTimings, Logger: s.log,
		}
		s.secureGossip(&config)
		if cfg.Hooks.Gossip != nil {
			cfg.Hooks.Gossip(&config)
		}
		if s.gossip, err = gossip.Start(config); err != nil {
			return fmt.Errorf("--gossip %s: %w", cfg.Gossip, err)
		}
		membership = s.gossip
	}
	if s.net, err = transport.NewPeerNet(transport.NetConfig{NodeID: s.self.ID, Address: s.self.PeerAddress, ClusterID: s.currentClusterID, Resolver: resolver{s}, Timing: peerTiming(cfg.Timing), CopyRate: cfg.CopyRate, Spare: cfg.space().Spare, Dial: cfg.Hooks.Dial, Credentials: s.dialCredentials(), Logger: s.log}); err != nil {
		return err
	}
	s.boot, err = bootstrap.New(s.identity, bootstrap.Config{
		Self: s.self, Expect: cfg.Expect, HasSeeds: len(cfg.Join) > 0, Shards: uint32(cfg.Shards), Replicas: uint32(cfg.Replicas),
		Membership: membership, Peers: s.net.Peers(), Logger: s.log, Waiting: func(why string) { s.setPhase("it looks for its cluster: " + why) },
	})
	if err != nil {
		return err
	}
	if err := s.openGuard(); err != nil {
		return err
	}
	s.peer = transport.NewPeerServer(s.net, peerHandler{s}, s.peerOptions()...)
	s.api = s.newAPI()
	if s.gossip != nil {
		s.task(s.rememberAddresses)
		s.task(s.watchTwin)
		s.watchKeys()
	}
	s.task(func() { _ = s.peer.Serve(s.peerListener) })
	if err := s.serveClients(); err != nil {
		return err
	}
	s.ran = make(chan struct{})
	s.task(func() {
		defer close(s.ran)
		if err := s.run(); err != nil && s.ctx.Err() == nil {
			s.failWith(err)
		}
	})
	return nil
}

func (s *Server) task(f func()) {
	s.tasks.Add(1)
	go func() {
		defer s.tasks.Done()
		f()
	}()
}

// run finds the node's cluster, opens the node and brings it into service.
func (s *Server) run() error {
	outcome, err := s.boot.Run(s.ctx)
	if err != nil {
		return err
	}
	s.setPhase("it opens its data directory, and waits if the disk has too little room: " + s.cfg.DataDir)
	space := s.cfg.space()
	if err := diskspace.Await(s.ctx, space, s.log); err != nil {
		return err
	}
	st, err := store.Open(filepath.Join(s.cfg.DataDir, "raft"), store.Options{
		NodeID: s.self.ID, ClusterID: outcome.ClusterID, Logger: s.log, OnFatal: s.cfg.OnFatal,
		MemoryBytes: s.cfg.Memory.TotalBytes,
	})
	if err != nil {
		return fmt.Errorf("open the storage: %w", err)
	}
	s.store = st
	// Even the first Raft message must have the cluster id.
	s.setClusterID(outcome.ClusterID)
	notifier := s.newNotifier()
	node, err := cluster.OpenNode(cluster.NodeConfig{
		Notifier: notifier, ApplyTimer: s.monitor.applyTimer(),
		Self: s.self.Node(), Zone: s.cfg.Zone, Version: s.cfg.Version, HTTPAddress: s.httpAddress(), Store: st, Peers: s.cfg.Tracing.Peers(s.net.Peers()), Members: s.members, Hints: s.hints, Timing: s.cfg.Timing, Logger: s.log,
		Alarms: s.certificateAlarms, Deliver: s.net.Deliver, Gone: s.net.Gone, Probe: s.net.Probe, SetRelays: s.net.SetRelays,
		HoldUpgrades: s.cfg.HoldUpgrades, AwaitRestore: s.cfg.AwaitRestore, Attach: s.attach, RouteBudget: s.cfg.RouteBudget, JudgeBudget: s.cfg.JudgeBudget, BeforeJudge: s.cfg.Hooks.Judge, Now: s.cfg.Hooks.Now, BeforeDeadlines: s.cfg.Hooks.Deadlines,
		BeforeDelete: s.cfg.Hooks.Delete, AtSplit: s.cfg.Hooks.Split, InstanceCacheBytes: s.cfg.InstanceCacheBytes, Space: space, Memory: s.cfg.Memory, Placement: s.cfg.Placement, OnRemoved: s.failWith, OnStuck: s.failWith,
	})
	if err != nil {
		return err
	}
	s.gate.Node = node
	s.gate.open.Store(true)
	if err := s.enterCluster(node, outcome); err != nil {
		return err
	}
	// One shard without a leader keeps the node from being ready, but must not stop its other work.
	s.joined.Store(true)
	s.notify(notifier, node)
	if err := node.Ready(s.ctx); err != nil {
		return err
	}
	s.followShards(node)
	close(s.ready)
	return nil
}

// failWith marks the node as failed, so that it no longer serves. Only the first cause is kept.
func (s *Server) failWith(err error) {
	s.fail.Do(func() {
		s.err = err
		s.noteRemoval(err)
		s.endReadiness()
		close(s.failed)
	})
}

// attach connects a Raft group with the transport between nodes.
func (s *Server) attach(group uint32, cfg *shard.Config) {
	cfg.Transport = s.net.Raft(group)
	if s.cfg.Hooks.Group != nil {
		s.cfg.Hooks.Group(cfg)
	}
}

// enterCluster forms the cluster if that is this node's task, waits for the catalog, and binds the
// data directory to the cluster.
func (s *Server) enterCluster(node *cluster.Node, o bootstrap.Outcome) error {
	proposer := len(o.Members) > 0 && o.Members[0].ID == s.self.ID
	// Only a node with the outcome Formed bootstraps the catalog. The proposer has the outcome
	// Pledged if it restarts before its data directory is bound to the cluster, and then sees the
	// cluster in gossip. It must have bootstrapped the catalog before the restart, because it
	// announces the cluster only after it has done so. If its catalog is empty now, the data was
	// lost, and the node must not begin a new catalog.
	if o.Kind == bootstrap.Formed {
		if err := node.BootstrapCatalog(bootstrap.CatalogVoters(o.Members)); err != nil {
			return err
		}
	}
	// The other members open their replica of the catalog when they see the cluster id.
	if s.gossip != nil {
		s.gossip.SetClusterID(o.ClusterID)
	}
	if proposer {
		form, err := bootstrap.NewCluster(s.cfg.ClusterName, o)
		if err != nil {
			return err
		}
		form.Settings = s.cfg.Settings.Proto()
		form.DeadAfterNanos = int64(s.cfg.DeadAfter)
		if err := node.Form(s.ctx, form); err != nil {
			return err
		}
	}
	if err := node.AwaitCatalog(s.ctx); err != nil {
		return err
	}
	if err := s.identity.SetClusterID(o.ClusterID); err != nil {
		return err
	}
	return node.Register(s.ctx)
}

// Ready waits until the node serves. If the node has failed, it returns the reason.
func (s *Server) Ready(ctx context.Context) error {
	select {
	case <-s.ready:
		return nil
	case <-s.failed:
		return s.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Failed returns a channel that is closed when the node could not enter service, or when the
// cluster has removed it. Err returns the reason.
func (s *Server) Failed() <-chan struct{} { return s.failed }

// Err returns the reason why the node failed, and nil while Failed is open.
func (s *Server) Err() error {
	select {
	case <-s.failed:
		return s.err
	default:
		return nil
	}
}

// Node returns the node behind the listeners, and nil before the server has found its cluster.
func (s *Server) Node() *cluster.Node {
	if !s.gate.open.Load() {
		return nil
	}
	return s.gate.Node
}

// NodeID returns the id of the node, which never changes.
func (s *Server) NodeID() string { return s.self.ID }

// Addr returns the address of the listener for clients, with the port that the system chose.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// HTTPAddr returns the address of the listener for HTTP, and "" without one.
func (s *Server) HTTPAddr() string {
	if s.http == nil {
		return ""
	}
	return s.http.listener.Addr().String()
}

// PeerAddr returns the address at which other nodes reach this one.
func (s *Server) PeerAddr() string { return s.self.PeerAddress }

// GossipAddr returns the address for --join, and "" without gossip.
func (s *Server) GossipAddr() string {
	if s.gossip == nil {
		return ""
	}
	return s.gossip.Address()
}

// peerTiming derives the deadlines of a node's requests to its peers from the timing of its Raft
// groups, so that a leader can repeat a lost heartbeat before a follower misses it.
func peerTiming(t shard.Timing) transport.Timing {
	return transport.Timing{
		Heartbeat: max(t.Heartbeat/3, 500*time.Millisecond),
		Beat:      t.Heartbeat / 5,
		Vote:      max(t.Election/2, 2*time.Second),
		Connect:   max(t.Heartbeat/2, 2*time.Second),
	}
}

func (s *Server) setClusterID(id string)   { s.clusterID.Store(&id) }
func (s *Server) currentClusterID() string { return *s.clusterID.Load() }

func (s *Server) members() []gossip.Member {
	if s.gossip == nil {
		return nil
	}
	return s.gossip.Members()
}
