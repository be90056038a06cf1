package server

import (
	"context"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/internal/wire/capacity"
	"github.com/spexio/spex/transport"
)

// gate stands between the API and the node. It refuses calls until the node is open, and while its cluster is outdated.
type gate struct {
	*cluster.Node // set before open becomes true, and never changed afterwards
	open          atomic.Bool
}

// CheckLoaded returns an error while the cluster awaits a restore or is being restored, and while the node cannot know.
func (g *gate) CheckLoaded() error {
	if !g.open.Load() {
		return errStarting()
	}
	return g.Node.CheckLoaded()
}

func (g *gate) check() error {
	if !g.open.Load() {
		return transport.StatusFromError(errStarting())
	}
	if err := g.CheckLevel(); err != nil {
		return transport.StatusFromError(err)
	}
	return nil
}

// serveClients begins to answer clients.
func (s *Server) serveClients() error {
	limited := s.admitClients(s.listener, capacity.GRPC)
	s.task(func() { _ = s.api.Serve(limited) })
	s.servePlainAnswer()
	s.serveMonitors()
	if s.http == nil {
		return nil
	}
	s.task(func() { _ = s.api.Serve(s.http.inner) })
	return s.http.serve(s)
}

// apiWorkers is how many goroutines gRPC keeps for calls, whose stacks need not grow again. More calls get new ones.
const apiWorkers = 256

func (s *Server) newAPI() *grpc.Server {
	s.requests = capacity.NewBudget(s.cfg.Memory.TotalBytes)
	opts := transport.APIOptions{
		Logger: s.log, Metrics: s.cfg.Metrics, Lifecycle: s.lifecycle, Authenticator: s.guard, SlowRequest: s.cfg.SlowRequest, Trace: s.cfg.Tracing.Adopt(),
		DeferSteps: s.cfg.DeferSteps,
		InProcess:  &s.inProcess, AdmitFirst: true, Budget: s.requests, ClusterTime: s.agreedTime,
		Interceptors: []grpc.UnaryServerInterceptor{func(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if err := s.gate.check(); err != nil && !isHealth(info.FullMethod) {
				return nil, err
			}
			return next(ctx, req)
		}},
		ServerOptions: append(s.clientCredentials(), grpc.NumStreamWorkers(apiWorkers),
			grpc.ChainStreamInterceptor(func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
				if err := s.gate.check(); err != nil && !isHealth(info.FullMethod) {
					return err
				}
				return next(srv, stream)
			}),
		),
	}
	if s.cfg.Tracing != nil {
		spans, call := s.cfg.Tracing.Calls()
		spans = guardedSpans{spans, s.log}
		s.inProcess.Stats = spans
		opts.ServerOptions, opts.Interceptors = append(opts.ServerOptions, grpc.StatsHandler(spans)), append(opts.Interceptors, call)
	}
	return transport.NewAPIServer(s.gate, opts)
}

// isHealth reports whether a call is a health check or uses gRPC reflection. The server answers
// these calls even before the node is open.
func isHealth(fullMethod string) bool {
	return strings.HasPrefix(fullMethod, "/grpc.health.") || strings.HasPrefix(fullMethod, "/grpc.reflection.")
}
