package ingest

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/ingest/postgres"
)

// droppedSlotsJSON says which replication slots were dropped.
type droppedSlotsJSON struct {
	// Slots has their names. It is empty if the mapping had none.
	Slots []string `json:"slots"`
	// WALBytes is how much WAL they kept.
	WALBytes int64 `json:"wal_bytes"`
	// Standbys has the hosts on which a slot was left from their time as the primary, and was dropped too.
	Standbys []string `json:"standbys"`
	// NotAsked has the hosts of the connection string that did not answer, and may still have a slot.
	NotAsked []string `json:"not_asked"`
	// UndoSQL undoes the SQL that prepared the database. It is empty if nothing is left of that.
	UndoSQL string `json:"undo_sql"`
}

func newDropSlotCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "drop-slot MAPPING",
		Short: "Drop the replication slot of a mapping, so that PostgreSQL keeps no WAL for it",
		Long: `Drop the replication slot that 'spex ingest' has created for a mapping. Until then
PostgreSQL keeps all WAL that has not been read, which can fill its disk. A former primary
keeps the slot too, so it is dropped on every host of the connection string.

The changes that have not been read stay unchecked: a later 'spex ingest' reports a gap,
and reads all rows again. The command needs no Spex, and fails while the mapping runs.
If the mapping is not to run again, also run 'spex ingest release', and the SQL that this
command prints. It drops the publication and the role of Spex, and gives each table the
replica identity that it had before FULL.`,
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
			all := droppedSlotsJSON{append([]string{}, dropped.Slots...), dropped.Bytes, append([]string{}, dropped.Standbys...), append([]string{}, dropped.Silent...), dropped.SQL}
			return a.Emit(all, func(w io.Writer, _ cli.Painter) {
				for _, name := range dropped.Slots {
					cli.Printf(w, "dropped slot %s, which kept %d MB of WAL\n", name, dropped.Bytes>>20)
				}
				for _, host := range dropped.Standbys {
					cli.Printf(w, "dropped the slot that was left on the standby %s\n", host)
				}
				for _, host := range dropped.Silent {
					cli.Printf(w, "%s did not answer: if it was the primary once, run this again when it is back\n", host)
				}
				if len(dropped.Slots)+len(dropped.Standbys) == 0 {
					cli.Printf(w, "mapping %s has no slot\n", m.Name)
				}
				if dropped.SQL == "" {
					return
				}
				for line := range strings.SplitSeq("\n"+dropped.SQL, "\n") {
					cli.Printf(w, "%s\n", line)
				}
			})
		},
	}
}
