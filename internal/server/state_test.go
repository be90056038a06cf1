package server

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/transport"
)

// startOne starts a server on loopback that stops with the test.
func startOne(t *testing.T, change func(*Config)) *Server {
	t.Helper()
	cfg := Config{
		Name: "n1", ClusterName: "spex", DataDir: filepath.Join(t.TempDir(), "n1"), Expect: 1, Shards: 1, Replicas: 1,
		Listen: "127.0.0.1:0", PeerListen: "127.0.0.1:0", HTTPListen: "127.0.0.1:0",
		Timing: shard.Test(), GossipTimings: gossip.TestTimings(),
	}
	change(&cfg)
	s, err := Start(cfg)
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
	return s
}

// readyz asks over a new connection whether a server is ready.
func readyz(t *testing.T, s *Server) (code int, body string, closes bool) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	resp, err := client.Get("http://" + s.HTTPAddr() + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text), resp.Close
}

// awaitReadyz waits for an answer of /readyz.
func awaitReadyz(t *testing.T, s *Server, code int, text string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		got, body, _ := readyz(t, s)
		if got == code && strings.Contains(body, text) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("/readyz answers %d %q, want %d %q", got, body, code, text)
		}
	}
}

// TestNotReadyHasAReason: HTTP and gRPC both say what a starting node waits for.
func TestNotReadyHasAReason(t *testing.T) {
	s := startOne(t, func(c *Config) { c.Expect, c.Gossip, c.Join = 3, "127.0.0.1:0", []string{"127.0.0.1:1"} })
	awaitReadyz(t, s, http.StatusServiceUnavailable, "not ready: it looks for its cluster: ")
	conn, err := grpc.NewClient(s.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	var trailer metadata.MD
	resp, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{}, grpc.Trailer(&trailer), grpc.WaitForReady(true))
	if err != nil || resp.GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Fatalf("the health check answers %v, %v", resp, err)
	}
	if why := trailer.Get(transport.StateTrailer); len(why) != 1 || !strings.HasPrefix(why[0], "it looks for its cluster: ") {
		t.Errorf("the health check explains %q", why)
	}
}

// TestARemovedNodeIsToldOnce: a supervisor starts the server of a removed node again. The server does
// not end again, says what to do, and keeps the data.
func TestARemovedNodeIsToldOnce(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "n1")
	first := startOne(t, func(c *Config) { c.DataDir = dir })
	if err := first.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	first.failWith(refusal.Errorf(typesv1.Reason_REASON_NODE_REMOVED, "the node was removed"))
	if first.Removed() {
		t.Error("the server that learns of the removal does not end")
	}
	if err := first.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	again := startOne(t, func(c *Config) { c.DataDir = dir })
	if err := again.Ready(t.Context()); !again.Removed() || err == nil || !strings.Contains(err.Error(), "empty its data directory "+dir) {
		t.Errorf("the server starts with %v", err)
	}
	awaitReadyz(t, again, http.StatusServiceUnavailable, "was removed from the cluster")
	if _, err := os.Stat(filepath.Join(dir, "raft")); err != nil {
		t.Errorf("the data is gone: %v", err)
	}
}

// TestAStoppingServerStillAccepts: with a stop delay, new connections reach a server that already
// says that it is not ready.
func TestAStoppingServerStillAccepts(t *testing.T) {
	s := startOne(t, func(c *Config) { c.StopDelay = time.Hour })
	if err := s.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitReadyz(t, s, http.StatusOK, "ready\n")
	ctx, end := context.WithCancel(t.Context())
	lingered := make(chan struct{})
	go func() { // as Close begins
		defer close(lingered)
		s.stop()
		s.linger(ctx)
	}()
	awaitReadyz(t, s, http.StatusServiceUnavailable, "not ready: it is stopping")
	if _, _, closes := readyz(t, s); !closes {
		t.Error("a stopping server keeps connections open")
	}
	select {
	case <-lingered:
		t.Error("the server does not wait")
	default:
	}
	end()
	<-lingered
	s.cfg.StopDelay = 0
}
