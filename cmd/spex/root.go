package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/access"
	"github.com/spexio/spex/cmd/spex/backup"
	"github.com/spexio/spex/cmd/spex/bench"
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/cluster"
	"github.com/spexio/spex/cmd/spex/drill"
	"github.com/spexio/spex/cmd/spex/internal/attach"
	"github.com/spexio/spex/cmd/spex/internal/compare"
	"github.com/spexio/spex/cmd/spex/internal/ingest"
	"github.com/spexio/spex/cmd/spex/internal/instance"
	"github.com/spexio/spex/cmd/spex/internal/logs"
	"github.com/spexio/spex/cmd/spex/internal/model"
	"github.com/spexio/spex/cmd/spex/internal/serve"
	"github.com/spexio/spex/cmd/spex/internal/spec"
	"github.com/spexio/spex/cmd/spex/internal/watch"
	"github.com/spexio/spex/cmd/spex/notify"
)

const rootLong = `Spex checks, while systems run, whether they behave like their specification.

A specification is a labelled transition system. Applications report what their
workflow instances do; Spex records every step durably, derives an implementation
model per specification, and judges every step that the model does not know by
branching bisimilarity against the specification.

Results go to stdout, logs and progress to stderr. The exit status is 0 for
success, 1 when the result is "no" (not equivalent, or deviations with
--fail-on-deviation), 2 for a wrong command line, and 3 when the command failed.
A signal ends a command within a second. One that must first store or clean up says
so, and a second signal ends it at once.

A cluster that runs with --auth on requires a token: name its file in SPEX_TOKEN_FILE.`

// run executes one command line and returns the exit status.
func run(ctx context.Context, a *cli.App, args []string) int {
	return a.Execute(ctx, newRootCommand(a), args)
}

// newRootCommand builds the command tree for one run of a.
func newRootCommand(a *cli.App) *cobra.Command {
	root := cli.GroupCommand(&cobra.Command{
		Use:   "spex COMMAND",
		Short: "Check running systems against their specification",
		Long:  rootLong,
	}, commands(a)...)
	root.Version = buildVersion().Version
	root.SetVersionTemplate("spex {{.Version}}\n")
	root.SilenceErrors = true
	root.SilenceUsage = true
	root.DisableAutoGenTag = true

	a.AddFlags(root)
	addCompletions(a, root)
	cli.SetHelp(root, offline,
		cli.CommandGroup{Title: "Check a running system", Names: "attach spec namespaces instance model deviations watch ingest replay refused"},
		cli.CommandGroup{Title: "Check files, without a server", Names: "check diff log lts"},
		cli.CommandGroup{Title: "Run a cluster", Names: "dev server cluster cert token changes notify backup restore recover"},
		cli.CommandGroup{Title: "Measure and test a cluster", Names: "bench drill"})
	return root
}

// offline are the commands that ask no server.
var offline = []string{"attach", "server", "dev", "check", "diff", "log", "lts", "cert", "recover", "spec lint", "spec discover", "token generate", "drill agent",
	"backup list", "backup verify", "refused list", "refused discard", "completion"}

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
		logs.NewReplayCommand(a),
		instance.NewRefusedCommand(a),
		logs.NewLogCommand(a),
		compare.NewCheckCommand(a),
		compare.NewDiffCommand(a),
		compare.NewLTSCommand(a),
		model.NewDeviationsCommand(a),
		watch.NewCommand(a),
		cluster.NewCommand(a),
		notify.NewCommand(a),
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
