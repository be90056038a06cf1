package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/access"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/wire/tlsfiles"
)

// TestCertCommands: the files fit together, only their owner reads the keys, and nothing is overwritten.
func TestCertCommands(t *testing.T) {
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	run := func(status int, args ...string) (out, errOut string) {
		t.Helper()
		sh := newShell(nil)
		out = sh.mustRun(t, status, args...)
		return out, sh.stderr.String()
	}
	commands := [][]string{
		{"cert", "ca", "--out", file("ca")},
		{"cert", "node", "--signer", file("ca"), "--out", file("node"), "--cluster", "prod", "--host", "n1.example.com,10.0.0.1", "--days", "10", "-o", "json"},
		{"cert", "client", "billing", "--signer", file("ca"), "--out", file("billing")},
		{"cert", "gossip", "--out", file("gossip.keys")},
	}
	for _, args := range commands {
		out, _ := run(cli.ExitOK, args...)
		if args[1] != "node" {
			continue
		}
		var got access.CertJSON
		if err := json.Unmarshal([]byte(out), &got); err != nil {
			t.Fatal(err)
		}
		if left := time.Duration(got.Ends.UnixNano()); strings.Join(got.Names, " ") != "node.prod.spex n1.example.com 10.0.0.1" || left.Round(time.Hour) != 10*24*time.Hour {
			t.Errorf("the node's certificate: %+v", got)
		}
	}
	before := map[string][]byte{}
	for _, name := range []string{"ca.key", "node.key", "billing.key", "gossip.keys", "ca.crt", "node.crt", "billing.crt"} {
		info, err := os.Stat(file(name))
		if err != nil {
			t.Fatal(err)
		}
		if secret := !strings.HasSuffix(name, ".crt"); secret && info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v", name, info.Mode())
		}
		before[name], _ = os.ReadFile(file(name))
	}
	for _, args := range commands {
		if _, errOut := run(cli.ExitFailed, args...); !strings.Contains(errOut, "is not overwritten") {
			t.Errorf("%v again: %s", args, errOut)
		}
	}
	for name, data := range before {
		if now, _ := os.ReadFile(file(name)); !bytes.Equal(now, data) {
			t.Errorf("%s has changed", name)
		}
	}
	if _, err := tlsfiles.LoadPair(file("node.crt"), file("node.key")); err == nil {
		t.Error("the certificate of a node signs others")
	}
	for _, tt := range []struct {
		args   []string
		status int
		want   string
	}{
		{[]string{"cert", "node", "--signer", file("none")}, cli.ExitFailed, "make one with 'spex cert ca'"},
		{[]string{"cert", "node", "--signer", file("ca"), "--host", "10.0.0.1:7300"}, cli.ExitUsage, "without a port"},
		{[]string{"cert", "client", "a b", "--signer", file("ca")}, cli.ExitUsage, "NAME"},
		{[]string{"cert", "ca", "--days", "0", "--out", file("x")}, cli.ExitUsage, "--days 0"},
	} {
		if _, errOut := run(tt.status, tt.args...); !strings.Contains(errOut, tt.want) {
			t.Errorf("%v: %s", tt.args, errOut)
		}
	}
}
