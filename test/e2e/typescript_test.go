//go:build e2e

package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestTypeScriptExample makes a client from the description of a server that wants tokens, checks the
// types of the example against it, and runs it, by the commands in its first comment.
func TestTypeScriptExample(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("NOT TESTED: npm is not installed")
	}
	dir, port := t.TempDir(), freePorts(t, 1)[0]
	write := func(name, text string) string {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	for _, name := range []string{"package.json", "package-lock.json", "tsconfig.json", "main.ts"} {
		text, err := os.ReadFile("../../examples/typescript/" + name)
		if err != nil || strings.Contains(string(text), `"resolved"`) {
			t.Fatalf("%s is missing, or names a registry: %v", name, err)
		}
		write(name, string(text))
	}
	admin := write("admin.token", startSpex(t, os.Environ(), "token", "generate").wait().stdout)
	s := startServers(t, 1, "--shards", "2", "--replicas", "1", "--http-listen", port, "--auth", "on", "--admin-token-file", admin)
	s.env = []string{"SPEX_TOKEN_FILE=" + admin}
	token := strings.TrimSpace(s.spex("token", "create", "example", "--grant", "owner:default"))

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	run := func(token string, args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Dir, cmd.Env, cmd.WaitDelay = dir, append(os.Environ(), "SPEX_URL=http://"+port, "SPEX_TOKEN="+token), time.Second
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	for _, command := range []string{"npm ci --prefer-offline --ignore-scripts --no-audit --no-update-notifier", "npm run generate"} {
		if out, err := run("", strings.Fields(command)...); err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
	}
	out, err := run(token, "npm", "start")
	for _, want := range []string{
		"1 __initialisation__ -> draft ok", "2 send -> open ok", "3 pay -> paid ok", `4 pay -> paid forbidden Action "pay" from state "paid"`,
		"amount: 59.90", `refused: there is no instance "nobody"`,
	} {
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("%v, and the output lacks %q:\n%s", err, want, out)
		}
	}
	if out, err := run("", "node", "dist/main.js"); err == nil || !strings.Contains(out, "REASON_UNAUTHENTICATED") {
		t.Errorf("without a token: %v\n%s", err, out)
	}
}
