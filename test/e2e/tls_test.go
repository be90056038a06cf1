//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/internal/drill"
)

// rotationFor sets how long TestRotateUnderADrill takes, for example 10m.
const rotationFor = "SPEX_E2E_ROTATION"

// adminTokensRead is a little longer than servers take to notice a new file of admin tokens.
const adminTokensRead = 6 * time.Second

// TestRotateUnderADrill replaces the authority, the certificates, the keys of gossip and the tokens of a cluster,
// one after another, while spex drill writes. Afterwards it restarts the nodes, which then meet with the new
// files alone. No promise may break, and no call may be refused.
func TestRotateUnderADrill(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	lasts := 30 * time.Second
	if text := os.Getenv(rotationFor); text != "" {
		var err error
		if lasts, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	read := func(name string) []byte {
		t.Helper()
		data, err := os.ReadFile(file(name))
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	// replace writes a file as mv does: at once.
	replace := func(name string, parts ...[]byte) {
		t.Helper()
		if err := os.WriteFile(file("next"), bytes.Join(parts, nil), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(file("next"), file(name)); err != nil {
			t.Fatal(err)
		}
	}
	s := newServers(t, 3, "--shards", "2", "--auth", "on", "--admin-token-file", file("admin.token"), "--tls-cert", file("node.crt"), "--tls-key", file("node.key"), "--tls-client-ca", file("ca.crt"),
		"--peer-tls-ca", file("ca.crt"), "--gossip-keys", file("gossip.keys"))
	host, _, err := net.SplitHostPort(s.nodes[0].client) // all nodes have it
	if err != nil {
		t.Fatal(err)
	}
	s.spex("cert", "ca", "--out", file("ca"))
	s.spex("cert", "node", "--signer", file("ca"), "--host", host, "--out", file("node"))
	s.spex("cert", "gossip", "--out", file("gossip.keys"))
	replace("admin.token", []byte(s.spex("token", "generate")))
	replace("my.token", read("admin.token"))
	for _, nd := range s.nodes {
		s.start(nd)
	}
	for _, nd := range s.nodes {
		s.awaitReady(nd, time.Minute)
	}
	useToken := func(name string) { s.env = []string{"SPEX_CA=" + file("ca.crt"), "SPEX_TOKEN_FILE=" + file(name)} }
	useToken("my.token")
	s.spex("cluster", "status", "--wait", "--within", "60s")
	createToken := func() (token []byte, id string) {
		token = []byte(s.spex("token", "create", "drill", "--grant", "owner:*", "--grant", "operator"))
		return token, strings.Split(string(token), "_")[1]
	}
	token, oldID := createToken()
	replace("drill.token", token)
	useToken("drill.token")
	running := s.startSpex("drill", "--duration", lasts.String(), "--groups", "4", "-o", "json", "--history", file("history"))
	useToken("my.token")

	s.spex("cert", "ca", "--out", file("ca2"))
	s.spex("cert", "node", "--signer", file("ca2"), "--host", host, "--out", file("node2"))
	s.spex("cert", "gossip", "--out", file("gossip2.keys"))
	oldCA, newCA, oldKey, newKey := read("ca.crt"), read("ca2.crt"), read("gossip.keys"), read("gossip2.keys")
	oldAdmin, newAdmin := read("admin.token"), []byte(s.spex("token", "generate"))
	steps := []func(){
		func() { replace("ca.crt", oldCA, newCA) },
		func() { replace("node.crt", read("node2.crt")); replace("node.key", read("node2.key")) },
		func() { replace("ca.crt", newCA) },
		func() { replace("gossip.keys", oldKey, newKey) },
		func() { replace("gossip.keys", newKey, oldKey) },
		func() { replace("gossip.keys", newKey) },
		func() { token, _ := createToken(); replace("drill.token", token) },
		func() { s.spex("token", "revoke", oldID) },
		func() {
			replace("admin.token", newAdmin, oldAdmin)
			time.Sleep(adminTokensRead)
			replace("my.token", newAdmin)
		},
		func() { replace("admin.token", newAdmin); time.Sleep(adminTokensRead) },
	}
	for i, step := range steps {
		step()
		for _, nd := range s.nodes {
			if err := nd.Signal(syscall.SIGHUP); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(lasts / 2 / time.Duration(len(steps)))
		s.spex("cluster", "status", "--timeout", "20s")
		t.Logf("step %d of %d", i+1, len(steps))
	}
	for _, nd := range s.nodes {
		if code := s.terminate(nd, 30*time.Second); code != 0 {
			t.Errorf("%s: exit status %d", nd.name, code)
		}
		s.start(nd)
		s.awaitReady(nd, time.Minute)
		s.spex("cluster", "status", "--wait", "--within", "60s")
	}
	r := running.wait()
	if r.code != 0 {
		t.Fatalf("drill: exit status %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	report := decode[drillReport](t, r.stdout)
	if c := report.Counts; !report.OK || len(report.Violations) > 0 || c.Acknowledged < 100 || c.Unresolved > 0 {
		t.Errorf("the drill: %s", fmt.Sprintf("%+v", report))
		for _, o := range decode[drill.History](t, string(read("history"))).Operations {
			if o.Outcome == drill.Unknown {
				t.Logf("unknown after %v: %+v", o.Return, o)
			}
		}
	}
	t.Logf("%+v", report.Counts)
}
