package view

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/model/picture"
	"github.com/spexio/spex/internal/sys/safefile"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var views = map[string]spexv1.GraphView{
	"all":        spexv1.GraphView_GRAPH_VIEW_UNSPECIFIED,
	"main":       spexv1.GraphView_GRAPH_VIEW_MAIN,
	"deviations": spexv1.GraphView_GRAPH_VIEW_DEVIATIONS,
}

// NewDrawCommand returns the command spex model draw.
func NewDrawCommand(a *cli.App) *cobra.Command {
	view, path := "all", "-"
	req := &spexv1.GetGraphRequest{}
	cmd := &cobra.Command{
		Use:   "draw SPEC",
		Short: "Draw a model with its traffic and its deviations as an SVG picture",
		Long: `Draw the model of a specification as an SVG picture: how often each step happened, which
never did, and the deviations from the model.

--view main shows the steps that make up 95 % of the traffic, --view deviations the
deviations with the ways that lead to them.`,
		Example: "  spex model draw order --out order.svg\n  spex model draw order --view deviations > odd.svg",
		Args:    cli.ExactArgs("SPEC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var known bool
			if req.View, known = views[view]; !known {
				return cli.Usagef("--view %q: use all, main or deviations", view)
			}
			req.Spec = args[0]
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				g, err := c.Graph(cmd.Context(), req)
				if err != nil {
					return err
				}
				if g.GetShown() < g.GetTotal() {
					a.Notef("%d of %d kinds of steps, with %.0f %% of all steps", g.GetShown(), g.GetTotal(), 100*g.GetShare())
				}
				write := func(w io.Writer) error { return picture.WriteGraph(cmd.Context(), w, args[0], g) }
				if path == "-" {
					return write(a.Stdout)
				}
				return safefile.Write(path, 0o644, write)
			})
		},
	}
	cmd.Flags().StringVar(&view, "view", view, "`part`: all, main or deviations")
	cmd.Flags().Uint64Var(&req.SpecVersion, "spec-version", 0, "version of the specification (default: the newest)")
	cmd.Flags().StringVar(&path, "out", path, "`file` for the picture, or - for standard output")
	return cmd
}
