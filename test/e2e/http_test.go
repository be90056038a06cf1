//go:build e2e

package e2e

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/internal/testkit/launch"
)

// TestPythonExample runs the programs of the documentation with the installed python3 against `spex
// dev`.
func TestPythonExample(t *testing.T) {
	t.Parallel()
	const addr = "http://"
	ports := freePorts(t, 1)
	ctx, cancel := context.WithTimeout(context.Background(), 90*time.Second)
	defer cancel()
	dev := exec.CommandContext(ctx, binary, "dev", "--nodes", "3", "--shards", "2", "--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0")
	dev.Stderr = os.Stderr
	named := make(chan string, 3)
	p := launch.StartFor(t, dev, launch.Options{Line: func(line string) {
		if _, rest, ok := strings.Cut(line, addr); ok {
			offer(named)(addr + strings.TrimSpace(rest))
		}
	}})
	defer stopWell(t, p, syscall.SIGTERM)
	var urls []string
	for len(urls) < 3 {
		select {
		case url := <-named:
			urls = append(urls, url)
		case <-p.Done():
			t.Fatalf("spex dev named %d addresses for HTTP: %q", len(urls), urls)
		}
	}
	for i, args := range [][]string{{urls[0]}, {urls[2]}} {
		begin := time.Now()
		cmd := exec.CommandContext(ctx, "python3", append([]string{"../../docs/examples/python/spex_example.py"}, args...)...)
		var text strings.Builder
		cmd.Stdout, cmd.Stderr = &text, &text
		if err := cmd.Run(); err != nil {
			t.Fatalf("%v\n%s", err, text.String())
		}
		t.Logf("took %v:\n%s", time.Since(begin).Round(time.Millisecond), text.String())
		want := []string{
			"2 checkout -> pending ok", "5 deliver -> delivered ok", "2 pay -> paid forbidden",
			`specification "order" allows only "checkout"`, "deviation: cart pay paid seen " + string(rune('1'+i)) + " times",
		}
		for _, w := range want {
			if !strings.Contains(text.String(), w) {
				t.Errorf("the output lacks %q", w)
			}
		}
	}
	text, err := exec.CommandContext(ctx, "python3", "../../docs/examples/python/chain_example.py", urls[1]).CombinedOutput()
	for _, want := range []string{"ship waits for payment-", "pay waits for cart-", "checkout is step 2", "4 ship -> shipped ok"} {
		if err != nil || !strings.Contains(string(text), want) {
			t.Errorf("steps in the wrong order: %v, the output lacks %q:\n%s", err, want, text)
		}
	}
	// Without a server, the program ends soon and prints the reason.
	cmd := exec.CommandContext(ctx, "python3", "../../docs/examples/python/spex_example.py", addr+ports[0])
	if text, err = cmd.CombinedOutput(); err == nil || !strings.Contains(string(text), "Connection refused") {
		t.Errorf("without a server: %v\n%s", err, text)
	}
}

// TestHTTPOfAServer: a server with --http-listen answers HTTP requests, and stops in time although
// a stream is open.
func TestHTTPOfAServer(t *testing.T) {
	t.Parallel()
	port := freePorts(t, 1)[0]
	s := startServers(t, 1, "--shards", "2", "--replicas", "1", "--http-listen", port)
	client := &http.Client{Timeout: 10 * time.Second}
	get := func(path string) (int, string) {
		t.Helper()
		resp, err := client.Get("http://" + port + path)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(body)
	}
	if code, body := get("/readyz"); code != http.StatusOK || body != "ready\n" {
		t.Errorf("/readyz: %d %s", code, body)
	}
	s.spex("cluster", "status")
	// An open watch must not prevent the server from stopping.
	resp, err := http.Get("http://" + port + "/v1/namespaces/default/reports:watch")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if line, err := bufio.NewReader(resp.Body).ReadString('\n'); err != nil || !strings.Contains(line, "cursor") {
		t.Fatalf("%q, %v", line, err)
	}
	begin := time.Now()
	if code := s.terminate(s.nodes[0], 10*time.Second); code != 0 {
		t.Errorf("exit status %d", code)
	}
	t.Logf("stopped in %v", time.Since(begin).Round(time.Millisecond))
}
