package ingest

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/text/wording"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// releasedJSON says what no longer waits for a source.
type releasedJSON struct {
	Specs []string `json:"specs"` // the specifications that had its watermark
}

func newReleaseCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "release NAME",
		Short: "Let deadlines pass without a source that is gone for good",
		Long: `Remove the watermark of a source. NAME is the name of its mapping, as 'spex deviations'
shows it.

While 'spex ingest' is stopped, the deadlines and timeouts of its specifications wait for
it, and their instances are not pruned. After this command they go by the other sources,
or by the clock. So what the source has not read may be reported as overdue. A mapping
that still runs sets its watermark again.`,
		Example: "  spex ingest release jobs",
		Args:    cli.ExactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp, err := c.SetWatermark(cmd.Context(), &spexv1.SetWatermarkRequest{Source: args[0]})
				if err != nil {
					return err
				}
				if len(resp.GetReleased()) == 0 {
					return cli.AnswerNo("nothing in the namespace %q waits for the source %q: 'spex deviations' names the sources that are behind", a.Namespace(), args[0])
				}
				return a.Emit(releasedJSON{resp.GetReleased()}, func(w io.Writer, _ cli.Painter) {
					cli.Printf(w, "deadlines of %s no longer wait for %s\n", wording.List(resp.GetReleased(), "and"), args[0])
				})
			})
		},
	}
}
