package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/feature"
)

// ResultJSON is a backup in JSON.
type ResultJSON struct {
	Path          string    `json:"path"`                     // the folder of the backup
	ClusterName   string    `json:"cluster_name"`             // the cluster that it comes from
	ClusterID     string    `json:"cluster_id"`               // the id of that cluster
	BeganAt       time.Time `json:"began_at"`                 // it has everything that was acknowledged before this time
	EndedAt       time.Time `json:"ended_at"`                 // when it was complete
	FeatureLevel  uint32    `json:"feature_level"`            // the feature level of that cluster
	Shards        int       `json:"shards"`                   // the number of its shards
	Instances     uint64    `json:"instances"`                // the number of instances
	Bytes         int64     `json:"bytes"`                    // the size
	Digest        string    `json:"digest"`                   // a hash of all instances, histories and requests, whatever the shards
	MissingShards []uint32  `json:"missing_shards,omitempty"` // the shards that a partial backup lacks
	Removed       []string  `json:"removed,omitempty"`        // the older backups that `create --keep` removed
	ChecksumsOnly bool      `json:"checksums_only,omitempty"` // `verify` has checked only sizes and checksums, since the backup needs a later release
}

func toJSON(s backup.Store, name string, m *backup.Manifest) ResultJSON {
	return ResultJSON{
		Path: s.String(name), ClusterName: m.ClusterName, ClusterID: m.ClusterID, BeganAt: m.BeganAt, EndedAt: m.EndedAt, FeatureLevel: m.FeatureLevel,
		Shards: len(m.Files) - 1, Instances: m.Instances, Bytes: m.Bytes(), Digest: m.Digest.String(),
		MissingShards: cli.MapSlice(m.Missing, func(lacks backup.Missing) uint32 { return lacks.Shard }),
	}
}

// lacks names the shards that a partial backup lacks. It returns "" for a whole one.
func (b ResultJSON) lacks() string {
	return strings.Join(cli.MapSlice(b.MissingShards, func(id uint32) string { return fmt.Sprint("shard ", id) }), ", ")
}

// places has the flags that say how to reach a place for backups.
type places struct{ iam bool }

func (p *places) flags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&p.iam, "s3-iam", false, "let the machine's role give the credentials for S3: this asks the cloud's metadata address")
}

func (p *places) open(a *cli.App, target string) (backup.Store, error) {
	if len(target) >= len(s3Scheme) && target[:len(s3Scheme)] == s3Scheme {
		return openBucket(a, target, p.iam)
	}
	return backup.Dir(target), nil
}

// find opens a backup: the one at the target, or the one below it that backup.Choose names.
func (p *places) find(ctx context.Context, a *cli.App, target string) (s backup.Store, name string, err error) {
	if s, err = p.open(a, target); err != nil {
		return nil, "", err
	}
	name, passed, err := backup.Choose(ctx, s)
	if passed > 0 {
		a.Notef("The newest backup with data there is %s. Passed over: %s of a cluster without data.", s.String(name), cli.Plural(passed, "later backup"))
	} else if name != "" {
		a.Notef("The newest backup there is %s.", s.String(name))
	}
	return s, name, err
}

// NewCommand returns the command spex backup.
func NewCommand(a *cli.App) *cobra.Command {
	return cli.GroupCommand(&cobra.Command{
		Use:   "backup COMMAND",
		Short: "Back up a running cluster, and check backups",
		Long: `Back up a running cluster into a directory or a bucket, and check backups. Each
backup is a folder of its own, named after the time when it began. 'spex restore'
puts it into another cluster.

TARGET is a directory, or s3://BUCKET/PREFIX. For S3 the usual variables count:
AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE and
AWS_SHARED_CREDENTIALS_FILE; AWS_REGION; and AWS_ENDPOINT_URL for other servers.
The credentials must allow listing, reading, writing and deleting below the prefix.
In S3, a shard may have at most 312 GiB: split a larger one.`,
	}, newCreateCommand(a), newVerifyCommand(a), newListCommand(a))
}

func newCreateCommand(a *cli.App) *cobra.Command {
	var p places
	var keep int
	var partial bool
	cmd := &cobra.Command{
		Use:   "create TARGET",
		Short: "Back up the cluster while it runs",
		Long: `Back up the cluster while it runs. The backup has everything that was
acknowledged before the command began, and some of what came later. Needs the
role backup, which operator and admin include. While a node sends a shard, it may
need twice the shard's disk space.

--keep counts and removes only backups of this cluster. Those of any other
cluster stay, also of the one that this cluster was restored from.

A backup fails if a shard does not respond. With --partial, it saves the other
shards, and names those that it lacks. A partial backup does not count as the
last backup in metrics, and --keep removes no whole backup for it.`,
		Example: "  spex backup create /var/backups/spex --keep 48\n  spex backup create s3://backups/spex",
		Args:    cli.ExactArgs("TARGET"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if keep < 0 {
				return cli.Usagef("--keep %d: give the number of backups to keep, or 0 for all", keep)
			}
			s, err := p.open(a, args[0])
			if err != nil {
				return err
			}
			ctx := cmd.Context()
			a.EndsSlowly("removing the unfinished backup", nil)
			return withClient(ctx, a, func(c *client.Client) error {
				now, err := view.ClusterClock(ctx, a, c) // --keep takes a backup that began a day before this one for abandoned
				if err != nil {
					return err
				}
				seen := startMeter(a, "backing up", 0)
				m, err := backup.CreateWith(ctx, c, s, backup.CreateOptions{Now: now, Progress: seen.add, Counted: seen.count, Partial: partial})
				seen.stop()
				if err != nil {
					return err
				}
				out := toJSON(s, m.Name, m)
				if len(m.Missing) > 0 {
					a.Warnf("the backup is partial: keep the older backups, and see 'spex cluster status'")
				} else if _, err := c.RecordBackup(ctx, m.BeganAt, m.Instances, uint64(m.Bytes())); err != nil {
					a.Notef("The backup is complete, but the cluster could not record that: %v", err)
				}
				var failed error
				if keep > 0 {
					var removed []string
					removed, failed = backup.PruneCluster(ctx, s, m.ClusterID, keep)
					for _, name := range removed {
						out.Removed = append(out.Removed, s.String(name))
					}
					if failed != nil {
						failed = fmt.Errorf("the backup is complete, but older ones could not be removed: %w", failed)
					}
				}
				if err := a.Emit(out, func(w io.Writer, _ cli.Painter) { draw(w, "Backed up", out) }); err != nil {
					return err
				}
				return failed
			})
		},
	}
	cmd.Flags().IntVar(&keep, "keep", 0, "then remove the oldest backups of this cluster until this `number` is left; 0 keeps all")
	cmd.Flags().BoolVar(&partial, "partial", false, "leave out the shards that do not respond, instead of failing")
	p.flags(cmd)
	return cmd
}

func draw(w io.Writer, what string, b ResultJSON) {
	cli.Printf(w, "%s %d instances of the cluster %s, %s in %d shards: %s\n", what, b.Instances, b.ClusterName, showBytes(b.Bytes), b.Shards, b.Path)
	if b.lacks() != "" {
		cli.Printf(w, "This backup lacks %s.\n", b.lacks())
	}
	for _, old := range b.Removed {
		cli.Printf(w, "Removed %s\n", old)
	}
}

func newVerifyCommand(a *cli.App) *cobra.Command {
	var p places
	cmd := &cobra.Command{
		Use:   "verify BACKUP",
		Short: "Check every byte of a backup, and that a cluster could load it",
		Long: `Check every byte of a backup, that no file is missing or foreign, that it has each
slot exactly once, and that a cluster could load all states. BACKUP is the folder
of a backup, or a TARGET: then the backup is checked that 'spex restore TARGET'
would take. The command asks no cluster.

In a backup that needs a later release, the command checks only the sizes and
checksums of the files. If they hold, it says that it checked no more, and exits
with 0.`,
		Example: "  spex backup verify /var/backups/spex",
		Args:    cli.ExactArgs("BACKUP"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, name, err := p.find(cmd.Context(), a, args[0])
			if endsVerify(err) {
				return err
			}
			m, _, err := backup.ReadManifest(cmd.Context(), s, name)
			if endsVerify(err) {
				return err
			}
			seen := startMeter(a, "checking", m.Bytes())
			m, err = backup.Verify(cmd.Context(), s, name, seen.add)
			seen.stop()
			if endsVerify(err) {
				return err
			}
			out := toJSON(s, name, m)
			verdict := "The backup is whole:"
			switch {
			case err != nil:
				a.Warnf("only the checksums were checked, not that a cluster could load the backup: %v", err)
				out.ChecksumsOnly = true
				verdict = "The checksums hold, and nothing else was checked:"
			case len(m.Missing) > 0:
				verdict = "The partial backup is undamaged:"
			}
			return a.Emit(out, func(w io.Writer, _ cli.Painter) { draw(w, verdict, out) })
		},
	}
	p.flags(cmd)
	return cmd
}

// endsVerify reports whether an error makes verify fail. The checksums of a backup can be checked although it needs a later release.
func endsVerify(err error) bool { return err != nil && !errors.Is(err, feature.ErrNewerBackup) }

func newListCommand(a *cli.App) *cobra.Command {
	var p places
	cmd := &cobra.Command{
		Use:     "list TARGET",
		Short:   "List the finished backups of a directory or a bucket",
		Example: "  spex backup list s3://backups/spex",
		Args:    cli.ExactArgs("TARGET"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := p.open(a, args[0])
			if err != nil {
				return err
			}
			names, err := backup.Names(cmd.Context(), s)
			if err != nil {
				return err
			}
			list := []ResultJSON{}
			var damaged error
			for _, name := range names {
				m, _, err := backup.ReadManifest(cmd.Context(), s, name)
				if err != nil {
					damaged = errors.Join(damaged, err)
					continue
				}
				list = append(list, toJSON(s, name, m))
			}
			return errors.Join(damaged, a.Emit(list, func(w io.Writer, p cli.Painter) {
				if len(list) == 0 {
					cli.Println(w, "No backups.")
					return
				}
				t := cli.NewTable("BEGAN", "CLUSTER", "CLUSTER ID", "INSTANCES", "SIZE", "PATH")
				for _, b := range list {
					t.Row(cli.ShowSecond(b.BeganAt), b.ClusterName, b.ClusterID, b.Instances, showBytes(b.Bytes), b.Path)
				}
				t.Write(w, p)
				for _, b := range list {
					if b.lacks() != "" {
						cli.Printf(w, "%s is partial: it lacks %s.\n", b.Path, b.lacks())
					}
				}
			}))
		},
	}
	p.flags(cmd)
	return cmd
}

// withClient runs body with a client whose attempts may take as long as a busy cluster needs.
func withClient(ctx context.Context, a *cli.App, body func(c *client.Client) error) error {
	return a.WithQuietClient(ctx, max(a.Options.Timeout, 30*time.Second), body)
}

// showBytes returns a size for people.
func showBytes(n int64) string {
	if n < 10<<20 {
		return fmt.Sprintf("%d KiB", (n+1023)>>10)
	}
	return fmt.Sprintf("%d MiB", n>>20)
}
