package inproc

import (
	"context"
	"crypto/tls"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/wire/tlsfiles"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/transport"
)

// nodeCondition is a condition in which node 0 gets every call.
type nodeCondition struct {
	name string
	// begin puts the node into the condition. end is called when all calls have ended.
	begin func(t *testing.T, c *secured, catalog *gate) (end func())
	// unknown is the response to a token that the node does not have.
	unknown codes.Code
	// slow is set if that response takes as long as a slow request.
	slow bool
}

var nodeConditions = []nodeCondition{
	{name: "healthy", unknown: codes.Unauthenticated, begin: func(*testing.T, *secured, *gate) func() { return func() {} }},
	{name: "slow", unknown: codes.Unauthenticated, slow: true, begin: func(t *testing.T, c *secured, catalog *gate) func() {
		// The node applies a change of the catalog late, and whatever needs the newest catalog waits for that.
		if _, err := c.admin.TransferLeadership(testContext(t), 0, "n1"); err != nil {
			t.Fatal(err)
		}
		c.leaderAmong(1)
		open := catalog.close()
		t.Cleanup(open)
		elsewhere := c.ClientWith(c.secrets.Options(client.Options{}, c.secrets.Admin), 1)
		apply(t, elsewhere, pingPong("late"))
		time.AfterFunc(2*transport.DefaultSlowRequest, open)
		return open
	}},
	{name: "without a quorum", unknown: codes.Unavailable, slow: true, begin: func(_ *testing.T, c *secured, _ *gate) func() {
		c.Partition([]int{1, 2})
		return c.Heal
	}},
}

// TestEveryCallWithEveryToken sends every method of gRPC and every route of HTTP with no token, with bad ones and with a good one, to
// a node that is healthy, slow, and without a quorum. It sends the methods for peers too. No call may panic, hang, or end with an
// internal error, and only a good token is admitted. Afterwards the node serves.
func TestEveryCallWithEveryToken(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for _, condition := range nodeConditions {
		t.Run(condition.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) { sendEveryCall(t, condition) })
		})
	}
}

func sendEveryCall(t *testing.T, condition nodeCondition) {
	var catalogs [3]gate
	c := startSecured(t, gateCatalogs(&catalogs))
	apply(t, c.admin, pingPong("ping"))
	mustInit(t, c.admin, "ping", "one")
	good, err := c.admin.CreateToken(testContext(t), &spexv1.CreateTokenRequest{Name: "good", Grants: []*typesv1.Grant{{Role: auth.Admin}}})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Server(0).Node().Refresh(testContext(t)); err != nil {
		t.Fatal(err)
	}
	calls := grpcCalls(t, c.dial(c.Server(0).Addr(), c.secrets.Transport()), nil, "spex.v1", "grpc.health.v1", "grpc.reflection.v1")
	calls = append(calls, httpCalls(t, c)...)
	ofPeers := peerCalls(t, c)
	t.Logf("%d calls of clients, and %d of peers", len(calls), len(ofPeers))

	end := condition.begin(t, c, &catalogs[0])
	var sending sync.WaitGroup
	var slowest struct {
		sync.Mutex
		refusal time.Duration
	}
	for _, token := range []struct {
		name, text string
		// refusal is codes.OK for a token that is admitted.
		refusal codes.Code
	}{
		{"no token", "", codes.Unauthenticated},
		{"a malformed token", "spex_nonsense", codes.Unauthenticated},
		{"a revoked token", c.tokens.Revoked, condition.unknown},
		{"a good token", good.GetToken(), codes.OK},
	} {
		for _, call := range calls {
			sending.Go(func() {
				got := call.timed(token.text)
				if why := got.objection(call, token.refusal); why != "" {
					t.Errorf("%s with %s: %s: %v: %s", call.name, token.name, why, got.code, got.message)
				}
				if token.refusal != codes.OK && got.code == token.refusal {
					slowest.Lock()
					defer slowest.Unlock()
					slowest.refusal = max(slowest.refusal, got.took)
				}
			})
		}
	}
	sending.Wait()
	if condition.slow && slowest.refusal < transport.DefaultSlowRequest {
		t.Errorf("the slowest refusal took %s, so the node was not slow", slowest.refusal)
	}
	for _, call := range ofPeers { // after the clients, since these calls cause elections
		sending.Go(func() {
			if got := call.timed(""); got.took >= callPatience {
				t.Errorf("%s: no response: %s", call.name, got.message)
			}
		})
	}
	sending.Wait()

	end()
	cl := c.ClientWith(c.secrets.Options(client.Options{}, good.GetToken()), 0)
	apply(t, cl, pingPong("afterwards"))
	mustInit(t, cl, "afterwards", "two")
	step(t, cl, "two", "ping", "right")
}

// callPatience is longer than a node works on any call.
const callPatience = 2 * transport.DefaultMaxSealTimeout

// timed makes the call, and gives up after callPatience. The node does not learn of that limit, and so sets its own deadline.
func (c anyCall) timed(token string) response {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer time.AfterFunc(callPatience, cancel).Stop()
	begin := time.Now()
	got := c.send(ctx, token)
	got.took = time.Since(begin)
	return got
}

// objection says what is wrong with a response, or returns "". refusal is the code that the token deserves, codes.OK for a good one.
func (r response) objection(call anyCall, refusal codes.Code) string {
	admitted := refusal == codes.OK || call.open
	switch {
	case r.took >= callPatience:
		return "no response"
	case slices.Contains([]codes.Code{codes.Internal, codes.Unknown, codes.Unimplemented}, r.code):
		return "the node has failed"
	case admitted && (r.code == codes.Unauthenticated || r.code == codes.PermissionDenied):
		return "the caller was refused"
	case admitted:
		return ""
	case r.code != refusal && !(call.readsBody && r.code == codes.InvalidArgument):
		return "want " + refusal.String()
	case !r.notApplied:
		return "the refusal does not say not_applied"
	}
	return ""
}

// peerCalls returns the calls of another node to node 0, for the catalog and for a shard. Peers show a certificate, and no token.
func peerCalls(t *testing.T, c *secured) (calls []anyCall) {
	pair, err := tls.LoadX509KeyPair(c.secrets.Cert, c.secrets.Key)
	if err != nil {
		t.Fatal(err)
	}
	st, err := c.admin.Status(testContext(t), false)
	if err != nil {
		t.Fatal(err)
	}
	config := c.secrets.TLS()
	config.Certificates, config.ServerName = []tls.Certificate{pair}, tlsfiles.NodeName("inproc")
	conn := c.dial(c.Server(0).PeerAddr(), grpc.WithTransportCredentials(credentials.NewTLS(config)))
	for group := range uint32(2) {
		target := &peerv1.Target{ClusterId: st.GetClusterId(), Group: group, From: c.Server(1).NodeID(), To: c.Server(0).NodeID()}
		if _, err := peerv1.NewPeerServiceClient(conn).Status(testContext(t), &peerv1.StatusRequest{Target: target}); err != nil {
			t.Fatalf("the node does not take the test for a peer: %v", err)
		}
		calls = append(calls, grpcCalls(t, conn, target, "spex.peer.v1")...)
	}
	return calls
}
