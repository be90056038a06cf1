package spec

import (
	_ "embed"
	"io"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

//go:embed spec.schema.json
var specSchema []byte

func newSpecSchemaCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "schema",
		Short: "Print the JSON Schema of specifications, for editors",
		Long: `Print the JSON Schema of specification files. Editors with the YAML language server
complete and check a file that begins with this line:

    # yaml-language-server: $schema=spec.schema.json`,
		Example: "  spex spec schema > spec.schema.json",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			return a.WriteDocument(func(w io.Writer) error { _, err := w.Write(specSchema); return err })
		},
	}
}
