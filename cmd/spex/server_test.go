package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/verdict/lookup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/transport"
)

// serverEpoch is what the clock of a server shows when it starts. No file of the tests has a time of that day, so the
// times of a server can be told from those of a log.
var serverEpoch = time.Date(2026, 2, 3, 4, 0, 0, 0, time.UTC)

// startServer runs a cluster of one node and one shard until the test ends.
func startServer(t *testing.T) *server.Server {
	t.Helper()
	return startServerOn(t, newServerClock(serverEpoch))
}

// startServerOn is startServer with a clock that the test can move.
func startServerOn(t *testing.T, clock *serverClock) *server.Server {
	t.Helper()
	return startGuardedServer(t, clock, server.Auth{})
}

// startGuardedServer is startServerOn with a choice of whom the server admits.
func startGuardedServer(t *testing.T, clock *serverClock, callers server.Auth) *server.Server {
	t.Helper()
	timing := shard.LAN()
	timing.Refused = 5 * time.Millisecond // a lone node need not wait for another leader
	s, err := server.Start(server.Config{
		Name: "n1", ClusterName: "demo", DataDir: t.TempDir(), Version: "v9.8.7",
		Listen: "127.0.0.1:0", PeerListen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0",
		Expect: 1, Shards: 1, Replicas: 1, Timing: timing, Auth: callers,
		// On a busy machine, too, the answer to a step has its verdict.
		JudgeBudget: time.Minute,
		Hooks:       clock.drive(server.Hooks{}),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Error(err)
		}
	})
	if err := s.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

// settle waits for what a server does by itself soon after a call: the catalog gets what the shard has learned and
// found, and judges the deviations together. A person who types commands is never faster than that.
func settle(t *testing.T, s *server.Server) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for {
		changed := s.Node().CatalogChanged()
		// To list the models, a node empties the outbox of each shard.
		if _, err := s.Node().ListModels(ctx, &spexv1.ListModelsRequest{}); err != nil {
			t.Fatal(err)
		}
		if !slices.ContainsFunc(s.Node().Models(), func(m catalog.ModelStatus) bool { return awaitsJointJudgement(ctx, t, s, m) }) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			t.Fatal("the deviations are not judged together")
		}
	}
}

func awaitsJointJudgement(ctx context.Context, t *testing.T, s *server.Server, m catalog.ModelStatus) bool {
	t.Helper()
	if m.Mode != typesv1.ModelMode_MODEL_MODE_SEALED {
		return false
	}
	list, err := s.Node().ListDeviations(ctx, &spexv1.ListDeviationsRequest{Namespace: m.Key.Namespace, Spec: m.Key.Name, Limit: 100})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(list.GetDeviations(), func(d *spexv1.DeviationInfo) bool {
		return d.GetSpecVersion() == m.Key.Version && d.GetJoint().GetModelVersion() != m.Version
	}) {
		return false
	}
	definition, _, err := s.Node().GetSpecification(ctx, m.Key.Namespace, m.Key.Name, m.Key.Version)
	if err != nil {
		t.Fatal(err)
	}
	return !lookup.Judges(definition)
}

// address is where a stand-in for a server listens.
type address string

func (a address) Addr() string { return string(a) }

// listen serves on a port of its own until the test ends.
func listen(t *testing.T, srv *grpc.Server) address {
	t.Helper()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- srv.Serve(lis) }()
	t.Cleanup(func() {
		srv.Stop()
		if err := <-served; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Error(err)
		}
	})
	return address(lis.Addr().String())
}

// fault stands between a client and a server, in each call that is no stream. It may change the request, and change or
// replace the answer, which serve gets from the server. It is called concurrently.
type fault func(req any, serve func() (any, error)) (any, error)

// withFault returns a second address of s, at which calls pass through f.
func withFault(t *testing.T, s *server.Server, f fault) address {
	t.Helper()
	intercept := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		return f(req, func() (any, error) { return next(ctx, req) })
	}
	// Without the stream that steps share, a client sends each in a call of its own.
	separate := func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		if info.FullMethod == spexv1.InstanceService_Calls_FullMethodName {
			return errUnknownMethod
		}
		return next(srv, stream)
	}
	return listen(t, transport.NewAPIServer(s.Node(), transport.APIOptions{
		Interceptors: []grpc.UnaryServerInterceptor{intercept}, ServerOptions: []grpc.ServerOption{grpc.ChainStreamInterceptor(separate)},
	}))
}

// errUnknownMethod is the answer of a server that lacks a method.
var errUnknownMethod = status.Error(codes.Unimplemented, "unknown method")

// refusal makes a gRPC error with a reason, as the server does.
func refusal(code codes.Code, reason typesv1.Reason, format string, args ...any) error {
	msg := fmt.Sprintf(format, args...)
	st, err := status.New(code, msg).WithDetails(&typesv1.ErrorDetail{Reason: reason, Message: msg, NotApplied: true})
	if err != nil {
		return err
	}
	return st.Err()
}
