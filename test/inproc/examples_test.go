package inproc

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
)

// runExample runs a program of examples/ as a user does, and returns its output.
func runExample(t *testing.T, binary, address string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Env = append(os.Environ(), "SPEX_ADDR="+address)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("%s: %v\n%s", filepath.Base(binary), err, out)
	}
	return string(out)
}

// TestExamples builds the programs of examples/, runs them against a cluster, and compares their
// output with the documented one.
func TestExamples(t *testing.T) {
	long.Only(t)
	t.Parallel()
	bin := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", bin, "../../examples/...").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	program, err := os.ReadFile("../../examples/first/main.go")
	if err != nil {
		t.Fatal(err)
	}
	_, code, _ := strings.Cut(string(program), "\npackage main\n")
	if page, err := os.ReadFile("../../docs/clients.md"); err != nil || !strings.Contains(string(page), "```go\npackage main\n"+code+"```\n") {
		t.Errorf("docs/clients.md#report-steps-in-go does not show examples/first/main.go as it is: %v", err)
	}
	c := Start(t, Options{Nodes: 1, Shards: 2, Replicas: 1, Loopback: true})
	address := c.Server(0).Addr()
	const why = `Action "ship" from state "pending" to "shipped" is not allowed: in that state specification "order" allows only "cancel" and "pay".`
	const unpaid = "ship: " + why + "\n"

	if got := runExample(t, filepath.Join(bin, "tested"), address); got != "answered and closed\n" {
		t.Errorf("tested prints\n%s", got)
	}

	// The service works while Spex is down. After its next start it hands over the steps that waited.
	data, err := os.ReadFile("../../docs/examples/order.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Client(0).ApplyYAML(t.Context(), "order.yaml", data); err != nil {
		t.Fatal(err)
	}
	nobody, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	away := nobody.Addr().String()
	if err := nobody.Close(); err != nil {
		t.Fatal(err)
	}
	service, dir := filepath.Join(bin, "service"), t.TempDir()
	if got := runExample(t, service, away, dir); got != "2 orders served\n7 steps wait for Spex\n" {
		t.Errorf("without Spex, service prints\n%s", got)
	}
	if got := runExample(t, service, address, dir); strings.Count(got, unpaid) != 2 || strings.Replace(got, unpaid, "", 2) != "2 orders served\n" {
		t.Errorf("with Spex, service prints\n%s", got)
	}
	if got := runExample(t, filepath.Join(bin, "first"), address); strings.Count(got, "\n") != 1 || !strings.Contains(got, why) {
		t.Errorf("first prints\n%s", got)
	}
}
