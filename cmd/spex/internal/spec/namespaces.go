package spec

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// namespaceJSON is one element of the document of `spex namespaces`.
type namespaceJSON struct {
	Name  string   `json:"name"`  // what --namespace takes
	Specs []string `json:"specs"` // the names of its specifications
}

// NewNamespacesCommand returns the command spex namespaces.
func NewNamespacesCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "namespaces",
		Short: "List the namespaces and their specifications",
		Long: `List the namespaces that have a specification which you may read. A namespace begins with
the first specification that is applied in it.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp, err := c.Namespaces(cmd.Context())
				if err != nil {
					return err
				}
				out := cli.MapSlice(resp.GetNamespaces(), func(n *spexv1.NamespaceInfo) namespaceJSON {
					return namespaceJSON{n.GetName(), view.ListJSON(n.GetSpecs())}
				})
				for _, name := range resp.GetWithoutSpecs() {
					a.Warnf("steps were sent to the namespace %q, which has no specification: see 'spex deviations --namespace %s'", name, view.ShellWord(name))
				}
				for _, f := range resp.GetFailures() {
					a.Warnf("shard %d did not respond, so steps to a namespace without a specification may go unnoticed: see 'spex cluster status'", f.GetShard())
				}
				return a.Emit(out, func(w io.Writer, p cli.Painter) {
					if len(out) == 0 {
						cli.Println(w, "No namespace has a specification that you may read: see 'spex spec apply'.")
						return
					}
					t := cli.NewTable("NAMESPACE", "SPECIFICATIONS")
					t.Fit = p.Width
					for _, n := range out {
						t.Row(n.Name, strings.Join(n.Specs, ", "))
					}
					t.Write(w, p)
				})
			})
		},
	}
}
