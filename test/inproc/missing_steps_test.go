package inproc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/server"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestWhoMarksAnInstance loses the payment of an order in each way that no shard sees, on each node, and then ships the order.
func TestWhoMarksAnInstance(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		root, _ := auth.NewToken([auth.RandomBytes]byte{1})
		guarded := server.Auth{Mode: guard.On, AdminTokens: filepath.Join(t.TempDir(), "admin.token")}
		must(os.WriteFile(guarded.AdminTokens, []byte(root), 0o600))
		c := Start(t, Options{Nodes: 3, Shards: 2, Replicas: 1, Configure: func(_ int, cfg *server.Config) {
			cfg.Auth, cfg.HTTPListen, cfg.Hooks.ListenHTTP = guarded, "127.0.0.1:0", cfg.Hooks.Listen
		}})
		admin, def := c.ClientWith(client.Options{Token: root}), refundable()
		def.Transitions = append(def.Transitions, &typesv1.Transition{From: "paid", Action: "ship", To: "shipped"})
		apply(t, admin, def)
		apply(t, admin, busy())
		dial := func(ctx context.Context, _, address string) (net.Conn, error) { return c.net.dial(ctx, address) }
		web := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}

		losses := []struct{ path, body string }{
			{"transitions:batch", `{"transitions": [{"id": "ID", "action": "pay", "data": {"note": "` + strings.Repeat("x", 5000) + `"}}]}`},
			{"transitions:batch", `{"transitions": [{"id": "ID", "action": "pay", "event_time": "noon"}]}`},
			{"transitions:batch", `{"transitions": [{"id": "ID", "action": "refund", "data": [1]}, {"id": "ID", "action": "pay"}]}`},
			{"transitions:batch", `{"dropped": [{"run": 1, "count": 1, "steps": [{"id": "ID", "action": "pay"}]}]}`},
			{"namespaces/default/instances/ID/transitions", `{"action": "pay", "data": [1]}`},
		}
		for name, grant := range map[string]*typesv1.Grant{
			"writer":    {Role: auth.Writer, Namespace: "default", Specs: []string{"sale"}},
			"reader":    {Role: auth.Reader, Namespace: "default"},
			"neighbour": {Role: auth.Writer, Namespace: "default", Specs: []string{"busy"}},
			"stranger":  {Role: auth.Writer, Namespace: "elsewhere"},
		} {
			made, err := admin.CreateToken(t.Context(), &spexv1.CreateTokenRequest{Name: name, Grants: []*typesv1.Grant{grant}})
			must(err)
			for n := range 3 * len(losses) {
				id, loss := fmt.Sprint(name, n), losses[n/3]
				mustInit(t, admin, "sale", id)
				url := "http://" + c.Server(n%3).HTTPAddr() + "/v1/" + strings.ReplaceAll(loss.path, "ID", id)
				req, err := http.NewRequest(http.MethodPost, url, strings.NewReader(strings.ReplaceAll(loss.body, "ID", id)))
				must(err)
				req.Header.Set("Authorization", "Bearer "+made.GetToken())
				resp, err := web.Do(req)
				must(err)
				must(resp.Body.Close())

				shipped, err := admin.Transition(t.Context(), id, "ship", "shipped")
				unchecked := err == nil && strings.Contains(shipped.GetExplanation(), "was not checked")
				if unchecked != (name == "writer") || !unchecked && shipped.GetConformance() != client.ConformanceForbidden {
					t.Errorf("%s, after %.80s: %v, %v", id, loss.body, shipped, err)
				}
			}
		}
	})
}

func TestTheGoClientNamesWhatItDrops(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := singleNode(t, func(*server.Config) {})
		cl := c.ClientWith(client.Options{Async: client.Async{Buffer: 2}})
		apply(t, cl, refundable())
		for _, id := range []string{"behind", "full", "repeated"} {
			mustInit(t, cl, "sale", id)
		}
		queue := func(id, action string, want error, opts ...client.StepOption) {
			t.Helper()
			if err := cl.TransitionAsync(ctx, id, action, "", opts...); !errors.Is(err, want) {
				t.Fatalf("%s of %s: %v, want %v", action, id, err, want)
			}
		}
		mustInit(t, cl, "sale", "trimmed")
		queue("trimmed", "pay", nil, client.WithData(map[string]string{"note": strings.Repeat("x", 5000)}), client.WithEventTime(time.Time{}))
		if err := cl.Flush(ctx); err != nil || cl.AsyncStats().Stored != 1 {
			t.Fatalf("a step with unusable fields: %+v, %v", cl.AsyncStats(), err)
		}
		c.MustStop(0)
		queue("behind", "refund", nil, client.WithFromState(strings.Repeat("x", 5000)))
		queue("behind", "pay", nil)
		queue("full", "pay", client.ErrFull)
		queue("repeated", "pay", client.ErrFull)
		c.Relaunch(0)
		for errors.Is(cl.TransitionAsync(ctx, "repeated", "pay", ""), client.ErrFull) {
			time.Sleep(100 * time.Millisecond)
		}
		if err := cl.Flush(ctx); err != nil {
			t.Fatal(err)
		}
		for id, want := range map[string]string{"behind": "[refund refused pay dropped]", "full": "[pay dropped]", "repeated": "[]"} {
			resp, err := cl.Get(ctx, id)
			var missing []string
			for _, m := range resp.GetInstance().GetMissingSteps() {
				missing = append(missing, m.GetAction(), m.GetReason())
			}
			if err != nil || fmt.Sprint(missing) != want {
				t.Errorf("%s lacks %v, want %s: %v", id, missing, want, err)
			}
		}
	})
}

func TestAMissingCauseIsListedUntilItComes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 1, Shards: 1, Replicas: 1})
		cl, walk := c.Client(), strictWalk()
		walk.CauseTimeout = durationpb.New(time.Second)
		apply(t, cl, walk)
		mustInit(t, cl, "walk", "a")
		isListed := func() bool {
			return slices.ContainsFunc(listOf(t, c, 0).GetBlindSpots(), func(b *spexv1.BlindSpot) bool {
				return b.GetKind() == "cause_lost" && b.GetExample().GetInstance() == "a"
			})
		}
		step(t, cl, "a", "pong", "left", client.WithAfter("first"))
		Eventually(t, "the line", isListed)
		step(t, cl, "a", "ping", "right", client.WithRequestID("first"))
		if isListed() {
			t.Error("the cause has come, and is still listed")
		}
	})
}
