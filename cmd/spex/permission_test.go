package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/server"
)

func TestPermissionErrorNamesTheNamespace(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	admin := newShell(nil)
	s := session{t, admin}
	adminFile := filepath.Join(dir, "admin.token")
	s.write(adminFile, admin.mustRun(t, cli.ExitOK, "token", "generate"))
	s.write("door.yaml", "{name: door, model: specification, transitions: [[shut, open, wide]]}")
	s.write("doors.csv", "case,activity\nd,open\n")
	node := startGuardedServer(t, newServerClock(serverEpoch), server.Auth{Mode: guard.On, AdminTokens: adminFile})
	admin.env["SPEX_ADDR"] = node.Addr()
	admin.env["SPEX_TOKEN_FILE"] = adminFile

	const (
		settings = " (--namespace or SPEX_NAMESPACE)"
		useShop  = `Use the namespace "shop"` + settings
		askAdmin = "An admin gives grants with `spex token create`"
	)
	for i, tc := range []struct {
		grants, advice string
		lines          []string
	}{
		{"owner:shop", useShop, []string{
			"deviations", "deviations --namespace shpo", "deviations mark fixed 3f2a91c07e", "watch", "changes", "bench",
			"spec apply door.yaml", "spec apply door.yaml --dry-run", "spec list", "spec get door", "spec migrate door",
			"instance init door d", "instance transition d open", "instance get d", "instance list", "instance count", "instance delete d",
			"model list", "model seal door", "replay doors.csv --spec door",
		}},
		{"owner:shop", `In place of all namespaces, use "shop"` + settings, []string{"watch --all-namespaces"}},
		{"owner:shop", askAdmin, []string{"cluster status", "cluster pause", "token list"}},
		{"reader:shop", askAdmin, []string{"spec apply door.yaml --namespace shop", "instance transition d open --namespace shop"}},
		{"reader:shop", `That is also too little in the namespace "shop"` + settings + ". " + askAdmin, []string{"spec apply door.yaml"}},
		{"owner:shop/order", askAdmin, []string{"spec get door --namespace shop"}},
		{"reader:bank owner:shop", `Use the namespace "bank" or "shop"` + settings, []string{"deviations"}},
		{"reader:bank owner:shop", useShop, []string{"spec apply door.yaml"}},
		{"reader:bank owner:shop", askAdmin, []string{"spec apply door.yaml --namespace bank"}},
		{"reader:* writer:shop", useShop, []string{"instance init door d"}},
		{"reader:* writer:shop", askAdmin, []string{"spec apply door.yaml"}},
		{"backup", askAdmin, []string{"deviations"}},
	} {
		create := []string{"token", "create", fmt.Sprint("user", i)}
		grants := strings.Fields(tc.grants)
		for _, grant := range grants {
			create = append(create, "--grant", grant)
		}
		user := newShell(node)
		user.env["SPEX_TOKEN"] = strings.TrimSpace(admin.mustRun(t, cli.ExitOK, create...))
		end := grants[len(grants)-1] + ". " + tc.advice + "\n"
		for _, line := range tc.lines {
			user.mustRun(t, cli.ExitFailed, fields(line)...)
			if said := user.stderr.String(); !strings.HasSuffix(said, end) {
				t.Errorf("spex %s with %s: want the end %q of\n%s", line, tc.grants, end, said)
			}
		}
	}
}
