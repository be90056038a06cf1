//go:build e2e

package e2e

import (
	"fmt"
	"html"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// startCommandAgent starts a server with the specification "job", which gets a time limit, and an agent without a process. Each fault
// runs the shell command breaks, and is undone by a job that begins and finishes. It returns the arguments of a drill.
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

// Each fault leaves a job waiting.
func TestDrillDoesNotWaitForDays(t *testing.T) {
	t.Parallel()
	s, args := startCommandAgent(t, "timeouts: {waiting: 2d}", `"$SPEX" instance init job slow-$$`)
	drill := func(code int, want string, flags ...string) result {
		t.Helper()
		r := s.startSpex(slices.Concat(args, []string{"--no-load", "--count", "1", "--patience", "5s"}, flags)...).wait()
		if r.code != code || !strings.Contains(r.stdout, want) || code != 0 && strings.Contains(r.stdout, "\nPASSED") {
			t.Fatalf("with %q: exit status %d, want %d and %q\n%s%s", flags, r.code, code, want, r.stdout, r.stderr)
		}
		return r
	}
	apply := func(limits string) {
		file := filepath.Join(s.dir, "job.yaml")
		text := "name: job\nmodel: specification\ntransitions: [[waiting, finish, done]]\n" + limits
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		s.spex("spec", "apply", file)
	}
	r := drill(1, "--patience to wait, or --expire-deadlines")
	s.spex("deviations", "--fail-on-deviation") // the entry is only the drill's
	mark := regexp.MustCompile(`spex (deviations mark known \w+ .*) --note`).FindStringSubmatch(r.stdout)
	if mark == nil {
		t.Fatalf("the report has no command:\n%s", r.stdout)
	}
	s.spex(append(strings.Fields(mark[1]), "--note", "days")...)
	if r := drill(0, "has not waited for the deadlines and timeouts that are marked known"); strings.Contains(r.stderr, "that a fault may affect") {
		t.Errorf("it has waited:\n%s", r.stderr)
	}
	drill(1, "COUNTED AS MISSED: default/job: 3 deadlines", "--expire-deadlines")

	apply("timeouts: {waiting: 2d}\nrules: [{name: ends, action: __initialisation__, expect: [finish], within: 3d}]")
	drill(1, `rule "ends" of "slow-`)
	apply("timeouts: {waiting: 3s}")
	drill(1, "NOT PASSED: your instances had")
}

// The deadline is far away, but the job is finished while the drill waits.
func TestDrillWaitsUntilADeadlineIsMetOrAnInterrupt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, mode string
		code       int
	}{{"met", "--no-load", 0}, {"met with load", "--groups=1", 0}, {"interrupted", "--no-load", 3}, {"interrupted with load", "--groups=1", 3}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s, args := startCommandAgent(t, "timeouts: {waiting: 2d}", `"$SPEX" instance init job slow`)
			drill := startDrillUntil(t, s, "that a fault may affect", append(args, c.mode, "--count", "1", "-o", "json"))
			if c.code == 0 {
				s.spex("instance", "transition", "slow", "finish")
			} else if err := drill.cmd.Process.Signal(os.Interrupt); err != nil {
				t.Fatal(err)
			}
			if r := drill.wait(); r.code != c.code || decode[drillReport](t, r.stdout).OK != (c.code == 0) {
				t.Errorf("exit status %d\n%s", r.code, r.stdout)
			}
		})
	}
}

// A step of the fault waits for its cause, which comes after the last --settle, or never.
func TestDrillWaitsForHeldSteps(t *testing.T) {
	t.Parallel()
	const holds = `"$SPEX" instance transition late finish --after cause`
	for name, c := range map[string]struct {
		patience, want string
	}{"it comes": {"1m", "\nPASSED"}, "it stays away": {"3s", "1 step held"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, args := startCommandAgent(t, "", holds)
			drill := startDrillUntil(t, s, "kill service", append(args, "--no-load", "--count", "1", "--patience", c.patience))
			if name == "it comes" {
				wait(5 * time.Second)
				s.spex("instance", "init", "job", "late", "--request-id", "cause")
			}
			if r := drill.wait(); (r.code == 0) != (name == "it comes") || !strings.Contains(r.stdout, c.want) {
				t.Errorf("exit status %d\n%s", r.code, r.stdout)
			}
		})
	}
}

// startDrillUntil starts a drill, and returns when it has said something on stderr.
func startDrillUntil(t *testing.T, s *servers, words string, args []string) *command {
	t.Helper()
	log := filepath.Join(s.dir, "drill.log")
	env := []string{"LOG=" + log, "SPEX_ADDR=" + s.nodes[0].client}
	drill := startCommand(t, "/bin/sh", env, append([]string{"-c", `exec "$@" 2>"$LOG"`, "sh", binary}, args...)...)
	waitUntil(t, "the words "+words, time.Minute, func() bool {
		said, _ := os.ReadFile(log)
		return strings.Contains(string(said), words)
	})
	return drill
}

// A drill that breaks no service judges the user's instances only if they take steps.
func TestDrillOfSpexAloneIgnoresIdleSpecifications(t *testing.T) {
	t.Parallel()
	s, _ := startCommandAgent(t, "timeouts: {waiting: 2d}", "true")
	s.spex("instance", "init", "job", "old")
	s.startSpex("instance", "transition", "old", "vanish").wait()
	s.startSpex("instance", "transition", "nobody", "finish").wait()
	args := []string{"drill", "--duration", "2s", "--groups", "1"}
	if out := s.spex(args...); !strings.Contains(out, "only about Spex") {
		t.Error(out)
	}
	if r := s.startSpex(append(args, "--fail-on-deviation")...).wait(); r.code != 1 {
		t.Errorf("with the flag: exit status %d\n%s", r.code, r.stdout)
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

	drill := startDrillUntil(t, s, "waiting for late steps", append(args, "--no-load", "--count", "1"))
	s.startSpex("instance", "transition", "new", "vanish").wait()
	r := drill.wait()
	if r.code != 1 || !strings.Contains(r.stdout, "NOT PASSED: your instances had 1 deviation") {
		t.Errorf("exit status %d\n%s", r.code, r.stdout)
	}
}
