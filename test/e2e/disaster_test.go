//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

const disasterSpec = `name: order
model: specification
transitions:
  - {from: cart, action: checkout, to: pending}
  - {from: pending, action: pay, to: paid}
  - {from: paid, action: ship, to: shipped}
`

// runbook runs the commands of docs/operations.md#backups and docs/runbook.md#the-cluster-is-lost, with their absolute paths
// below root.
type runbook struct {
	t          *testing.T
	page, root string
	env        []string
}

func openRunbook(t *testing.T) *runbook {
	b := &runbook{t: t, root: t.TempDir()}
	for _, name := range []string{"../../docs/operations.md", "../../docs/runbook.md"} {
		page, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		b.page += string(page)
	}
	b.env = []string{"PATH=" + b.root + ":" + os.Getenv("PATH"), "SPEX_TOKEN_FILE=" + b.root + "/etc/spex/admin.token"}
	if err := os.Symlink(binary, filepath.Join(b.root, "spex")); err != nil {
		t.Fatal(err)
	}
	b.run("mkdir -p /etc/spex /etc/shop; umask 077; spex token generate > /etc/spex/admin.token")
	return b
}

// find returns what the group of a pattern matches in the page.
func (b *runbook) find(pattern string) string {
	b.t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(b.page)
	if found == nil {
		b.t.Fatalf("the page has nothing like %s", pattern)
	}
	return found[1]
}

// step returns the code block of a step of the disaster recovery.
func (b *runbook) step(n int) string {
	b.t.Helper()
	return b.find(fmt.Sprintf("(?s)\n### %d\\. [^\n]*\n.*?```\\w+\n(.*?)```", n))
}

func (b *runbook) try(script string) result {
	b.t.Helper()
	moved := strings.NewReplacer("/etc/", b.root+"/etc/", "/var/", b.root+"/var/").Replace(script)
	r := startCommand(b.t, "sh", b.env, "-ec", moved).wait()
	b.t.Logf("$ %s\n%s", script, strings.ReplaceAll(r.stderr+r.stdout, b.root, ""))
	return r
}

func (b *runbook) run(script string) string {
	b.t.Helper()
	r := b.try(script)
	if r.code != 0 {
		b.t.Fatalf("exit status %d", r.code)
	}
	return r.stdout
}

// orderService is a program that runs through the whole disaster.
type orderService struct {
	*client.Client
	t *testing.T
}

func (b *runbook) startService(s *servers, name string) orderService {
	b.run(fmt.Sprintf("mkdir -p /etc/%[1]s; umask 077; spex token create %[1]s --grant owner:shop > /etc/%[1]s/spex.token", name))
	c, err := client.Dial(b.t.Context(), client.Options{
		Addresses: s.addresses(), Namespace: "shop", TokenFile: filepath.Join(b.root, "etc", name, "spex.token"),
		Timeout: 3 * time.Second, // after it, AsyncStats says what a step waits for
		Async:   client.Async{Dir: filepath.Join(b.root, "var/lib", name, "spex")},
		Handler: func(context.Context, *client.Event) error { return nil }, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { _ = c.Close() })
	if err := c.ApplyYAMLAsync("order.yaml", []byte(disasterSpec)); err != nil {
		b.t.Fatal(err)
	}
	return orderService{c, b.t}
}

// ordersOfAKind is how many orders share each fate.
const ordersOfAKind = 20

// report reports actions of all orders of a kind. The action "begin" begins them.
func (s orderService) report(kind string, actions ...string) {
	s.t.Helper()
	for i := range ordersOfAKind {
		for _, action := range actions {
			var err error
			if id := fmt.Sprint(kind, i); action == "begin" {
				err = s.InitAsync(s.t.Context(), "order", id)
			} else {
				err = s.TransitionAsync(s.t.Context(), id, action, "")
			}
			if err != nil {
				s.t.Fatal(err)
			}
		}
	}
}

func (s orderService) flush() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	if err := s.Flush(ctx); err != nil {
		s.t.Fatal(err)
	}
}

// waitsFor returns once the steps of the service wait for a cause.
func (s orderService) waitsFor(cause string) {
	s.t.Helper()
	for end := time.Now().Add(time.Minute); !strings.Contains(s.AsyncStats().WaitingFor, cause); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatalf("no step waits for %q: %+v", cause, s.AsyncStats())
		}
	}
}

// has checks the steps after the initialisation of all orders of a kind. A forbidden step ends with "!".
func (s orderService) has(kind string, want ...string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	for i := range ordersOfAKind {
		var got []string
		for step, err := range s.History(ctx, fmt.Sprint(kind, i)) {
			if err != nil {
				s.t.Fatal(err)
			}
			if step.GetConformance() == "forbidden" {
				got = append(got, step.GetAction()+"!")
			} else if step.GetSeq() > 1 {
				got = append(got, step.GetAction())
			}
		}
		if !slices.Equal(got, want) {
			s.t.Errorf("%s%d has the steps %q, want %q", kind, i, got, want)
		}
	}
}

// checkHTTPWaits checks that a node is ready, and tells a program without a token to try again.
func checkHTTPWaits(t *testing.T, address string) {
	t.Helper()
	for call, want := range map[string]int{
		"GET /readyz": http.StatusOK,
		"GET /v1/namespaces/shop/instances/saved0":                               http.StatusServiceUnavailable,
		`POST /v1/namespaces/shop/instances {"spec":"order","id":"x"}`:           http.StatusServiceUnavailable,
		`POST /v1/namespaces/shop/instances/saved0/transitions {"action":"pay"}`: http.StatusServiceUnavailable,
	} {
		words := append(strings.Fields(call), "")
		req, err := http.NewRequestWithContext(t.Context(), words[0], "http://"+address+words[1], strings.NewReader(words[2]))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if body, _ := io.ReadAll(resp.Body); resp.StatusCode != want {
			t.Errorf("%s: %s, %s", call, resp.Status, body)
		}
		_ = resp.Body.Close()
	}
}

// TestDisasterRecoveryPage loses all servers and disks, and recovers by the commands of docs/runbook.md#the-cluster-is-lost.
// Meanwhile two services and the schedule of backups go on, and a token expires.
func TestDisasterRecoveryPage(t *testing.T) {
	t.Parallel()
	b := openRunbook(t)
	s := startServers(t, 3, "--shards", "3", "--auth", "on", "--admin-token-file", b.root+"/etc/spex/admin.token")
	b.env = append(b.env, "SPEX_ADDR="+strings.Join(s.addresses(), ","))
	b.run(b.find(`(?m)^(.*spex token create backup .*)$`))
	// With --keep 1, the first backup too many would cost the good one.
	job := regexp.MustCompile(`--keep \d+`).ReplaceAllString(b.find(`(?m)^15 \* \* \* \* spex +(.*)$`), "--keep 1")
	schedule := "export " + b.find(`(?m)^(SPEX_TOKEN_FILE=.*)$`) + "; " + job
	shop, store := b.startService(s, "shop"), b.startService(s, "store")

	shop.report("saved", "begin", "checkout")
	shop.report("gap", "begin")
	store.report("stored", "begin", "checkout")
	shop.flush()
	store.flush()
	b.run("spex token create short --grant owner:shop --expires 5s > /etc/shop/short.token")
	expired := time.After(5 * time.Second)
	b.run(schedule)
	good := strings.TrimSpace(b.run("ls /var/backups/spex"))
	shop.report("gap", "checkout") // acknowledged, and in no backup
	shop.report("late", "begin")
	shop.flush()

	for _, nd := range s.nodes {
		s.kill(nd)
		if err := os.RemoveAll(nd.dir); err != nil {
			t.Fatal(err)
		}
	}
	b.run("cat /etc/shop/short.token > /etc/shop/spex.token")
	shop.report("saved", "pay")
	shop.report("gap", "pay")
	shop.report("late", "checkout", "pay")
	store.report("stored", "pay")
	store.report("new", "begin", "checkout")

	b.run("cat > /etc/spex/spex.yaml <<END\n" + b.step(1) + "END")
	web := freePorts(t, len(s.nodes))
	for i, nd := range s.nodes {
		nd.args = append(nd.args, "--config", b.root+"/etc/spex/spex.yaml", "--http-listen", web[i])
		s.start(nd)
	}
	for i, nd := range s.nodes {
		s.awaitReady(nd, time.Minute)
		checkHTTPWaits(t, web[i])
	}
	shop.waitsFor("waits for a restore")
	store.waitsFor("waits for a restore")
	store.report("stored", "ship")
	// The cluster does not know the token of the schedule yet. The job alone runs with that of the admin.
	for _, script := range []string{strings.Replace(schedule, "--keep", "--timeout 2s --keep", 1), job, "spex cluster status --check"} {
		if r := b.try(script); r.code == 0 || !strings.Contains(r.stderr, "waits for a restore") {
			t.Errorf("before the restore, exit status %d", r.code)
		}
	}
	<-expired

	b.run(b.step(2))
	store.flush()
	store.has("stored", "checkout", "pay", "ship")
	store.has("new", "checkout")
	shop.waitsFor("expired")
	store.has("saved", "checkout")

	b.run(b.step(3))
	shop.flush()
	shop.has("saved", "checkout", "pay")
	shop.has("gap", "pay") // the lost checkout explains it
	if marked := b.run("spex instance list --namespace shop --where lacks_step"); strings.Count(marked, "gap") != ordersOfAKind {
		t.Errorf("not every order that lost its checkout lacks a step:\n%s", marked)
	}
	if refused, err := client.ReadRefused(b.root + "/var/lib/shop/spex"); err != nil || len(refused.Steps) != 2*ordersOfAKind {
		t.Errorf("%d steps are refused, want %d: %v", len(refused.Steps), 2*ordersOfAKind, err)
	}
	shop.report("late", "begin")
	shop.flush()
	b.run(b.step(4))
	shop.has("late", "checkout", "pay")

	b.run(schedule)
	b.run(schedule)
	if left := strings.Fields(b.run("ls /var/backups/spex")); len(left) != 2 || left[0] != good {
		t.Errorf("the backups are %q, want %s and one of the new cluster", left, good)
	}
	b.run("spex backup verify /var/backups/spex/" + good)
}
