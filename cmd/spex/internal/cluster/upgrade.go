package cluster

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// UpgradeJSON is the document of `spex cluster upgrade`.
type UpgradeJSON struct {
	Releases     map[string][]string `json:"releases"`      // the names of the nodes, by the release that they run
	FeatureLevel uint32              `json:"feature_level"` // the feature level that the cluster uses
	KnownLevel   uint32              `json:"known_level"`   // the highest one that the responding node supports
	Finished     bool                `json:"finished"`      // no node is known to support a higher level than the cluster uses
	Changed      bool                `json:"changed"`       // this call finished the upgrade
	Nodes        []upgradeNodeJSON   `json:"nodes"`         // the members
}

// upgradeNodeJSON is what one node runs.
type upgradeNodeJSON struct {
	ID         string `json:"id"`          // the id of the node
	Name       string `json:"name"`        // its name, or its id if another node has that name too
	Release    string `json:"release"`     // `unknown` if it does not respond
	KnownLevel uint32 `json:"known_level"` // the highest feature level that it supports; 0 if unknown
}

func newClusterUpgradeCommand(a *cli.App) *cobra.Command {
	var finish bool
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Show whether a rolling upgrade is finished, and finish it",
		Long: `Show the release and the feature level of each node, and whether the cluster still keeps to
what the earlier release knows.

It does so until every node runs the new release, and, if the servers run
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
				out.Nodes = upgradeNodes(status)
				for _, n := range out.Nodes {
					out.Releases[n.Release] = append(out.Releases[n.Release], n.Name)
				}
				out.FeatureLevel, out.KnownLevel = status.GetFeatureLevel(), version.GetFeatureLevel()
				out.Finished = out.FeatureLevel >= out.highestLevel()
				if finish && !out.Finished { // a node of the earlier release has responded, and knows no higher level
					return fmt.Errorf("the upgrade is not finished: the cluster has feature level %d, and only some nodes know level %d: upgrade the others first ('spex cluster upgrade' shows which)",
						out.FeatureLevel, out.highestLevel())
				}
				return a.Emit(out, func(w io.Writer, p cli.Painter) { drawUpgrade(w, p, out) })
			})
		},
	}
	cmd.Flags().BoolVar(&finish, "finish", false, "use everything that the new release knows; no rollback is possible afterwards")
	return cmd
}

// upgradeNodes describes the nodes.
func upgradeNodes(s *spexv1.GetStatusResponse) []upgradeNodeJSON {
	nodes := make([]upgradeNodeJSON, len(s.GetNodes()))
	for i, n := range s.GetNodes() {
		nodes[i] = upgradeNodeJSON{ID: n.GetId(), Name: labelOf(s, n.GetId()), Release: cmp.Or(n.GetVersion(), "unknown"), KnownLevel: n.GetFeatureLevel()}
	}
	return nodes
}

func (u UpgradeJSON) highestLevel() uint32 {
	level := u.KnownLevel
	for _, n := range u.Nodes {
		level = max(level, n.KnownLevel)
	}
	return level
}

func drawUpgrade(w io.Writer, p cli.Painter, u UpgradeJSON) {
	t := cli.NewTable("NODE", "RELEASE", "KNOWS LEVEL")
	for _, n := range u.Nodes {
		level := "unknown"
		if n.KnownLevel > 0 {
			level = fmt.Sprint(n.KnownLevel)
		}
		t.Row(n.Name, n.Release, level)
	}
	t.Write(w, p)
	switch {
	case u.Changed:
		cli.Printf(w, "The upgrade is finished: the cluster has feature level %d. Servers of earlier releases can no longer take part.\n", u.FeatureLevel)
	case u.Finished && slices.ContainsFunc(u.Nodes, func(n upgradeNodeJSON) bool { return n.KnownLevel == 0 }):
		cli.Printf(w, "The cluster has feature level %d. An upgrade may be under way: ask a node whose level is unknown, with --addr.\n", u.FeatureLevel)
	case u.Finished && len(u.Releases) > 1:
		cli.Printf(w, "The cluster has feature level %d, the newest that its nodes know. Not all of them report the same release.\n", u.FeatureLevel)
	case u.Finished:
		cli.Printf(w, "No upgrade is under way: the cluster has feature level %d, the newest of this release.\n", u.FeatureLevel)
	default:
		cli.Printf(w, "The cluster has feature level %d, and its newest node knows level %d. Servers of the earlier release can still take part.\n", u.FeatureLevel, u.highestLevel())
		cli.Printf(w, "When every node runs the new release, 'spex cluster upgrade --finish' ends that.\n")
	}
}
