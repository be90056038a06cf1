package cluster

import (
	"cmp"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
)

// UpgradeJSON is the document of `spex cluster upgrade`.
type UpgradeJSON struct {
	Releases     map[string][]string `json:"releases"`      // the names of the nodes, by the release that they run
	FeatureLevel uint32              `json:"feature_level"` // the feature level that the cluster uses
	KnownLevel   uint32              `json:"known_level"`   // the highest one that the responding node supports
	Finished     bool                `json:"finished"`      // the cluster uses that level
	Changed      bool                `json:"changed"`       // this call finished the upgrade
}

func newClusterUpgradeCommand(a *cli.App) *cobra.Command {
	var finish bool
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Show whether a rolling upgrade is finished, and finish it",
		Long: `Show which releases the nodes run, and whether the cluster still keeps to what the earlier
release knows. It does so until every node runs the new release, and, if the servers run
with --hold-upgrades, until 'spex cluster upgrade --finish'. Until then you can roll back: stop
the nodes one after another, and start the earlier release on the same data.`,
		Example: `  spex cluster upgrade
  spex cluster upgrade --finish`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				out := UpgradeJSON{Releases: map[string][]string{}}
				if finish {
					resp, err := c.FinishUpgrade(cmd.Context())
					if err != nil {
						return err
					}
					out.Changed = resp.GetChanged()
				}
				version, err := c.Version(cmd.Context())
				if err != nil {
					return err
				}
				status, err := c.Status(cmd.Context(), false)
				if err != nil {
					return err
				}
				for _, n := range status.GetNodes() {
					release := cmp.Or(n.GetVersion(), "unknown")
					out.Releases[release] = append(out.Releases[release], nodeLabel(n.GetId(), n.GetName()))
				}
				out.FeatureLevel, out.KnownLevel = status.GetFeatureLevel(), version.GetFeatureLevel()
				out.Finished = out.FeatureLevel >= out.KnownLevel
				return a.Emit(out, func(w io.Writer, p cli.Painter) { drawUpgrade(w, p, out) })
			})
		},
	}
	cmd.Flags().BoolVar(&finish, "finish", false, "use everything that the new release knows; no rollback is possible afterwards")
	return cmd
}

func drawUpgrade(w io.Writer, p cli.Painter, u UpgradeJSON) {
	t := cli.NewTable("RELEASE", "NODES")
	for _, release := range slices.Sorted(maps.Keys(u.Releases)) {
		t.Row(release, strings.Join(u.Releases[release], ", "))
	}
	t.Write(w, p)
	switch {
	case u.Changed:
		cli.Printf(w, "The upgrade is finished: the cluster has feature level %d. Servers of earlier releases can no longer take part.\n", u.FeatureLevel)
	case u.Finished:
		cli.Printf(w, "No upgrade is under way: the cluster has feature level %d, the newest of this release.\n", u.FeatureLevel)
	default:
		cli.Printf(w, "The cluster has feature level %d, and this release knows level %d. Servers of the earlier release can still take part.\n", u.FeatureLevel, u.KnownLevel)
		cli.Printf(w, "When every node runs the new release, 'spex cluster upgrade --finish' ends that.\n")
	}
}
