package browser

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// program is the binary of SPEX_E2E_BINARY, or one that the tests build once.
var program = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("SPEX_E2E_BINARY"); path != "" {
		return path, nil
	}
	dir, err := os.MkdirTemp("", "spex-browser-")
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "spex")
	build := exec.Command("go", "build", "-o", path, "./cmd/spex")
	build.Dir = "../.."
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, out)
	}
	return path, nil
})

// output runs a command and returns what it prints.
func output(path string, args ...string) (string, error) {
	out, err := exec.Command(path, args...).Output()
	return string(out), err
}

// node is a server of a real cluster.
type node struct {
	args []string
	cmd  *exec.Cmd
	// log is the path of what the server writes.
	log string
	// console is the address of its pages.
	console string
	// token is what the requests of the test show, "" for none.
	token  string
	client *http.Client
}

func (n *node) start(t testing.TB) {
	t.Helper()
	path, err := program()
	if err != nil {
		t.Fatal(err)
	}
	log, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close() // the server has its own
	n.cmd = exec.Command(path, n.args...)
	n.cmd.Stderr = log
	if err := n.cmd.Start(); err != nil {
		t.Fatal(err)
	}
}

func (n *node) kill() {
	if n.cmd != nil {
		_ = n.cmd.Process.Signal(syscall.SIGKILL)
		_ = n.cmd.Wait()
		n.cmd = nil
	}
}

// end kills the server, and prints the end of its log if the test has failed.
func (n *node) end(t testing.TB) {
	n.kill()
	if !t.Failed() {
		return
	}
	log, err := os.ReadFile(n.log)
	if err != nil {
		t.Log(err)
	}
	for line := range strings.Lines(string(log[max(0, len(log)-4000):])) {
		fmt.Fprintf(t.Output(), "%s.log> %s", n.args[2], line) // tools/testreport knows this prefix
	}
}

// hosts counts the calls of addresses.
var hosts atomic.Uint32

// addresses returns n free addresses. They are on a loopback address of this call alone, since other tests run meanwhile, and
// connections of the browser and of the servers take ports of 127.0.0.1.
func addresses(t testing.TB, n int) []string {
	t.Helper()
	host := fmt.Sprintf("127.%d.%d.%d", 128+hosts.Add(1)%127, os.Getpid()>>8&255, os.Getpid()&255)
	addrs := make([]string, n)
	for i := range addrs {
		l, err := net.Listen("tcp", host+":0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		addrs[i] = l.Addr().String()
	}
	return addrs
}

// startCluster runs servers that form a cluster, and waits until each is ready. They get the further arguments too.
func startCluster(t testing.TB, size int, more ...string) []*node {
	t.Helper()
	return startServers(t, size, "http", http.DefaultClient, more...)
}

// startServers is startCluster with the scheme and the client for the servers' HTTP.
func startServers(t testing.TB, size int, scheme string, client *http.Client, more ...string) []*node {
	t.Helper()
	free := addresses(t, 4*size)
	gossip := make([]string, size)
	for i := range gossip {
		gossip[i] = free[4*i]
	}
	nodes := make([]*node, size)
	for i := range nodes {
		page := free[4*i+1]
		nodes[i] = &node{console: scheme + "://" + page + "/", client: client, log: filepath.Join(t.TempDir(), "log"), args: []string{
			"server", "--name", fmt.Sprintf("n%d", i+1), "--data-dir", t.TempDir(), "--cluster", t.Name(), "--timing", "test", "--expect", fmt.Sprint(size), "--shards", "2", "--replicas", fmt.Sprint(min(size, 3)),
			"--listen", free[4*i+2], "--peer-listen", free[4*i+3], "--gossip", gossip[i], "--http-listen", page,
		}}
		if size > 1 {
			nodes[i].args = append(nodes[i].args, "--join", strings.Join(gossip, ","))
		}
		nodes[i].args = append(nodes[i].args, more...)
		nodes[i].start(t)
		t.Cleanup(func() { nodes[i].end(t) })
	}
	for _, n := range nodes {
		for begin := time.Now(); ; time.Sleep(100 * time.Millisecond) {
			resp, err := client.Get(n.console + "readyz")
			if err == nil {
				resp.Body.Close()
				if resp.StatusCode == http.StatusOK {
					break
				}
			}
			if time.Since(begin) > 2*time.Minute {
				t.Fatalf("%s does not serve: %v", n.args[2], err)
			}
		}
	}
	return nodes
}

// send sends a request to a node and returns its answer. The path begins behind /v1.
func (n *node) send(t testing.TB, path string, body any) map[string]any {
	t.Helper()
	return n.request(t, http.MethodPost, path, body)
}

// request is send with any method.
func (n *node) request(t testing.TB, method, path string, body any) map[string]any {
	t.Helper()
	data, text := []byte(nil), false
	if data, text = body.([]byte); !text {
		var err error
		if data, err = json.Marshal(body); err != nil {
			t.Fatal(err)
		}
	}
	req, err := http.NewRequest(method, n.console+"v1/"+path, bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if n.token != "" {
		req.Header.Set("Authorization", "Bearer "+n.token)
	}
	resp, err := n.client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s %v\n%s", path, resp.Status, err, answer)
	}
	out := map[string]any{}
	if err := json.Unmarshal(answer, &out); err != nil {
		t.Fatal(err)
	}
	return out
}

func (n *node) begin(t *testing.T, spec, id string) {
	t.Helper()
	n.send(t, "namespaces/default/instances", map[string]any{"spec": spec, "id": id})
}

func (n *node) step(t *testing.T, id, action, to string) {
	t.Helper()
	n.send(t, "namespaces/default/instances/"+url.PathEscape(id)+"/transitions", map[string]any{"action": action, "to_state": to})
}

// shop is a specification whose model is sealed from the beginning.
func shop(t *testing.T, n *node, name, first, action, second string) {
	t.Helper()
	quoted := func(s string) string { data, _ := json.Marshal(s); return string(data) }
	n.send(t, "namespaces/default/specifications", []byte(fmt.Sprintf(`{"name": %s, "model": "specification", "transitions": [{"from": %s, "action": %s, "to": %s}]}`,
		quoted(name), quoted(first), quoted(action), quoted(second))))
}

// TestServerIsKilled: a page whose server is killed says so, shows how old its numbers are, leads to another server, and
// goes on by itself when its server is back.
func TestServerIsKilled(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	complaints.ignore = "ERR_" // the browser logs each connection that fails
	nodes := startCluster(t, 3)
	shop(t, nodes[1], "order", "cart", "pay", "paid")
	nodes[1].begin(t, "order", "o-1")
	nodes[1].step(t, "o-1", "steal", "paid")
	do := actor(t, ctx)
	do("two shards are too few for three nodes", chromedp.Navigate(nodes[0].console+"#/cluster"), chromedp.WaitVisible(`//section[h2="Too few shards"]//code[.="spex cluster shards 6"]`))
	do("overview", chromedp.Click("nav a[data-page=overview]"), chromedp.WaitVisible(`//h1[contains(., "1 deviation in")]`), chromedp.WaitVisible(`//b[contains(., "Cluster healthy")]`))

	nodes[0].kill()
	do("the page says that its server is lost", chromedp.WaitVisible(`//div[@id="trouble"][contains(., "This server does not answer") and contains(., "You see the state of")]`), chromedp.WaitVisible("main.stale"))
	// What happens meanwhile is not on this page, and nothing on it claims to be true.
	nodes[1].begin(t, "order", "o-2")
	nodes[1].step(t, "o-2", "lose", "paid")
	do("the same page on another server", chromedp.Click(`//div[@id="trouble"]//a[.="n2"]`), chromedp.WaitVisible(`//h1[contains(., "2 deviations in")]`),
		chromedp.WaitVisible(`//a[contains(., "n1 does not answer")]`))

	// A page that nobody leaves goes on when its server is back.
	do("the page of the lost server cannot be had", chromedp.WaitNotPresent("main.stale"))
	nodes[1].kill()
	do("the second server is lost too", chromedp.WaitVisible("main.stale"))
	nodes[1].start(t)
	nodes[0].start(t)
	do("the page goes on", chromedp.WaitNotPresent("main.stale"), chromedp.WaitVisible(`//b[contains(., "Cluster healthy")]`), chromedp.WaitNotVisible("#trouble"))
}

// TestHostileTexts: names and reasons with markup, other writing directions and great length are text on each page, and
// leave the pages as wide as a phone.
func TestHostileTexts(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	nodes := startCluster(t, 1)
	markup := `<img src=x onerror=alert(1)>"'&amp;`
	long := strings.Repeat("W", 256)
	for i, texts := range [][5]string{ // specification, instance, state, action, reason
		{"markup <b>x", markup, markup + " state", `</script><script>throw 1</script>`, `<b>bold</b> ` + markup},
		{strings.Repeat("w", 128), long, long, strings.Repeat("m", 256), strings.Repeat("long", 250)},
		{"עברית שלום", "طلب \u202e123\u202c אבג", "حالة", "שלם \u202eevil", "سبب مع \u202e אבג"},
		{"emoji 👩‍👩‍👧‍👦", "🧺🧺🧺", "👍🏽 state", "pay 💸", "🤷 because"},
	} {
		spec, instance, state, action, reason := texts[0], texts[1], texts[2], texts[3], texts[4]
		shop(t, nodes[0], spec, state, "go", "end")
		nodes[0].begin(t, spec, instance)
		nodes[0].step(t, instance, action, state)
		pages := map[string]string{
			"overview": "#/?state=all", "specifications": "#/specifications", "instances": "#/instances",
			"specification": "#/specifications/" + url.PathEscape(spec), "instance": "#/instances/" + url.PathEscape(instance),
			"deviation": "#/specifications/" + url.PathEscape(spec) + "/deviation?" + url.Values{"version": {"1"}, "from": {state}, "action": {action}, "to": {state}}.Encode(),
		}
		nodes[0].send(t, "namespaces/default/models/"+url.PathEscape(spec)+"/reject", map[string]any{
			"owner": texts[0], "reason": reason, "transitions": []any{map[string]string{"from": state, "action": action, "to": state}},
		})
		for _, size := range []struct{ width, height int64 }{{1280, 900}, {390, 844}} {
			options := []chromedp.EmulateViewportOption{}
			if size.width < 600 {
				options = append(options, chromedp.EmulateMobile)
			}
			if err := chromedp.Do(ctx, chromedp.EmulateViewport(size.width, size.height, options...)); err != nil {
				t.Fatal(err)
			}
			for name, page := range pages {
				limited, cancel := context.WithTimeout(ctx, 30*time.Second)
				err := chromedp.Do(limited, chromedp.Navigate("about:blank"), chromedp.Navigate(nodes[0].console+page), chromedp.WaitVisible("main h1"), chromedp.Sleep(300*time.Millisecond))
				cancel()
				if err != nil {
					t.Fatalf("%d, %s: %v", i, name, err)
				}
				wide, err := chromedp.Run(ctx, chromedp.Evaluate[float64]("document.documentElement.scrollWidth"))
				if err != nil || wide > float64(size.width) {
					t.Errorf("%d, %s: %v pixels wide on %d, %v", i, name, wide, size.width, err)
				}
				// No text became an element, and each is where it belongs, with what turns its direction made visible.
				odd, err := chromedp.Run(ctx, chromedp.Evaluate[int]("document.querySelectorAll('main img, main script, main b b, main q b').length"))
				if err != nil || odd > 0 {
					t.Errorf("%d, %s: %d elements came from texts, %v", i, name, odd, err)
				}
				shown, err := chromedp.Run(ctx, chromedp.Evaluate[string]("document.querySelector('main').textContent"))
				if err != nil || strings.ContainsAny(shown, "\u202e\u202d\u202c") {
					t.Errorf("%d, %s: a mark turns the direction of the page, %v", i, name, err)
				}
				want := map[string]string{"overview": spec, "specifications": spec, "instances": instance, "specification": spec, "instance": action, "deviation": reason}[name]
				if !strings.Contains(shown, visible(want)) {
					t.Errorf("%d, %s does not show %q:\n%.2000s", i, name, want, shown)
				}
				complaints.check(t)
			}
		}
	}
}

// visible replaces the marks that the console makes visible.
func visible(text string) string {
	return strings.NewReplacer("\u202e", `\u202e`, "\u202c", `\u202c`).Replace(text)
}
