package backup

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/backup"
	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
)

// RestoreJSON is the result of a restore.
type RestoreJSON struct {
	ResultJSON
	Cancelled bool `json:"cancelled,omitempty"` // `--cancel` has dropped an unfinished restore
}

// NewRestoreCommand returns the command spex restore.
func NewRestoreCommand(a *cli.App) *cobra.Command {
	var p places
	var tokens, cancel bool
	cmd := &cobra.Command{
		Use:   "restore BACKUP",
		Short: "Restore a backup into a fresh cluster",
		Long: `Restore a backup into a running cluster without specifications and instances. It
may have any number of nodes and shards. BACKUP is the folder of a backup, or a
TARGET of 'spex backup create': then the newest backup is restored that another
cluster took.

Programs are refused until everything is restored and compared with the backup.
If the command is interrupted, run it again. Timeouts count from the restore. The
cluster keeps its own id, nodes and tokens. Needs the role admin.`,
		Example: "  spex restore /var/backups/spex\n  spex restore s3://backups/spex/20261224T031500.250000Z --tokens",
		Args:    cli.RangeArgs(0, "BACKUP"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			if cancel == (len(args) == 1) {
				return cli.Usagef("name the BACKUP to restore, or use --cancel to drop what an unfinished restore has left")
			}
			if cancel {
				return withClient(ctx, a, func(c *client.Client) error {
					done, err := backup.Cancel(ctx, c)
					if err != nil {
						return err
					}
					return a.Emit(RestoreJSON{Cancelled: done}, func(w io.Writer, _ cli.Painter) {
						if done {
							cli.Println(w, "The restore is cancelled, and the cluster is empty.")
							return
						}
						cli.Println(w, "No restore is under way: nothing has changed.")
					})
				})
			}
			return withClient(ctx, a, func(c *client.Client) error {
				status, err := c.Status(ctx, false)
				if err != nil {
					return err
				}
				s, name, err := p.find(ctx, a, args[0], status.GetClusterId())
				if err != nil {
					return err
				}
				var seen counter
				bar := a.StartProgress(seen.line("restoring"))
				m, err := backup.Restore(ctx, c, s, name, backup.RestoreOptions{Tokens: tokens, Progress: seen.add})
				bar.Stop()
				if err != nil {
					return err
				}
				out := RestoreJSON{ResultJSON: toJSON(s, name, m)}
				return a.Emit(out, func(w io.Writer, _ cli.Painter) { draw(w, "Restored", out.ResultJSON) })
			})
		},
	}
	f := cmd.Flags()
	f.BoolVar(&tokens, "tokens", false, "restore the tokens, and the grants of certificates, too")
	f.BoolVar(&cancel, "cancel", false, "drop what an unfinished restore has left: the cluster is fresh again then")
	p.flags(cmd)
	return cmd
}
