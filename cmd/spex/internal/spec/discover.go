package spec

import (
	"io"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/logfile"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/sys/atomicfile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

func newSpecDiscoverCommand(a *cli.App) *cobra.Command {
	var f logfile.Flags
	var name, out string
	var watch cli.Duration
	cmd := &cobra.Command{
		Use:   "discover LOG|MAPPING",
		Short: "Derive a specification from an event log, or from a running system",
		Long: `Derive a specification from an event log (CSV, .xlsx or XES) by the directly-follows
relation: the state is the last activity, unless --state names a column, and each
step that occurs in the log is a transition. With --state, an event __initialisation__
names the initial state. The specification has the line model: specification, so that every
step is checked from the first one.

The YAML goes to stdout, or to the file of --out. With -o json the specification is
printed as by 'spex spec get -o json'.
` + discoverMappingHelp + logfile.Help,
		Example: "  spex spec discover orders.csv --name order --case order_id --activity status --timestamp at --out order.yaml\n" +
			"  spex spec discover jobs.yaml --for 10m --out job.yaml",
		Args: cli.ExactArgs("LOG"),
		RunE: func(c *cobra.Command, args []string) error {
			if isMapping(args[0]) {
				return discoverByMapping(c, a, args[0], name, out, time.Duration(watch))
			} else if watch > 0 {
				return cli.Usagef("--for is for a mapping, whose name ends in .yaml")
			}
			if name == "" {
				return cli.Usagef("--name is missing: name the specification")
			}
			if err := spec.CheckSpecName("--name", name); err != nil {
				return cli.Usagef("%v", err)
			}
			return discoverSpec(a, args[0], name, out, f)
		},
	}
	f.Register(cmd)
	cmd.Flags().StringVar(&name, "name", "", "name of the specification (required for an event log)")
	cmd.Flags().Var(&watch, "for", "how long to watch the source of a mapping (default 1m, or to the end of a file)")
	cmd.Flags().StringVar(&out, "out", "", "write the YAML to this `file`")
	return cmd
}

func discoverSpec(a *cli.App, path, name, out string, f logfile.Flags) error {
	defer debug.SetGCPercent(debug.SetGCPercent(logfile.GCPercent))
	log, err := f.Open(a, path)
	if err != nil {
		return err
	}
	defer log.Close()
	stop := logfile.ShowProgress(a, log)
	s, err := eventlog.Discover(name, log.Cases())
	stop()
	logfile.PrintNotes(a, log)
	if err != nil {
		return err
	}
	// The specification describes the whole log, so the model has nothing left to learn.
	s.FirstModel = typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
	text, err := s.YAML()
	if err != nil {
		return err
	}
	return writeDiscovered(a, s, text, out)
}

// writeDiscovered writes a specification and its YAML as the flags say.
func writeDiscovered(a *cli.App, s *spec.Specification, text []byte, out string) (err error) {
	if out != "" {
		if err := atomicfile.WriteFile(out, text, 0o644); err != nil {
			return err
		}
	}
	a.Notef("discovered %s: %s, %s", s.Name, cli.Plural(len(s.States()), "state"), cli.Plural(len(s.Transitions), "transition"))
	switch {
	case a.Options.Output == cli.OutputJSON:
		return cli.WriteJSON(a.Stdout, specToJSON(s, 0))
	case out != "":
		cli.Println(a.Stdout, out)
	default:
		err = a.WriteDocument(func(w io.Writer) error { _, err := w.Write(text); return err })
	}
	return err
}
