package access

import (
	"crypto/rand"
	"encoding/base64"
	"io"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/wire/tlsfiles"
)

// GossipKeysJSON is the result of spex cert gossip.
type GossipKeysJSON struct {
	File string `json:"file"` // the new file with the key
}

func newCertGossipCommand(a *cli.App) *cobra.Command {
	var out string
	cmd := &cobra.Command{
		Use:   "gossip",
		Short: "Make a file with a key for gossip between nodes",
		Long: `Make a file with a new random key, for --gossip-keys of all nodes of a cluster.
Only its owner may read the file.`,
		Example: "  spex cert gossip",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if err := tlsfiles.CreatePair(out, NewGossipKey(), 0o600); err != nil {
				return err
			}
			return a.Emit(GossipKeysJSON{File: out}, func(w io.Writer, _ cli.Painter) {
				cli.Printf(w, "%s has a new key: give it to all nodes with --gossip-keys\n", out)
			})
		},
	}
	cmd.Flags().StringVar(&out, "out", "gossip.keys", "`name` of the file")
	return cmd
}

// NewGossipKey returns the text of a file with a new key.
func NewGossipKey() []byte {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // it cannot fail
	return []byte(base64.StdEncoding.EncodeToString(key) + "\n")
}
