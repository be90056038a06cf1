package view

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/lts/draw"
	"github.com/spexio/spex/internal/sys/safefile"
)

// NewSystemDrawCommand returns the command spex lts draw. load reads the file of a system.
func NewSystemDrawCommand(a *cli.App, load func(path string) (*lts.System, error)) *cobra.Command {
	path := "-"
	cmd := &cobra.Command{
		Use:   "draw FILE",
		Short: "Draw a transition system as an SVG picture",
		Long: `Draw a transition system as an SVG picture, which every browser shows. The way from the
initial state runs downwards. An action is not written if the state to which it leads has
its name. The same system always gives the same picture.`,
		Example: "  spex lts draw order.yaml --out order.svg\n  spex lts draw model.aut > model.svg",
		Args:    cli.ExactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			system, err := load(args[0])
			if err != nil {
				return err
			}
			drawing, err := draw.Draw(cmd.Context(), draw.FromSystem(system))
			if err != nil {
				return err
			}
			if plain := drawing.Plain(); plain > 0 {
				a.Notef("%s of %d are drawn as straight pale lines without their actions, since the system is large", cli.Plural(plain, "line"), len(drawing.Chart.Moves))
			}
			write := func(w io.Writer) error { return drawing.WriteSVG(w, args[0]) }
			if path == "-" {
				return write(a.Stdout)
			}
			return safefile.Write(path, 0o644, write)
		},
	}
	cmd.Flags().StringVar(&path, "out", path, "`file` for the picture, or - for standard output")
	return cmd
}
