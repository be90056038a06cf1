package spec

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	ingestcmd "github.com/spexio/spex/cmd/spex/internal/ingest"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/internal/draft/discover"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/text/wording"
)

// defaultWatch is how long discovery watches a source that has no end.
const defaultWatch = time.Minute

const discoverMappingHelp = `
A file that ends in .yaml or .yml is a mapping of 'spex ingest'. Then the source is watched
for the time of --for, or until it ends or you press Ctrl-C. Nothing is confirmed to the
source. --name is needed only to choose among several specifications of the mapping.

The result allows all that was seen, bugs included: remove those, and add what is too rare to
have been seen. A state without a way out is final. If the mapping has no action, actions are
named after their states. If instances began in several states, an initial state start leads
to each. A state that was never seen to be entered or left gets a transition to itself.

With a mapping, --rules reads its data and meta. Existing rows support only the rules that
need no order, such as sums. No deadline or timeout is longer than the watch, and records
without a time give none. At most a million steps and rows are kept for rules.
`

func isMapping(path string) bool {
	return slices.Contains([]string{".yaml", ".yml"}, strings.ToLower(filepath.Ext(path)))
}

func discoverByMapping(c *cobra.Command, a *cli.App, path, out string, wanted mine.LogOptions, watch time.Duration, o mapping.Overrides) (err error) {
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && !slices.Contains([]string{"name", "out", "for", "rules", "all-rules", "number-ids"}, f.Name) {
			err = cli.Usagef("--%s is for event logs: a mapping names its fields itself", f.Name)
		}
	})
	if err != nil {
		return err
	}
	m, err := ingestcmd.ReadMapping(a, path)
	if err != nil {
		return err
	}
	if err := m.Override(o); err != nil {
		return err
	}
	if written, err := os.Stat(out); err == nil {
		if read, err := os.Stat(path); err == nil && os.SameFile(read, written) {
			return cli.Usagef("--out is the mapping itself: give the specification a file of its own")
		}
	}
	specs, name := m.Specs(), wanted.Name
	if name == "" && len(specs) == 1 {
		name = specs[0]
	} else if !slices.Contains(specs, name) {
		return cli.Usagef("--name must be a specification of the mapping: %s", wording.List(specs, "or"))
	}
	options, err := ingestcmd.PipelineOptions(a, m, inputs.LogOptions{Level: "info", Format: "text"})
	if err != nil {
		return err
	}
	ctx := c.Context()
	if watch > 0 || !m.Source.Abilities().Ends {
		watch = cmp.Or(watch, defaultWatch)
		a.Notef("watching for %s; Ctrl-C ends it sooner", watch)
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx) // a source would take a deadline for a timeout
		defer cancel()
		defer time.AfterFunc(watch, cancel).Stop()
	}
	all := discover.NewDiscoveries(m, []string{name}, wanted.Rules)
	d := all[0]
	d.AllRules = wanted.AllRules
	options.Look = all.Look
	a.EndsSlowly("writing the specification of what has been read", nil)
	counts, err := ingestcmd.RunPipeline(ctx, a, options, "", true)
	if err != nil {
		return err
	}
	a.Notef("%s", ingestcmd.DescribeRecords(counts))
	if d.Missed > 0 {
		a.Warnf("%s came from another state than the instance was in, which every specification forbids: does the source lack records, or is the key from wrong?", cli.Plural(d.Missed, "step"))
	}
	if d.Untracked > 0 {
		a.Warnf("only %d instances were followed: %s of others may lack transitions", discover.MaxDiscovered, cli.Plural(d.Untracked, "step"))
	}
	var checked mine.Progress
	progress := a.StartProgress(func() string { return miningProgress(&checked) })
	draft, err := d.Draft(context.WithoutCancel(ctx), a.Now(), &checked) // Ctrl-C has only ended the watch
	progress.Stop()
	if err != nil {
		return err
	}
	return writeDiscovered(a, draft, out)
}
