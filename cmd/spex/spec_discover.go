package main

import (
	"io"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/logfile"
	"github.com/spexio/spex/internal/atomicfile"
	"github.com/spexio/spex/internal/eventlog"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

func newSpecDiscoverCommand(a *cli.App) *cobra.Command {
	var f logfile.Flags
	var name, out string
	cmd := &cobra.Command{
		Use:   "discover LOG",
		Short: "Derive a specification from an event log",
		Long: `Derive a specification from an event log (CSV, .xlsx or XES) by the directly-follows
relation: the state is the last activity, unless --state names a column, and each
step that occurs in the log is a transition. With --state, an event __initialisation__
names the initial state. The specification has the line model: specification, so that every
step is checked from the first one.

The YAML goes to stdout, or to the file of --out. With -o json the specification is
printed as by 'spex spec get -o json'.
` + logfile.Help,
		Example: "  spex spec discover orders.csv --name order --case order_id --activity status --timestamp at --out order.yaml",
		Args:    cli.ExactArgs("LOG"),
		RunE: func(_ *cobra.Command, args []string) error {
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
	cmd.Flags().StringVar(&name, "name", "", "name of the specification (required)")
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
