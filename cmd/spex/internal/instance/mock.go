package instance

import (
	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func newInstanceMockCommand(a *cli.App) *cobra.Command {
	var meta []string
	var version uint64
	cmd := &cobra.Command{
		Use:   "mock SPEC ID STATE",
		Short: "Put an instance straight into a state, for tests",
		Long: `Put an instance straight into a state, for tests of programs that continue from there.

Spex checks nothing, learns nothing from it, and the history begins empty. If there is
an instance with the ID, it is overwritten together with its history. For a real instance
that is already under way, use spex instance adopt.`,
		Example: "  spex instance mock order order-17 paid",
		Args:    cli.ExactArgs("SPEC", "ID", "STATE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			pairs, err := parsePairs("--meta", meta)
			if err != nil {
				return err
			}
			opts := []client.MockOption{client.WithMockMeta(pairs)}
			if version != 0 {
				opts = append(opts, client.WithMockSpecVersion(version))
			}
			return reportStep(cmd.Context(), a, func(c *client.Client) (*spexv1.StepResponse, error) {
				return c.Mock(cmd.Context(), args[0], args[1], args[2], opts...)
			})
		},
	}
	cmd.Flags().StringArrayVar(&meta, "meta", nil, "`key=value` kept with the instance, repeatable")
	cmd.Flags().Uint64Var(&version, "spec-version", 0, "version of the specification (default: the newest)")
	return cmd
}
