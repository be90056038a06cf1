package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/access"
	"github.com/spexio/spex/cmd/spex/internal/attach"
	"github.com/spexio/spex/cmd/spex/internal/backup"
	"github.com/spexio/spex/cmd/spex/internal/bench"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/cluster"
	"github.com/spexio/spex/cmd/spex/internal/compare"
	"github.com/spexio/spex/cmd/spex/internal/drill"
	"github.com/spexio/spex/cmd/spex/internal/ingest"
	"github.com/spexio/spex/cmd/spex/internal/instance"
	"github.com/spexio/spex/cmd/spex/internal/logs"
	"github.com/spexio/spex/cmd/spex/internal/model"
	"github.com/spexio/spex/cmd/spex/internal/serve"
	"github.com/spexio/spex/cmd/spex/internal/spec"
	"github.com/spexio/spex/cmd/spex/internal/watch"
)

const rootLong = `Spex checks that running systems follow their specification. Your services report each
step of an order, a claim or a device. Spex stores the step, checks it, and explains every
deviation. It can also watch the tables of PostgreSQL, or check an exported event log.

Results go to stdout, logs and progress to stderr. The exit status is 0 for
success, 1 when the result is "no" (not equivalent, or deviations with
--fail-on-deviation), 2 for a wrong command line, and 3 when the command failed.
A signal ends a command within a second. One that must first store or clean up says
so, and a second signal ends it at once.

A cluster that runs with --auth on requires a token: name its file in SPEX_TOKEN_FILE.`

const rootExample = `  spex dev --demo                         # a shop with bugs; leave it running
  spex instance init order order-17       # in another terminal: an order begins
  spex instance transition order-17 ship  # forbidden: nobody has paid
  spex deviations                         # what is wrong, and how often`

// otherWords are what people type for a command, by its path. They only lead to a hint, and run nothing.
var otherWords = map[string]string{
	"dev":                 "demo start run up",
	"deviations":          "violations findings errors",
	"watch":               "tail follow",
	"spec apply":          "create add update",
	"spec lint":           "check validate verify",
	"spec get":            "show describe",
	"spec list":           "ls",
	"spec delete":         "remove rm",
	"instance init":       "create new begin",
	"instance transition": "step report send",
	"instance get":        "show describe history",
	"instance list":       "ls search find",
	"instance delete":     "remove rm",
	"cluster status":      "health nodes",
}

// run executes one command line and returns the exit status.
func run(ctx context.Context, a *cli.App, args []string) int {
	root := newRootCommand(a)
	if asksForCompletions(args) {
		addCompletions(a, root)
	}
	return a.Execute(ctx, root, args)
}

// newRootCommand builds the command tree for one run of a.
func newRootCommand(a *cli.App) *cobra.Command {
	root := cli.GroupCommand(&cobra.Command{
		Use:     "spex COMMAND",
		Short:   "Check running systems against their specification",
		Long:    rootLong,
		Example: rootExample,
	}, commands(a)...)
	for path, words := range otherWords {
		c, _, _ := root.Find(strings.Fields(path))
		c.SuggestFor = strings.Fields(words)
	}
	root.Version = buildVersion().Version
	root.SetVersionTemplate("spex {{.Version}}\n")
	root.SilenceErrors = true
	root.SilenceUsage = true
	root.DisableAutoGenTag = true

	a.AddFlags(root)
	cli.SetHelp(root, offline,
		cli.CommandGroup{Title: "Daily work", Names: "deviations instance spec watch log/check dev"},
		cli.CommandGroup{Title: "Send steps", Names: "attach ingest outbox replay refused"},
		cli.CommandGroup{Title: "Operate", Names: "server cluster cert token changes notify backup restore recover"},
		cli.CommandGroup{Title: "Stress test", Names: "drill bench"},
		cli.CommandGroup{Title: "Models", Names: "model check diff lts"})
	return root
}

// offline are the commands that ask no server.
var offline = []string{"attach", "server", "dev", "check", "diff", "log", "lts", "cert", "recover", "spec lint", "spec discover", "token generate", "drill agent",
	"backup list", "backup verify", "refused list", "refused discard", "outbox", "completion"}

// commands returns the top-level commands.
func commands(a *cli.App) []*cobra.Command {
	version := buildVersion().Version
	return []*cobra.Command{
		spec.NewCommand(a),
		spec.NewNamespacesCommand(a),
		instance.NewCommand(a),
		model.NewCommand(a),
		attach.NewCommand(a),
		ingest.NewCommand(a),
		ingest.NewOutboxCommand(a),
		logs.NewReplayCommand(a),
		instance.NewRefusedCommand(a),
		logs.NewLogCommand(a),
		compare.NewCheckCommand(a),
		compare.NewDiffCommand(a),
		compare.NewLTSCommand(a),
		model.NewDeviationsCommand(a),
		watch.NewCommand(a),
		cluster.NewCommand(a),
		serve.NewNotifyCommand(a),
		bench.NewCommand(a),
		drill.NewCommand(a, watch.NewDeviationReader()),
		access.NewTokenCommand(a),
		access.NewChangesCommand(a),
		serve.NewServerCommand(a, version),
		access.NewCertCommand(a),
		serve.NewDevCommand(a, version),
		cluster.NewRecoverCommand(a),
		backup.NewCommand(a), backup.NewRestoreCommand(a),
		newVersionCommand(a),
		newDocsCommand(a),
	}
}
