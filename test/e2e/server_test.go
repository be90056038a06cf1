//go:build e2e

package e2e

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/internal/testkit/launch"
	"github.com/spexio/spex/internal/webhook"
)

func applyText(t *testing.T, s *servers, text string) {
	t.Helper()
	file := filepath.Join(s.dir, "applied.yaml")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	s.spex("spec", "apply", file)
}

// TestGracefulStop: nodes stop on SIGTERM, in time and with status 0, while the others continue to
// serve. They are ready again after a restart.
func TestGracefulStop(t *testing.T) {
	t.Parallel()
	s := startServers(t, 3, "--shards", "4")
	applyText(t, s, pingPong)
	s.spex("instance", "init", "pingpong", "a")
	for _, nd := range s.nodes {
		begin := time.Now()
		if code := s.terminate(nd, 10*time.Second); code != 0 {
			t.Fatalf("%s: exit status %d after SIGTERM", nd.name, code)
		}
		t.Logf("%s stopped in %s", nd.name, time.Since(begin).Round(time.Millisecond))
		s.spex("instance", "transition", "a", "ping", "right")
		s.spex("instance", "transition", "a", "pong", "left")
		s.start(nd)
		s.awaitReady(nd, 30*time.Second)
	}
	s.awaitAgreement(30 * time.Second)
}

// TestRefusals: a server that is started with a mistake ends with an error that names the mistake,
// and changes nothing.
func TestRefusals(t *testing.T) {
	t.Parallel()
	s := startServers(t, 1, "--shards", "2", "--replicas", "1")
	nd := s.nodes[0]
	free := freePorts(t, 3)
	with := func(changes ...string) []string {
		args := []string{"server", "--name", "n1", "--data-dir", t.TempDir(), "--listen", free[0], "--peer-listen", free[1], "--gossip", free[2], "--expect", "1"}
		return launch.Override(args, changes...)
	}
	for _, tc := range []struct {
		name string
		args []string
		code int
		want string
	}{
		{"data directory in use", with("--data-dir", nd.dir), 3, "in use"},
		{"client port in use", with("--listen", nd.client), 3, nd.client},
		{"peer port in use", with("--peer-listen", nd.peer), 3, nd.peer},
		{"gossip port in use", with("--gossip", nd.gossip), 3, nd.gossip},
		{"no name", with("--name", ""), 2, "--name"},
		{"unknown flag", with("--sharts", "3"), 2, "--sharts"},
		{"shards out of range", with("--shards", "-1"), 2, "--shards"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := startSpex(t, os.Environ(), tc.args...).wait()
			if r.code != tc.code || !strings.Contains(r.stderr, tc.want) {
				t.Fatalf("exit status %d, want %d with %q:\n%s", r.code, tc.code, tc.want, r.stderr)
			}
		})
	}
	s.kill(nd)
	for _, tc := range []struct {
		name string
		args []string
		want string
	}{
		{"directory of another node", with("--name", "n2", "--data-dir", nd.dir), `"n1"`},
		{"directory of another cluster", with("--cluster", "other", "--data-dir", nd.dir), `"other"`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := startSpex(t, os.Environ(), tc.args...).wait()
			if r.code != 3 || !strings.Contains(r.stderr, tc.want) {
				t.Fatalf("exit status %d, want 3 with %q:\n%s", r.code, tc.want, r.stderr)
			}
		})
	}
	s.start(nd)
	s.awaitReady(nd, 30*time.Second)
}

// TestSettings: a server takes its settings from flags, the environment and a file, in this order
// of precedence.
func TestSettings(t *testing.T) {
	t.Parallel()
	ports := freePorts(t, 3)
	dir := t.TempDir()
	file := filepath.Join(dir, "spex.yaml")
	text := "name: n1\nlisten: 127.0.0.1:1\npeer_listen: " + ports[1] + "\ngossip: " + ports[2] + "\nexpect: 1\nshards: 2\njoin: []\n"
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(binary, "server", "--config", file, "--replicas", "1")
	cmd.Env = append(os.Environ(), "SPEX_LISTEN="+ports[0], "SPEX_DATA_DIR="+filepath.Join(dir, "data"), "SPEX_REPLICAS=5")
	first := make(chan string, 1)
	server := launch.StartFor(t, cmd, launch.Options{Line: offer(first)})
	select {
	case line := <-first:
		if !strings.Contains(line, ports[0]) {
			t.Errorf("the server printed %q, want its address %s from the environment", line, ports[0])
		}
	case <-server.Done():
		t.Fatalf("the server ended: %v", server.Err())
	}
	st := decode[struct {
		ReplicasAsked int `json:"replicas_asked"`
		Shards        []any
	}](t, startSpex(t, os.Environ(), "cluster", "status", "-o", "json", "--addr", ports[0]).wait().stdout)
	if st.ReplicasAsked != 1 || len(st.Shards) != 2 {
		t.Errorf("replicas %d and %d shards, want 1 from the flag and 2 from the file", st.ReplicasAsked, len(st.Shards))
	}
	stopWell(t, server, syscall.SIGTERM)
}

// TestAStartIsAFewLines: the start of a server logs only a few lines, however many shards it has,
// so that an operator sees what matters.
func TestAStartIsAFewLines(t *testing.T) {
	t.Parallel()
	ports := freePorts(t, 3)
	cmd := exec.Command(binary, "server", "--name", "n1", "--data-dir", t.TempDir(), "--listen", ports[0], "--peer-listen", ports[1], "--gossip", ports[2],
		"--expect", "1", "--replicas", "1", "--shards", "64")
	var log strings.Builder
	cmd.Stderr = &log
	server := launch.StartFor(t, cmd, launch.Options{})
	if r := startSpex(t, os.Environ(), "cluster", "status", "--wait", "--within", "1m", "--addr", ports[0]).wait(); r.code != 0 {
		t.Errorf("status %d: %s", r.code, r.stderr)
	}
	stopWell(t, server, syscall.SIGTERM)
	if lines := strings.Count(log.String(), "\n"); lines < 3 || lines > 12 {
		t.Errorf("a server with 64 shards wrote %d lines:\n%s", lines, log.String())
	}
}

// TestDemo: the demo shows a deviation within 10 seconds, and Ctrl-C ends it without an error.
func TestDemo(t *testing.T) {
	t.Parallel()
	ports := freePorts(t, 1)
	cmd := exec.Command(binary, "dev", "--demo", "--demo-for", "20s", "--nodes", "1", "--listen", ports[0])
	nodes3 := exec.Command(binary, "dev", "--demo", "--demo-for", "20s", "--listen", "127.0.0.1:0")
	for _, cmd := range []*exec.Cmd{cmd, nodes3} {
		var complaints strings.Builder
		cmd.Stderr = &complaints
		begin := time.Now()
		deviations := make(chan string, 1)
		dev := launch.StartFor(t, cmd, launch.Options{Line: func(line string) {
			if strings.Contains(line, "  forbidden") {
				offer(deviations)(line)
			}
		}})
		first := ""
		select {
		case first = <-deviations:
			t.Logf("%v: a deviation after %s", cmd.Args[1:], time.Since(begin).Round(time.Millisecond))
			stopWell(t, dev, syscall.SIGINT)
		case <-dev.Done():
			t.Errorf("%v ended with %v", cmd.Args[1:], dev.State())
		}
		// On a busy machine the nodes take a while to stop, and the command says so.
		if strings.TrimPrefix(complaints.String(), "spex: stopping the nodes; a second signal ends it at once\n") != "" {
			t.Errorf("%v wrote to stderr:\n%s", cmd.Args[1:], complaints.String())
		}
		if !strings.Contains(first, "pending --[ship]-> shipped") {
			t.Errorf("the first deviation is %q, want that of the second order", first)
		}
	}
}

// TestDemoTellsItsStory: by itself, the demo shows a rule, a deadline, and a bug that comes back. Then the example of the help runs on it.
func TestDemoTellsItsStory(t *testing.T) {
	t.Parallel()
	addr, told := freePorts(t, 1)[0], make(chan string, 1)
	story := []string{`breaks rule "refunds-covered"`, "paid --[pay]-> paid  fixed", "paid --[pay]-> paid  back"}
	overdue := false
	cmd := exec.Command(binary, "dev", "--demo", "--demo-for", "2m", "--nodes", "1", "--listen", addr, "--http-listen", "")
	dev := launch.StartFor(t, cmd, launch.Options{Line: func(line string) {
		overdue = overdue || strings.Contains(line, `overdue by rule "ship-or-refund"`)
		if len(story) > 0 && strings.Contains(line, story[0]) {
			story = story[1:]
		}
		if len(story) == 0 && overdue {
			offer(told)(line)
		}
	}})
	select {
	case <-told:
	case <-dev.Done():
		t.Fatalf("the demo ended with %v; it has not shown %q, and a missed deadline: %v", dev.State(), story, overdue)
	}
	spex := func(status int, args ...string) string {
		t.Helper()
		r := startCommand(t, binary, os.Environ(), append(args, "--addr", addr)...).wait()
		if r.code != status {
			t.Fatalf("%v: exit status %d\n%s", args, r.code, r.stderr)
		}
		return r.stdout
	}
	if rows := strings.Split(spex(0, "deviations"), "\n"); !regexp.MustCompile(`paid --\[pay\]-> paid +\w+ +back `).MatchString(rows[1]) {
		t.Errorf("the bug that is back does not stand first: %s", rows[1])
	}
	examples := regexp.MustCompile(`(?m)^  spex (.*?) +# (.*)`).FindAllStringSubmatch(spex(0, "--help"), -1)
	if len(examples) != 4 || examples[0][1] != "dev --demo" {
		t.Fatalf("the example of the help is %q", examples)
	}
	for _, example := range examples[1:] {
		status := 0
		if strings.HasPrefix(example[2], "forbidden") {
			status = 1
		}
		spex(status, strings.Fields(example[1])...)
	}
	stopWell(t, dev, syscall.SIGINT)
}

// TestDemoNotifiesOfABugThatIsBack: the demo repeats its bugs, so one that a user marks as fixed comes back: the unpaid shipment.
func TestDemoNotifiesOfABugThatIsBack(t *testing.T) {
	t.Parallel()
	back := make(chan string, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event struct{ Data webhook.Message }
		if err := json.NewDecoder(r.Body).Decode(&event); err == nil && event.Data.Back && strings.Contains(event.Data.Title, "ship") {
			offer(back)(event.Data.Deviation + " " + event.Data.Title)
		}
	}))
	defer receiver.Close()
	addr, deviations := freePorts(t, 1)[0], make(chan string, 1)
	cmd := exec.Command(binary, "dev", "--demo", "--demo-for", "2m", "--nodes", "1", "--listen", addr, "--http-listen", "", "--notify-url", receiver.URL)
	cmd.Stderr = t.Output()
	dev := launch.StartFor(t, cmd, launch.Options{Line: func(line string) {
		if strings.Contains(line, "  forbidden") {
			offer(deviations)(line)
		}
	}})
	await := func(what string, c <-chan string) (text string) {
		select {
		case text = <-c:
		case <-dev.Done():
			t.Fatalf("the demo ended with %v before %s", dev.State(), what)
		}
		return text
	}
	spex := func(args ...string) string {
		r := startCommand(t, binary, os.Environ(), append(args, "--addr", addr)...).wait()
		if r.code != 0 {
			t.Fatalf("%v: exit status %d\n%s", args, r.code, r.stderr)
		}
		return r.stdout
	}
	await("its first deviation", deviations)
	list := decode[[]struct{ ID string }](t, spex("deviations", "--kind", "step", "-o", "json"))
	if len(list) == 0 {
		t.Fatal("the deviation is not listed")
	}
	spex("deviations", "mark", "fixed", list[0].ID)
	if got, want := await("a message that it is back", back), list[0].ID+" Back after it was fixed"; !strings.HasPrefix(got, want) {
		t.Errorf("the message is %q, want %q", got, want)
	}
	stopWell(t, dev, syscall.SIGINT)
}
