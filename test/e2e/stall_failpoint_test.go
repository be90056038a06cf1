//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/sys/failpoint"
)

// applyingWindow lies inside the lock of a shard's machine.
const applyingWindow = "effort/applying"

// TestFailpointApplying: a replica that applies nothing fails the check, on whichever node is asked, until it goes on.
func TestFailpointApplying(t *testing.T) {
	t.Parallel()
	t.Run("leader", func(t *testing.T) {
		t.Parallel()
		blockApplying(t, true)
	})
	t.Run("follower", func(t *testing.T) {
		t.Parallel()
		skipIfShort(t)
		blockApplying(t, false)
	})
}

func blockApplying(t *testing.T, leads bool) {
	s := newServers(t, 3, "--shards", "1")
	path, err := failpointBinary()
	if err != nil {
		t.Fatal(err)
	}
	v, markers := s.nodes[0], t.TempDir()
	v.binary, v.env = path, []string{failpoint.EnvPoints + "=" + applyingWindow + "=block", failpoint.EnvDir + "=" + markers}
	monitor := freePorts(t, 1)[0]
	v.args = append(v.args, "--metrics-listen", monitor)
	for _, nd := range s.nodes {
		s.start(nd)
	}
	for _, nd := range s.nodes {
		s.awaitReady(nd, 60*time.Second)
	}
	applyText(t, s, pingPong)
	s.spex("instance", "init", "pingpong", "before")
	s.spex("cluster", "pause")
	leader := s.nodes[1]
	if leads {
		leader = v
	}
	s.spex("cluster", "transfer", "1", leader.name)
	s.spex("cluster", "status", "--wait", "--within", "60s")
	shows := func(path string, status int, text string) bool {
		resp, err := (&http.Client{Timeout: time.Minute}).Get("http://" + monitor + path)
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		page, err := io.ReadAll(resp.Body)
		return err == nil && resp.StatusCode == status && strings.Contains(string(page), text)
	}

	block := filepath.Join(markers, failpoint.BlockFile(applyingWindow))
	if err := os.WriteFile(block, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	defer os.Remove(block)
	s.startSpex("instance", "init", "pingpong", "held", "--timeout", "2s").wait() // a blocked leader does not respond
	if !shows("/metrics", http.StatusOK, `spex_group_stalled{group="1"} `) {
		t.Error("a scrape fails while the replica hangs")
	}
	problem := fmt.Sprintf("shard 1 is behind on %s: it has applied nothing", v.name)
	for _, nd := range s.nodes {
		only := *s
		only.nodes = []*node{nd}
		waitUntil(t, nd.name+" to say: "+problem, time.Minute, func() bool {
			r := only.startSpex("cluster", "status", "--check").wait()
			return r.code == 1 && strings.Contains(r.stdout, problem) && strings.Contains(r.stdout, "shard 1 survives fewer failures")
		})
	}
	if r := s.startSpex("cluster", "status", "--wait", "--within", "1s").wait(); r.code != 1 {
		t.Errorf("the wait of a rolling restart ends with status %d: %s", r.code, r.stderr)
	}
	if r := s.startSpex("cluster", "status", "--state-hash").wait(); !strings.Contains(r.stdout, problem) {
		t.Errorf("with hashes, the status is: %s%s", r.stdout, r.stderr)
	}
	waitUntil(t, "the node not to be ready", time.Minute, func() bool { return shows("/readyz", http.StatusServiceUnavailable, "shard 1") })
	if !shows("/metrics", http.StatusOK, `spex_group_stalled{group="1"} 1`) {
		t.Error("the metric does not show the replica")
	}
	if !shows("/healthz", http.StatusOK, "ok") || !shows("/servingz", http.StatusOK, "serving") {
		t.Error("the node does not count as alive and serving")
	}
	s.spex("instance", "init", "pingpong", "meanwhile")
	only := *s
	only.nodes = []*node{v}
	only.spex("deviations")

	if err := os.Remove(block); err != nil {
		t.Fatal(err)
	}
	s.spex("cluster", "status", "--wait", "--within", "60s")
	waitUntil(t, "the node to be ready, and to say that it goes on", time.Minute, func() bool {
		return shows("/readyz", http.StatusOK, "ready") && strings.Contains(s.logText(v), "the replica applies entries again")
	})
	if got := strings.Count(s.logText(v), "the replica is behind\""); got != 1 {
		t.Errorf("the log reports the stall %d times", got)
	}
	s.awaitAgreement(30 * time.Second)
}
