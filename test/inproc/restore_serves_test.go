package inproc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// aroundEnd is a cluster that calls before and after around the last step of a restore. Both may be nil.
type aroundEnd struct {
	*client.Client
	before, after func()
}

func (a aroundEnd) Restore(ctx context.Context, req *spexv1.RestoreRequest) (*spexv1.RestoreResponse, error) {
	if req.GetEnd() != nil && a.before != nil {
		a.before()
	}
	if req.GetEnd() != nil && a.after != nil {
		defer a.after()
	}
	return a.Client.Restore(ctx, req)
}

// smallBackup returns a backup with an instance and a token, and the id of the token.
func smallBackup(t *testing.T) (dir backup.Dir, name, token string) {
	old := singleNode(t, func(*server.Config) {})
	defer old.MustStop(0)
	cl := old.Client()
	apply(t, cl, busy())
	mustInit(t, cl, "busy", "i")
	token = grantToShop(t, cl, auth.Writer)
	dir, m := takeBackup(t, cl)
	return dir, m.Name, token
}

// grantToShop sets the role of a certificate, and returns its id.
func grantToShop(t *testing.T, cl *client.Client, role typesv1.Role) string {
	t.Helper()
	made, err := cl.CreateToken(t.Context(), &spexv1.CreateTokenRequest{Name: "shop", Certificate: true, Grants: []*typesv1.Grant{{Role: role, Namespace: "*"}}})
	if err != nil {
		t.Fatal(err)
	}
	return made.GetInfo().GetId()
}

// bystander returns a node that leads neither the catalog nor shard 1.
func bystander(c *Cluster) (node int) {
	for c.Leader(0, 0) == node || c.Leader(0, 1) == node {
		node++
	}
	return node
}

// checkServes reads all shards through each node, without a second attempt.
func checkServes(t *testing.T, c *Cluster) {
	t.Helper()
	began := time.Now()
	for node := range 3 {
		counts := spexv1.NewCountServiceClient(dialNode(t, c, node))
		resp, err := counts.CountInstances(testContext(t), &spexv1.CountInstancesRequest{Consistency: spexv1.Consistency_CONSISTENCY_STALE})
		if err != nil || len(resp.GetFailures()) > 0 {
			t.Errorf("node %d: %v, %v", node, resp, err)
		}
	}
	if waited := time.Since(began); waited > 0 {
		t.Errorf("the nodes have waited %s for their shards", waited)
	}
}

func TestARestoreReturnsWhenEveryNodeServes(t *testing.T) {
	long.InGate(t)
	for _, way := range []string{"whole", "resumed", "cancelled", "empty"} {
		for _, slow := range []string{"a leader of a shard", "a bystander"} {
			t.Run(fmt.Sprint(way, ", beside ", slow), func(t *testing.T) {
				inBubble(t, func(t *testing.T) { testRestoreServes(t, way, slow == "a bystander") })
			})
		}
	}
}

func testRestoreServes(t *testing.T, way string, slowBystander bool) {
	ctx := t.Context()
	dir, name, token := smallBackup(t)
	var gates [3]gate
	shards := 3
	if slowBystander {
		shards = 1
	}
	c := Start(t, Options{Shards: shards, Configure: func(node int, cfg *server.Config) {
		gateCatalogs(&gates)(node, cfg)
		cfg.AwaitRestore = way != "cancelled"
	}})
	first, slow := c.Leader(0, 0), bystander(c)
	admin := c.Client(first)
	if !slowBystander {
		if _, err := admin.TransferLeadership(ctx, 3, c.Status(slow).GetNodeId()); err != nil {
			t.Fatal(err)
		}
	}
	opts := backup.RestoreOptions{Tokens: true, Progress: silent, Warn: func(text string) { t.Error(text) }}
	if way == "resumed" || way == "cancelled" {
		if _, err := backup.Restore(ctx, unfinished{admin}, dir, name, opts); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
	}
	lagging := aroundEnd{Client: admin, before: func() { time.AfterFunc(3*time.Second, gates[slow].close()) }}
	var err error
	switch way {
	case "cancelled":
		_, err = backup.Cancel(ctx, lagging)
	case "empty":
		_, err = backup.StartEmpty(ctx, lagging)
	default:
		_, err = backup.Restore(ctx, lagging, dir, name, opts)
		if _, known := c.Server(slow).Node().Holder(token); !known {
			t.Error("the slow node lacks the token")
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	checkServes(t, c)
}

func TestTroubleAtTheEndOfARestore(t *testing.T) {
	long.InGate(t)
	for trouble, want := range map[string]struct{ failure, warning string }{
		"a node is lost":  {},
		"a node is stuck": {warning: "may still refuse"},
		"it is cancelled": {failure: "another command"},
		"the wait ends":   {failure: "do not repeat"},
	} {
		t.Run(trouble, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				ctx, interrupt := context.WithCancel(t.Context())
				defer interrupt()
				dir, name, _ := smallBackup(t)
				var gates [3]gate
				c := Start(t, Options{Shards: 1, Configure: gateCatalogs(&gates)})
				target, other := aroundEnd{Client: c.Client(c.Leader(0, 0))}, bystander(c)
				switch trouble {
				case "a node is lost":
					target.before = func() { c.Kill(other) }
				case "a node is stuck":
					target.before = func() { t.Cleanup(gates[other].close()) }
				case "it is cancelled":
					target.before = func() {
						if done, err := backup.Cancel(ctx, target.Client); !done {
							t.Error(err)
						}
					}
				case "the wait ends":
					target.after = interrupt
				}
				warning := ""
				_, err := backup.Restore(ctx, target, dir, name, backup.RestoreOptions{Tokens: true, Progress: silent, Warn: func(text string) { warning += text }})
				if (err != nil) != (want.failure != "") || !strings.Contains(fmt.Sprint(err), want.failure) {
					t.Errorf("the error is %v, want %q", err, want.failure)
				}
				if (warning != "") != (want.warning != "") || !strings.Contains(warning, want.warning) {
					t.Errorf("the warning is %q, want %q", warning, want.warning)
				}
			})
		})
	}
}
