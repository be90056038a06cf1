//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/safefile"
)

const (
	// paymentProgram is the environment variable that makes the test binary a payment service. Its
	// value is the file that stands for the queue of the service: it has the last delivered order.
	paymentProgram = "SPEX_E2E_PAYMENT"
	// unconfirmed is the time after which the queue delivers an order again.
	unconfirmed = 3 * time.Second
)

const paidOnce = `
name: order
model: specification
transitions:
  - {from: cart, action: pay, to: paid}
`

// runPayment takes payments until it is killed. After a restart or a long pause, the queue delivers
// the last order again, and the service makes the mistake of charging it twice.
func runPayment(queue string) int {
	ctx := context.Background()
	fail := func(err error) int {
		fmt.Fprintln(os.Stderr, "payment:", err)
		return 1
	}
	c, err := client.Dial(ctx, client.Options{Addresses: strings.Split(os.Getenv("SPEX_ADDR"), ","), Timeout: time.Minute})
	if err != nil {
		return fail(err)
	}
	again := func() error {
		order, err := os.ReadFile(queue)
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the first start
		}
		if err == nil {
			_, err = c.Transition(ctx, string(order), "pay", "paid")
		}
		var forbidden *client.DeviationError
		if errors.As(err, &forbidden) {
			return nil
		}
		return err
	}
	if err := again(); err != nil {
		return fail(err)
	}
	for n := 0; ; n++ {
		begun, order := time.Now(), fmt.Sprintf("order-%d-%d", os.Getpid(), n)
		if _, err := c.Init(ctx, "order", order); err != nil {
			return fail(err)
		}
		if _, err := c.Transition(ctx, order, "pay", "paid"); err != nil {
			return fail(err)
		}
		if err := safefile.Write(queue, 0o600, func(w io.Writer) error { _, err := io.WriteString(w, order); return err }); err != nil {
			return fail(err)
		}
		wait(50 * time.Millisecond)
		if time.Since(begun) > unconfirmed {
			if err := again(); err != nil {
				return fail(err)
			}
		}
	}
}

// TestDrillService: a drill kills and pauses a program that is not a node. For each fault it
// reports which orders deviated.
func TestDrillService(t *testing.T) {
	t.Parallel()
	s := startServers(t, 1, "--shards", "2")
	spec, queue, token := filepath.Join(s.dir, "order.yaml"), filepath.Join(s.dir, "queue"), filepath.Join(s.dir, "token")
	for file, text := range map[string]string{spec: paidOnce, token: "a token of thirty-two characters\n"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.spex("spec", "apply", spec)
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	listen := freePorts(t, 1)[0]
	agent := &node{
		name: "payment", client: listen, env: []string{paymentProgram + "=" + queue, "SPEX_ADDR=" + s.nodes[0].client},
		args: []string{"drill", "agent", "--listen", listen, "--token-file", token, "--", program},
	}
	s.start(agent)
	t.Cleanup(func() { s.terminate(agent, 30*time.Second) })
	s.awaitReady(agent, 30*time.Second)
	for n := 0; ; n++ {
		if _, err := os.Stat(queue); err == nil {
			break
		} else if n == 300 {
			t.Fatalf("the service has taken no order in 30 s: %v", err)
		}
		wait(100 * time.Millisecond)
	}

	// A short pause does no harm, and a drill without load writes nothing.
	s.spex("drill", "--no-load", "--agent", "payment=http://"+listen, "--token-file", token, "--count", "1", "--faults", "pause", "--hold", "100ms", "--settle", "2s")
	if r := s.startSpex("drill", "--no-load", "--namespace", "other", "--agent", "payment=http://"+listen, "--token-file", token, "--count", "1", "--faults", "pause", "--hold", "100ms", "--settle", "1s").wait(); r.code != 1 || !strings.Contains(r.stdout, `none of your instances in namespace "other"`) {
		t.Errorf("the steps of another namespace count: exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	if changes := s.spex("changes"); strings.Contains(changes, "spex-drill") {
		t.Errorf("a drill without load has changed the cluster:\n%s", changes)
	}

	r := s.startSpex("drill", "--agent", "payment=http://"+listen, "--token-file", token, "--count", "2",
		"--hold", (unconfirmed + time.Second).String(), "--settle", "2s", "--groups", "2", "-o", "json").wait()
	if r.code != 1 {
		t.Fatalf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	if changes := s.spex("changes"); !strings.Contains(changes, "spex-drill") {
		t.Errorf("the audit log lacks the drill with load:\n%s", changes)
	}
	report := decode[drillReport](t, r.stdout)
	if report.OK || len(report.Violations) > 0 || report.Incomplete != nil || report.Missing != nil || len(report.Faults) != 2 || report.Outside == nil || report.Outside.Count != 0 {
		t.Fatalf("%s", r.stdout)
	}
	for i, want := range []struct{ kind, proof string }{
		{"kill", `^process \d+ was killed; process \d+ runs now$`},
		{"pause", `^process \d+ stood still$`},
	} {
		f := report.Faults[i]
		if f.Kind != want.kind || f.Node != "payment" || !f.Service || f.Error != nil || f.Proof == nil || !regexp.MustCompile(want.proof).MatchString(*f.Proof) {
			t.Errorf("%+v, want a %s that is proven", f, want.kind)
		}
		if f.Deviations == nil || f.Deviations.Count != 1 {
			t.Errorf("%s: %+v, want one order that is paid twice", f.Kind, f.Deviations)
			continue
		}
		if d := f.Deviations.First[0]; d.At < f.End-100 || !strings.HasPrefix(d.Instance, "order-") || !strings.Contains(d.What, "paid --[pay]-> paid") {
			t.Errorf("%s from %v to %v ms: %+v, want an order that is paid twice once the service runs again", f.Kind, f.Begin, f.End, d)
		}
	}
}

// TestDrillWithoutLoadNeedsSteps: a drill of a service that reports nothing does not pass, and a drill without load breaks no node.
func TestDrillWithoutLoadNeedsSteps(t *testing.T) {
	t.Parallel()
	s := startServers(t, 1, "--shards", "2")
	token, listen := filepath.Join(s.dir, "token"), freePorts(t, 1)[0]
	if err := os.WriteFile(token, []byte("a token of thirty-two characters\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	agent := &node{name: "idle", client: listen, args: []string{"drill", "agent", "--listen", listen, "--token-file", token, "--", "sleep", "600"}}
	s.start(agent)
	t.Cleanup(func() { s.terminate(agent, 30*time.Second) })
	s.awaitReady(agent, 30*time.Second)
	drill := func(name, format string) result {
		return s.startSpex("drill", "--no-load", "--agent", name+"=http://"+listen, "--token-file", token, "--count", "1", "--hold", "0s", "--settle", "0s", "-o", format).wait()
	}
	if r := drill("idle", "table"); r.code != 1 || !strings.Contains(r.stdout, "\nNOT PASSED: nothing was checked") {
		t.Errorf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	if r := drill("idle", "json"); r.code != 1 || decode[drillReport](t, r.stdout).OK {
		t.Errorf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	if r := drill(s.nodes[0].name, "table"); r.code != 2 || !strings.Contains(r.stderr, "this is a node of the cluster") {
		t.Errorf("exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
}
