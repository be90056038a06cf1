package server

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/node/deviations"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/node/workflows"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/server/metrics"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/capacity"
	"github.com/spexio/spex/internal/wire/protocol"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// monitor is the listener for monitors, with the registry that it shows.
type monitor struct {
	listener net.Listener
	registry *prometheus.Registry
	server   *http.Server // nil until it serves
	// counting has the goroutine that counts deviations after a scrape has asked for them.
	counting sync.WaitGroup
	// workflows reads the counts of the specifications.
	workflows workflowReader
}

// listenForMonitors opens the listener and makes the registry, so that all parts of the server can register
// their metrics. It does nothing without Config.MetricsListen.
func (s *Server) listenForMonitors() error {
	if s.cfg.MetricsListen == "" {
		return nil
	}
	l, err := net.Listen("tcp", s.cfg.MetricsListen)
	if err != nil {
		return listenError("monitors", "--metrics-listen", s.cfg.MetricsListen, err)
	}
	s.monitor = &monitor{listener: l, registry: prometheus.NewRegistry()}
	s.monitor.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		guardedCollector{log: s.log, Collector: metrics.NewCollector(metrics.Node{
			Version: s.cfg.Version, Status: s.localStatus, Models: s.models, Counts: s.deviationCounts(), Certificates: s.certificateEnds, Syncs: s.syncs,
			LeadersApplied: s.leadersApplied,
			LastBackup:     func() time.Time { return s.Node().LastBackup() },
			Workflows:      func() workflows.Reading { return s.monitor.workflows.read(s.Node().Workflows) },
			Shards:         func() int { return s.Node().ShardCount() },
			RestorePending: func() bool { return s.Node().CheckLoaded() != nil },
			Storage:        func() diskstate.NodeStats { return s.Node().StorageStats() },
			Holders:        func() []auth.Holder { return s.Node().Holders() },
		})})
	if s.cfg.Metrics == nil {
		s.cfg.Metrics = s.monitor.registry
	}
	return nil
}

// applyTimer registers the metric for the time of applying, and returns cluster.NodeConfig.ApplyTimer. It is nil without a monitor.
func (m *monitor) applyTimer() func(shard uint32) func(time.Duration) {
	if m == nil {
		return nil
	}
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "spex_group_apply_seconds",
		Help:    "Time that this replica of a shard takes to apply a log entry. If the sum grows by nearly a second each second, the shard is overloaded.",
		Buckets: []float64{0.001, 0.01, 0.1, 1}, // each is a time series for each shard
	}, []string{"group"})
	m.registry.MustRegister(seconds)
	return func(shard uint32) func(time.Duration) {
		ofShard := seconds.WithLabelValues(strconv.FormatUint(uint64(shard), 10))
		return func(took time.Duration) { ofShard.Observe(took.Seconds()) }
	}
}

// MetricsAddr returns the address on which the server responds to monitors, or "" if it does not.
func (s *Server) MetricsAddr() string {
	if s.monitor == nil {
		return ""
	}
	return s.monitor.listener.Addr().String()
}

// localStatus returns the state of the node, and nil before the node has found its cluster.
func (s *Server) localStatus() *peerv1.StatusResponse {
	n := s.Node()
	if n == nil {
		return nil
	}
	status, err := n.PeerStatus(s.ctx, &peerv1.StatusRequest{})
	if err != nil {
		return nil
	}
	return status
}

// leadersApplied waits only a moment for the leaders: one that hangs must not fail the scrapes of the other nodes.
func (s *Server) leadersApplied() map[uint32]uint64 {
	const patience = 500 * time.Millisecond
	n := s.Node()
	if n == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	return n.LeadersApplied(ctx)
}

// models and syncs are called after localStatus has returned a status, so the node and the store are open.

func (s *Server) models() []catalog.ModelStatus {
	n := s.Node()
	return slices.DeleteFunc(n.Models(), func(m catalog.ModelStatus) bool { return m.Key.Name == protocol.DrillSpec || n.SpecDeleted(m.Key) })
}

// deviationCounts returns the function from which a scrape gets the counts of the deviations.
func (s *Server) deviationCounts() func() map[string]triage.Counts {
	keeper := &deviations.Keeper{Go: s.monitor.counting.Go, Count: func(ctx context.Context, namespace string) (_ triage.Counts, err error) {
		// The counting may outlast its scrape, so no entrance would get the panic.
		defer panics.Recover(func(p *panics.Panic) {
			p.Log(s.log, "method", "counting deviations for GET /metrics")
			err = p
		})
		return s.Node().CountDeviations(ctx, namespace)
	}}
	return func() map[string]triage.Counts {
		n := s.Node()
		return keeper.Read(s.ctx, n.Decisions().Catalog.Namespaces(), n.ShardCount())
	}
}

func (s *Server) syncs() prometheus.Metric { return s.store.SyncNanoseconds() }

// serveMonitors answers monitors until close.
func (s *Server) serveMonitors() {
	m := s.monitor
	if m == nil {
		return
	}
	const headers = 5 * time.Second
	limited := capacity.LimitListener(m.listener, capacity.Monitors.Limit(), s.log)
	handler := metrics.NewHandler(metrics.HandlerOptions{
		Gatherer: m.registry, Ready: s.lifecycle.NotReady, Serving: s.notServing, Profiles: s.cfg.Profiles, Logger: s.log,
	})
	m.server = &http.Server{
		Handler:           limited.Handler(guardedMonitor(handler, s.log)),
		ReadHeaderTimeout: headers,
		ErrorLog:          slog.NewLogLogger(s.log.Handler(), slog.LevelDebug), // only mistakes of peers
	}
	s.task(func() { _ = m.server.Serve(limited) })
}

// close ends the listener. The node and its store must still be open.
func (m *monitor) close(ctx context.Context) {
	if m == nil {
		return
	}
	if m.server == nil {
		_ = m.listener.Close()
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stopPatience) // a profile may take minutes, and the node needs the time
	defer cancel()
	if err := m.server.Shutdown(ctx); err != nil {
		_ = m.server.Close()
	}
	m.counting.Wait()
	m.workflows.wait(ctx)
}
