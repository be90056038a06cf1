package inproc

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/auth"
	"github.com/spexio/spex/auth/guard"
	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/server"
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
			{"transitions:batch", `{"transitions": [{"id": "ID", "action": "refund", "data": []}, {"id": "ID", "action": "pay"}]}`},
			{"transitions:batch", `{"dropped": [{"run": 1, "count": 1, "steps": [{"id": "ID", "action": "pay"}]}]}`},
			{"namespaces/default/instances/ID/transitions", `{"action": "pay", "data": []}`},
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
