package model

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/text/steptext"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// NewCommand returns the command spex model.
func NewCommand(a *cli.App) *cobra.Command {
	return cli.GroupCommand(&cobra.Command{
		Use:   "model COMMAND",
		Short: "Inspect, seal, review, export and import implementation models",
	},
		newModelListCommand(a),
		newModelGetCommand(a),
		newModelExportCommand(a),
		newModelImportCommand(a),
		newModelSealCommand(a),
		newModelLearnCommand(a),
		newModelAcceptCommand(a),
		newModelRejectCommand(a),
		newModelHistoryCommand(a), view.NewDrawCommand(a), view.NewDeviationCommand(a, parseTransitionArg),
	)
}

func newModelListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List the models of the namespace",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp, err := c.ListModels(cmd.Context())
				if err != nil {
					return err
				}
				out := cli.MapSlice(resp.GetModels(), view.ModelToJSON)
				return a.Emit(out, func(w io.Writer, p cli.Painter) { drawModels(w, p, out) })
			})
		},
	}
}

func drawModels(w io.Writer, p cli.Painter, models []view.ModelJSON) {
	if len(models) == 0 {
		cli.Println(w, "No models.")
		return
	}
	t := cli.NewTable("SPEC", "SPEC VERSION", "MODE", "MODEL VERSION", "TRANSITIONS", "DEVIATIONS", "EQUIVALENT")
	for _, m := range models {
		t.Row(m.Spec, m.SpecVersion, view.ModeCell(m.Mode), m.Version, m.Transitions, m.Deviations, equivalentCell(m.Equivalent))
	}
	t.Write(w, p)
}

func equivalentCell(equivalent *bool) cli.Cell {
	switch {
	case equivalent == nil:
		return cli.Cell{}
	case *equivalent:
		return cli.Cell{Text: "yes", Style: cli.Good}
	default:
		return cli.Cell{Text: "no", Style: cli.Bad}
	}
}

func newModelGetCommand(a *cli.App) *cobra.Command {
	var version uint64
	cmd := &cobra.Command{
		Use:   "get SPEC",
		Short: "Show the model of a specification with its transitions",
		Long: `Show the model of a specification: how often each transition happened and when last,
over all versions, and which parts of the specification were never seen. -o json also
has the counts for each minute of the last day and each hour of the last 30 days.`,
		Args: cli.ExactArgs("SPEC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				m, err := c.ReadModel(cmd.Context(), &spexv1.GetModelRequest{Spec: args[0], SpecVersion: version, Series: a.Options.Output == cli.OutputJSON})
				if err != nil {
					return err
				}
				out := ModelContentToJSON(m)
				if err := a.Emit(out, func(w io.Writer, p cli.Painter) { drawModel(w, p, out) }); err != nil {
					return err
				}
				warnOfModel(a, out.Spec, out.Warnings)
				if failures := m.GetFailures(); len(failures) > 0 {
					return &client.PartialError{Failures: failures}
				}
				return nil
			})
		},
	}
	cmd.Flags().Uint64Var(&version, "spec-version", 0, "version of the specification (default: the newest)")
	return cmd
}

func drawModel(w io.Writer, p cli.Painter, m modelContentJSON) {
	var l cli.Pairs
	l.Add("spec", fmt.Sprintf("%s version %d", m.Spec, m.SpecVersion))
	l.Add("mode", view.ModeCell(m.Mode))
	l.Add("version", m.Version)
	l.Add("transitions", m.Transitions)
	if m.Deviations > 0 {
		l.Add("deviations", cli.Cell{Text: fmt.Sprint(m.Deviations), Style: cli.Warn})
	}
	if m.Equivalent != nil {
		l.Add("equivalent", equivalentCell(m.Equivalent))
	}
	if c := m.Coverage; c != nil {
		l.Add("seen", fmt.Sprintf("%d of %s of the specification", c.Shown, cli.Plural(c.Total, "transition")))
	}
	l.Write(w, p)
	cli.Println(w, "")
	header := []string{"FROM", "ACTION", "TO"}
	if m.Coverage != nil { // the server is new enough to count steps
		header = append(header, "COUNT", "LAST SEEN")
	}
	t := cli.NewTable(header...)
	for _, tr := range m.Relation {
		row := []any{tr.From, steptext.Cell(tr.Action), tr.To}
		if m.Coverage != nil {
			row = append(row, tr.Count, cli.ShowSecond(time.Time(tr.LastTime)))
		}
		t.Row(row...)
	}
	t.Write(w, p)
	if m.Coverage == nil || len(m.Coverage.Missing) == 0 {
		return
	}
	cli.Printf(w, "\nNever seen, and allowed by the specification:\n")
	for _, tr := range m.Coverage.Missing {
		cli.Printf(w, "  %s\n", view.ShowTransition(tr.From, tr.Action, tr.To))
	}
}

func newModelSealCommand(a *cli.App) *cobra.Command {
	var f forbiddenFlags
	cmd := &cobra.Command{
		Use:   "seal SPEC",
		Short: "End the learning of a model: from then on steps are judged",
		Long: `End the learning of a model. The command returns when every shard uses the
sealed model, which then holds every step that was acknowledged as learned. It
waits for up to a minute unless --timeout is given.

If the model has learned steps that the specification forbids, the command lists them
and ends with status 1, and the model continues to learn. --force accepts the steps,
with an owner and a reason that 'spex model history' keeps. The command warns of steps
that use a name of the specification for another state, and so does 'spex model get'.

A model that began as its specification, which is the default, is sealed from the
beginning. The command reduces it to the steps that were seen so far: any other step that
the specification allows is then reported as new.`,
		Args: cli.ExactArgs("SPEC"),
	}
	f.register(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		forbidden, err := f.ask()
		if err != nil {
			return err
		}
		raiseTimeout(a, cmd)
		return a.WithClient(cmd.Context(), func(c *client.Client) error {
			resp, err := c.Seal(cmd.Context(), &spexv1.SealModelRequest{Spec: args[0], Forbidden: forbidden})
			if errors.Is(err, client.ErrModelNotEquivalent) {
				return cli.AnswerNo("%s", refusalText(err))
			}
			if err != nil {
				return err
			}
			out := modelSealedJSON{view.ModelToJSON(resp.GetModel()), append([]string{}, resp.GetWarnings()...)}
			defer warnOfModel(a, out.Spec, out.Warnings)
			return a.Emit(out, func(w io.Writer, _ cli.Painter) {
				cli.Printf(w, "sealed %s with %s\n", out.Spec, cli.Plural(out.Transitions, "transition"))
				drawForbidden(w, out.Spec, view.TransitionsToJSON(resp.GetForbidden()))
			})
		})
	}
	return cmd
}

// warnOfModel writes the warnings of the server about a model.
func warnOfModel(a *cli.App, spec string, warnings []string) {
	for _, text := range warnings {
		a.Warnf("%s: %s", spec, text)
	}
}

func newModelLearnCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "learn SPEC",
		Short: "Let a model learn again: it adds new steps instead of judging them",
		Args:  cli.ExactArgs("SPEC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			raiseTimeout(a, cmd)
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp, err := c.LearnModel(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				out := view.ModelToJSON(resp.GetModel())
				return a.Emit(out, func(w io.Writer, _ cli.Painter) {
					cli.Printf(w, "%s is learning, with %s so far\n", out.Spec, cli.Plural(out.Transitions, "transition"))
				})
			})
		},
	}
}
