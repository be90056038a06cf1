package ingest

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/internal/ingest/postgres"
)

// droppedSlotsJSON says which replication slots were dropped.
type droppedSlotsJSON struct {
	// Slots has their names. It is empty if the mapping had none.
	Slots []string `json:"slots"`
	// WALBytes is how much WAL they kept.
	WALBytes int64 `json:"wal_bytes"`
}

func newDropSlotCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "drop-slot MAPPING",
		Short: "Drop the replication slot of a mapping, so that PostgreSQL keeps no WAL for it",
		Long: `Drop the replication slot that 'spex ingest' has created for a mapping. Until then
PostgreSQL keeps all WAL that has not been read, which can fill its disk.

The changes that have not been read stay unchecked: a later 'spex ingest' reports a gap,
and reads all rows again. The command needs no Spex, and fails while the mapping runs.
If the mapping is not to run again, also run 'spex ingest release'.`,
		Example: "  spex ingest drop-slot jobs.yaml",
		Args:    cli.ExactArgs("MAPPING"),
		RunE: func(c *cobra.Command, args []string) error {
			m, err := ReadMapping(a, args[0])
			if err != nil {
				return err
			}
			if m.Source.Postgres == nil {
				return fmt.Errorf("%s does not read PostgreSQL, so it has no slot", args[0])
			}
			dropped, err := postgres.DropSlot(c.Context(), *m.Source.Postgres, m.Name, a.Env)
			if err != nil {
				return err
			}
			return a.Emit(droppedSlotsJSON{append([]string{}, dropped.Slots...), dropped.Bytes}, func(w io.Writer, _ cli.Painter) {
				for _, name := range dropped.Slots {
					cli.Printf(w, "dropped slot %s, which kept %d MB of WAL\n", name, dropped.Bytes>>20)
				}
				if len(dropped.Slots) == 0 {
					cli.Printf(w, "mapping %s has no slot\n", m.Name)
				}
				cli.Printf(w, "If nothing else reads the publication, its owner can run: %s\n", dropped.SQL)
			})
		},
	}
}
