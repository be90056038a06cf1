package inproc

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/drill/drillkit"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/transport"
)

// secured is a cluster with TLS and tokens, as in production.
type secured struct {
	*Cluster
	secrets *drillkit.Secrets
	tokens  drillkit.Tokens
	admin   *client.Client
}

// startSecured starts three nodes, and waits until each knows the tokens. configure may be nil.
func startSecured(t testing.TB, configure func(int, *server.Config)) *secured {
	t.Helper()
	files, err := drillkit.NewSecrets(t.TempDir(), "inproc", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	c := &secured{secrets: files}
	c.Cluster = Start(t, Options{Shards: 2, Configure: func(node int, cfg *server.Config) {
		cfg.TLS = server.TLS{Cert: files.Cert, Key: files.Key, PeerCA: files.CA, GossipKeys: files.GossipKeys}
		cfg.Auth = server.Auth{Mode: guard.On, AdminTokens: files.AdminTokens}
		withHTTP(cfg)
		cfg.RouteBudget = 0 // the default: it decides how long a node without a quorum takes to refuse
		if configure != nil {
			configure(node, cfg)
		}
	}})
	c.admin = c.ClientWith(files.Options(client.Options{}, files.Admin))
	if c.tokens, err = drillkit.CreateTokens(testContext(t), c.admin); err != nil {
		t.Fatal(err)
	}
	for node := range 3 {
		if err := c.Server(node).Node().Refresh(testContext(t)); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// dial connects to an address without the client, so that no call is retried.
func (c *secured) dial(address string, credentials grpc.DialOption) *grpc.ClientConn {
	c.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, credentials, grpc.WithContextDialer(c.net.dial))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// listWith asks a node for its specifications, and returns the code of the response and how long it took.
func (c *secured) listWith(node int, token string) (codes.Code, time.Duration) {
	specs := spexv1.NewSpecificationServiceClient(c.dial(c.Server(node).Addr(), c.secrets.Transport()))
	ctx := metadata.AppendToOutgoingContext(testContext(c.t), "authorization", "Bearer "+token)
	begin := time.Now()
	_, err := specs.ListSpecifications(ctx, &spexv1.ListSpecificationsRequest{})
	return status.Code(err), time.Since(begin)
}

// TestRevokedTokenWhileTheLeaderHangs: a node asks the catalog's leader before it refuses a token. If that leader hangs, the refusal
// is a slow request, and no more than that.
func TestRevokedTokenWhileTheLeaderHangs(t *testing.T) {
	inBubble(t, testRevokedTokenWhileTheLeaderHangs)
}

func testRevokedTokenWhileTheLeaderHangs(t *testing.T) {
	log := newRecorder()
	c := startSecured(t, func(node int, cfg *server.Config) {
		log.configure(node, cfg)
		cfg.SlowRequest = 100 * time.Millisecond // less than any election takes
	})
	st, err := c.admin.Status(testContext(t), false)
	if err != nil {
		t.Fatal(err)
	}
	leader := c.Node(st.GetCatalog().GetLeader())
	other := (leader + 1) % 3
	c.Silence(leader)
	if code, _ := c.listWith(other, c.tokens.Revoked); code != codes.Unauthenticated && code != codes.Unavailable {
		t.Errorf("while the leader hangs: %v", code)
	}
	if !log.has("a request was slow") {
		t.Error("the refusal was not logged as slow")
	}
	Eventually(t, "the next leader to confirm that the token is revoked", func() bool {
		code, _ := c.listWith(other, c.tokens.Revoked)
		return code == codes.Unauthenticated
	})
}

// TestValidTokenAtTheFirstNodeThatStarts: a node that starts alone may not know a valid token yet. It tells the caller to try again,
// and admits the token once the others are back.
func TestValidTokenAtTheFirstNodeThatStarts(t *testing.T) {
	long.InGate(t)
	inBubble(t, testValidTokenAtTheFirstNodeThatStarts)
}

func testValidTokenAtTheFirstNodeThatStarts(t *testing.T) {
	c := startSecured(t, nil)
	c.Partition([]int{1, 2}) // node 0 misses the token, whatever it stores when it stops
	late, err := drillkit.CreateTokens(testContext(t), c.ClientWith(c.secrets.Options(client.Options{}, c.secrets.Admin), c.leaderAmong(1, 2)))
	if err != nil {
		t.Fatal(err)
	}
	c.Partition()
	for node := range 3 {
		c.MustStop(node)
	}
	c.Heal()
	c.Launch(0)
	Eventually(t, "the node to open", func() bool { return c.Server(0).Node() != nil })
	if code, took := c.listWith(0, late.Service); code != codes.Unavailable || took < transport.DefaultSlowRequest {
		t.Errorf("the node that is alone: %v after %s, want a slow Unavailable", code, took)
	}
	c.Launch(1)
	c.Launch(2)
	Eventually(t, "the token to be admitted", func() bool {
		code, _ := c.listWith(0, late.Service)
		return code == codes.OK
	})
}

// leaderAmong waits until one of the nodes leads the catalog, and returns that node.
func (c *secured) leaderAmong(nodes ...int) (leader int) {
	c.t.Helper()
	cl := c.ClientWith(c.secrets.Options(client.Options{}, c.secrets.Admin), nodes...)
	Eventually(c.t, "a leader of the catalog", func() bool {
		st, _ := cl.Status(testContext(c.t), false)
		leader = c.Node(st.GetCatalog().GetLeader())
		return slices.Contains(nodes, leader)
	})
	return leader
}
