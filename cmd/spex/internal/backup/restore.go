package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/backup"
)

// RestoreJSON is the result of a restore.
type RestoreJSON struct {
	ResultJSON
	Cancelled    bool   `json:"cancelled,omitempty"`     // `--cancel` has dropped an unfinished restore
	StartedEmpty bool   `json:"started_empty,omitempty"` // `--start-empty` has ended the wait for a restore
	Outdated     uint64 `json:"outdated,omitempty"`      // further instances, which `--missing-from` has taken from older backups
}

// NewRestoreCommand returns the command spex restore.
func NewRestoreCommand(a *cli.App) *cobra.Command {
	var p places
	var opts backup.RestoreOptions
	var cancel, empty bool
	var older, outdated string
	cmd := &cobra.Command{
		Use:   "restore BACKUP",
		Short: "Restore a backup into a fresh cluster",
		Long: `Restore a backup into a running cluster without specifications and instances. It
may have any number of nodes and shards. Start its nodes with --await-restore,
so that programs wait until the data is there.

BACKUP is the folder of a backup, or a TARGET of 'spex backup create': then the
newest backup is restored, but none of a cluster that never had data. If the
TARGET has backups of unrelated clusters, the command asks for a name.

Programs are refused until everything is restored and compared with the backup.
If the command is interrupted, run it again. The cluster keeps its own id, nodes
and tokens. A node needs free disk space of up to twice the size of its shards in
the backup. Needs the role admin.

The deadlines of rules and the 'timeouts' of states keep their original times.
Pruning counts from the restore. So does transition_timeout, except after a step
with an old event time, and in a specification that uses 'in'.

The steps since the backup are missing. Spex assumes so for each instance that was
under way, and what a missing step could explain is unchecked. For a planned move,
stop all senders before the backup, and restore with --nothing-lost. For a backup
from below feature level 11, Spex assumes missing steps only with --steps-lost.

A partial backup needs --missing-from or --missing-empty for the shards that it
lacks. 'spex deviations' then lists the loss as not checked. With --nothing-lost,
Spex assumes missing steps only for the instances of these shards.

If 'spex cluster status' said that the time in the Raft log is ahead of the
cluster's clock, correct the clocks, and restore with --reset-time. What was stored
in the future then counts as stored now, and its deadlines count from now.

The whole procedure is in docs/runbook.md#the-cluster-is-lost.`,
		Example: "  spex restore /var/backups/spex\n  spex restore s3://backups/spex/20261224T031500.250000Z --tokens",
		Args:    cli.RangeArgs(0, "BACKUP"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			if cancel && empty || (cancel || empty) == (len(args) == 1) {
				return cli.Usagef("name the BACKUP to restore, or use --cancel to drop what an unfinished restore has left, or --start-empty to do without a backup")
			}
			return withClient(ctx, a, func(c *client.Client) error {
				status, err := c.Status(ctx, false)
				switch {
				case err != nil:
					return err
				case cancel:
					return cancelRestore(ctx, a, c, status.GetAwaitingRestore())
				case empty:
					return startEmpty(ctx, a, c)
				}
				s, name, err := p.find(ctx, a, args[0])
				if err != nil {
					return err
				}
				if older != "" {
					opts.MissingFrom, err = p.open(a, older)
					if err != nil {
						return err
					}
				}
				return restore(ctx, a, c, s, name, opts, outdated)
			})
		},
	}
	f := cmd.Flags()
	f.BoolVar(&opts.Tokens, "tokens", false, "restore the tokens, and the grants of certificates, too")
	f.BoolVar(&opts.Force, "force", false, "restore although a node lacks the room, or --reset-time could let a retry count twice")
	f.BoolVar(&opts.ResetTime, "reset-time", false, "set times that lie in the future back to now, after the clocks were ahead")
	f.BoolVar(&opts.NothingLost, "nothing-lost", false, "assume that no step is missing, since all senders had stopped before the backup")
	f.BoolVar(&opts.StepsLost, "steps-lost", false, "assume missing steps also for a backup from below feature level 11")
	f.StringVar(&older, "missing-from", "", "take the shards that a partial backup lacks from the newest older backup at this `place` that has them")
	f.BoolVar(&opts.MissingEmpty, "missing-empty", false, "let the shards that a partial backup lacks begin empty, unless --missing-from has them")
	f.StringVar(&outdated, "outdated", "", "write the instances that come from an older backup to this `file`, as JSON Lines")
	f.BoolVar(&cancel, "cancel", false, "drop what an unfinished restore has left: the cluster is fresh again then")
	f.BoolVar(&empty, "start-empty", false, "restore nothing, and let a cluster with --await-restore serve")
	p.flags(cmd)
	return cmd
}

func restore(ctx context.Context, a *cli.App, c *client.Client, s backup.Store, name string, opts backup.RestoreOptions, outdatedFile string) error {
	list := io.Discard
	if outdatedFile != "" {
		file, err := os.OpenFile(outdatedFile, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
		if err != nil {
			return fmt.Errorf("--outdated: %w", err)
		}
		defer file.Close()
		list = file
	}
	var out RestoreJSON
	lines := json.NewEncoder(list)
	opts.Outdated = func(in backup.Outdated) error {
		out.Outdated++
		return lines.Encode(in)
	}
	seen := startMeter(a, "restoring", 0)
	opts.Progress, opts.Stage, opts.Warn = seen.add, seen.stage, seen.warn
	m, err := backup.Restore(ctx, c, s, name, opts)
	seen.stop()
	if err != nil {
		return err
	}
	out.ResultJSON = toJSON(s, name, m)
	return a.Emit(out, func(w io.Writer, _ cli.Painter) {
		draw(w, "Restored", out.ResultJSON)
		if len(m.Missing) > 0 {
			cli.Printf(w, "Restored %d more instances from older backups. 'spex deviations' lists the loss.\n", out.Outdated)
		}
	})
}

func cancelRestore(ctx context.Context, a *cli.App, c *client.Client, awaiting bool) error {
	done, err := backup.Cancel(ctx, c)
	if err != nil {
		return err
	}
	return a.Emit(RestoreJSON{Cancelled: done}, func(w io.Writer, _ cli.Painter) {
		if done {
			cli.Println(w, "The restore is cancelled, and the cluster is empty.")
		} else {
			cli.Println(w, "No restore is under way: nothing has changed.")
		}
		if awaiting {
			cli.Println(w, "The cluster still waits for a restore. 'spex restore --start-empty' lets it serve without one.")
		}
	})
}

func startEmpty(ctx context.Context, a *cli.App, c *client.Client) error {
	done, err := backup.StartEmpty(ctx, c)
	if err != nil {
		return err
	}
	return a.Emit(RestoreJSON{StartedEmpty: done}, func(w io.Writer, _ cli.Painter) {
		if done {
			cli.Println(w, "The cluster serves, and is empty.")
		} else {
			cli.Println(w, "The cluster does not wait for a restore: nothing has changed.")
		}
	})
}
