package inproc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/wire/tlsfiles"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// TestStrangers: whoever speaks the protocols between nodes, and has no certificate of a node or no key
// of gossip, gets no answer and changes nothing, although the stranger knows all ids.
func TestStrangers(t *testing.T) {
	long.Only(t)
	inBubble(t, testStrangers)
}

func testStrangers(t *testing.T) {
	files, ca := newSecrets(t)
	c := Start(t, Options{Shards: 1, Configure: func(_ int, cfg *server.Config) { cfg.TLS = files.server(server.UpgradeDone) }})
	cl := c.ClientWith(files.client())
	apply(t, cl, pingPong("ping"))
	mustInit(t, cl, "ping", "here")
	before, err := cl.Status(testContext(t), true)
	if err != nil {
		t.Fatal(err)
	}

	request := tlsfiles.CertRequest{Name: "stranger", Hosts: []string{"127.0.0.1"}, Now: time.Now()}
	program, err := ca.Client(request)
	if err != nil {
		t.Fatal(err)
	}
	elsewhere, err := ca.Node(request, "elsewhere")
	if err != nil {
		t.Fatal(err)
	}
	forged, err := files.authority().Node(request, "inproc")
	if err != nil {
		t.Fatal(err)
	}
	own := func(p tlsfiles.Pair) credentials.TransportCredentials {
		pair, err := tls.X509KeyPair(p.Cert, p.Key)
		if err != nil {
			t.Fatal(err)
		}
		roots := x509.NewCertPool()
		roots.AddCert(ca.Leaf)
		return credentials.NewTLS(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}})
	}
	for name, creds := range map[string]credentials.TransportCredentials{
		"plain text": insecure.NewCredentials(), "a client's certificate": own(program), "a node of another cluster": own(elsewhere), "a forged certificate": own(forged),
	} {
		conn, err := grpc.NewClient("passthrough:///"+c.Server(1).PeerAddr(), grpc.WithTransportCredentials(creds),
			grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return c.net.dial(ctx, address) }))
		if err != nil {
			t.Fatal(err)
		}
		target := &peerv1.Target{ClusterId: before.GetClusterId(), Group: 1, From: c.Server(0).NodeID(), To: c.Server(1).NodeID()}
		peers, raft := peerv1.NewPeerServiceClient(conn), peerv1.NewRaftServiceClient(conn)
		for call, try := range map[string]func(context.Context) error{
			"Status": func(ctx context.Context) error {
				_, err := peers.Status(ctx, &peerv1.StatusRequest{Target: target, Groups: []uint32{1}})
				return err
			},
			"TimeoutNow": func(ctx context.Context) error {
				_, err := raft.TimeoutNow(ctx, &peerv1.TimeoutNowRequest{Target: target})
				return err
			},
		} {
			ctx, cancel := context.WithTimeout(testContext(t), 5*time.Second)
			if err := try(ctx); err == nil {
				t.Errorf("%s: %s has an answer", name, call)
			} else if text := err.Error(); strings.Contains(text, c.Server(1).NodeID()) {
				t.Errorf("%s: the refusal of %s says more than it should: %v", name, call, err)
			}
			cancel()
		}
		_ = conn.Close()
	}

	self := gossip.Member{ID: "stranger-12345678", ClientAddress: "127.0.0.1:1", PeerAddress: "127.0.0.1:2", ClusterID: before.GetClusterId()}
	for name, keys := range map[string]gossip.Keys{"no key": nil, "another key": {[]byte(strings.Repeat("x", 32))}} {
		g, err := gossip.Start(gossip.Config{
			ClusterName: "inproc", Self: self, Bind: "127.0.0.1:0", Seeds: []string{c.Server(0).GossipAddr(), c.Server(1).GossipAddr()}, Keys: keys,
			Transport: c.net.mem.Gossip(), Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		if n := len(g.Members()); n != 1 {
			t.Errorf("%s: the stranger sees %d members", name, n-1)
		}
		ctx, cancel := context.WithTimeout(testContext(t), 10*time.Second)
		if err := g.Shutdown(ctx); err != nil {
			t.Error(err)
		}
		cancel()
	}

	after, err := cl.Status(testContext(t), true)
	if err != nil {
		t.Fatal(err)
	}
	if a, b := before.GetShards()[0], after.GetShards()[0]; a.GetTerm() != b.GetTerm() || a.GetLeader() != b.GetLeader() || len(before.GetNodes()) != len(after.GetNodes()) {
		t.Errorf("the strangers changed the cluster from\n%v\nto\n%v", before, after)
	}
}
