//go:build e2e

package e2e

import (
	"fmt"
	"html"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// startCommandAgent starts a server with the specification "job", which gets a time limit, and an agent without a process. Each fault
// runs the shell command breaks, and is undone by a job that begins and finishes. It returns the arguments of a drill with both gates.
func startCommandAgent(t *testing.T, limit, breaks string) (*servers, []string) {
	t.Helper()
	s := startServers(t, 1, "--shards", "2")
	spec, token := filepath.Join(s.dir, "job.yaml"), filepath.Join(s.dir, "token")
	for file, text := range map[string]string{
		spec:  "name: job\nmodel: specification\ntransitions: [[waiting, finish, done]]\n" + limit,
		token: "a token of thirty-two characters\n",
	} {
		err := os.WriteFile(file, []byte(text), 0o600)
		if err != nil {
			t.Fatal(err)
		}
	}
	s.spex("spec", "apply", spec)
	const mends = `"$SPEX" instance init job fine-$$ && "$SPEX" instance transition fine-$$ finish`
	listen := freePorts(t, 1)[0]
	agent := &node{
		name: "store", client: listen, env: []string{"SPEX=" + binary, "SPEX_ADDR=" + s.nodes[0].client, "DIR=" + s.dir},
		args: []string{"drill", "agent", "--listen", listen, "--token-file", token, "--kill-command", breaks, "--start-command", mends},
	}
	s.start(agent)
	t.Cleanup(func() { s.terminate(agent, 30*time.Second) })
	s.awaitReady(agent, 30*time.Second)
	return s, []string{
		"drill", "--agent", "store=http://" + listen, "--token-file", token, "--faults", "kill", "--hold", "100ms", "--settle", "1s",
		"--fail-on-deviation", "--fail-on-unchecked",
	}
}

// The second of three faults loses a job, whose time runs out after the last --settle.
func TestDrillBlamesTheFaultThatLostAJob(t *testing.T) {
	t.Parallel()
	const losesOnce = `echo >>"$DIR/faults"; [ "$(wc -l <"$DIR/faults")" -ne 2 ] || "$SPEX" instance init job lost`
	for _, c := range []struct{ name, limit, mode string }{
		{"a deadline without load", "rules: [{name: ends, action: __initialisation__, expect: [finish], within: 15s}]", "--no-load"},
		{"a timeout with load", "transition_timeout: 15s", "--groups=1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s, args := startCommandAgent(t, c.limit, losesOnce)
			file := filepath.Join(s.dir, "drill.html")
			r := s.startSpex(append(args, c.mode, "--count", "3", "--html", file, "-o", "json")...).wait()
			if r.code != 1 || !strings.Contains(r.stderr, "waiting for 1 deadline or timeout") {
				t.Fatalf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
			}
			type deviation struct {
				Instance    string
				LaterFaults []int `json:"later_faults"`
			}
			type fault struct {
				Verified   bool
				Deviations struct{ First []deviation }
			}
			got := decode[struct{ Faults []fault }](t, r.stdout).Faults
			want := make([]fault, 3)
			want[1].Deviations.First = []deviation{{"lost", []int{2}}}
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("the faults are %+v, want %+v", got, want)
			}
			page, err := os.ReadFile(file)
			if err != nil || !strings.Contains(html.UnescapeString(string(page)), "its wait also spans kill service store") {
				t.Errorf("the page does not name the third fault: %v", err)
			}
		})
	}
}

func TestDrillDoesNotWaitForDays(t *testing.T) {
	t.Parallel()
	s, args := startCommandAgent(t, "timeouts: {waiting: 2d}", `"$SPEX" instance init job slow-$$`)
	args = append(args, "--no-load", "--count", "1")
	r := s.startSpex(args...).wait()
	lines := strings.Split(strings.TrimSpace(r.stdout), "\n")
	says := strings.HasPrefix(lines[len(lines)-1], "NOT EVERYTHING WAS JUDGED: 1 deadline or timeout")
	if r.code != 0 || !says || strings.Contains(r.stderr, "that a fault may affect") {
		t.Errorf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	r = s.startSpex(append(slices.Clone(args), "--expire-deadlines")...).wait()
	if r.code != 1 || !strings.Contains(r.stdout, "COUNTED AS MISSED: default/job: 2 deadlines") {
		t.Errorf("with --expire-deadlines: exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
}

func TestDrillFailsWithTheCommandOfItsAgent(t *testing.T) {
	t.Parallel()
	s, args := startCommandAgent(t, "", "echo no such database; exit 7")
	r := s.startSpex(append(args, "--no-load", "--count", "1")...).wait()
	if r.code != 3 || !strings.Contains(r.stdout, "no such database") {
		t.Errorf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
}

// A drill waits for late steps because of a deviation that is known. Meanwhile another one comes.
func TestDrillCountsWhatComesWhileItEnds(t *testing.T) {
	t.Parallel()
	const finishesTwice = `"$SPEX" instance transition old finish; true`
	s, args := startCommandAgent(t, "", finishesTwice)
	s.spex("instance", "init", "job", "new")
	s.spex("instance", "init", "job", "old")
	s.spex("instance", "transition", "old", "finish")
	s.startSpex("instance", "transition", "old", "finish").wait()
	known := decode[[]struct{ ID string }](t, s.spex("deviations", "-o", "json"))
	s.spex("deviations", "mark", "known", known[0].ID, "--owner", "jobs", "--note", "noise")

	log := filepath.Join(s.dir, "drill.log")
	shell := []string{"-c", `exec "$@" 2>"$LOG"`, "sh", binary}
	env := []string{"LOG=" + log, "SPEX_ADDR=" + s.nodes[0].client}
	drill := startCommand(t, "/bin/sh", env, slices.Concat(shell, args, []string{"--no-load", "--count", "1"})...)
	waitUntil(t, "the wait for late steps", time.Minute, func() bool {
		said, _ := os.ReadFile(log)
		return strings.Contains(string(said), "waiting for late steps")
	})
	s.startSpex("instance", "transition", "new", "vanish").wait()
	r := drill.wait()
	if r.code != 1 || !strings.Contains(r.stdout, "NOT PASSED: your instances had 1 deviation") {
		t.Errorf("exit status %d\n%s", r.code, r.stdout)
	}
}
