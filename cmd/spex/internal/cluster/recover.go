package cluster

import (
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/shard/store"
)

// RecoverJSON is the document of recover: what it did, or would do.
type RecoverJSON struct {
	NodeID string             `json:"node_id"` // the node of the data directory
	Done   bool               `json:"done"`    // false for a dry run, which changes nothing
	Groups []recoverGroupJSON `json:"groups"`  // the groups that were recovered, or would be
}

// recoverGroupJSON is one Raft group; id 0 is the catalog.
type recoverGroupJSON struct {
	ID            uint32   `json:"id"`             // 0 is the catalog
	Voters        []string `json:"voters"`         // the voters before
	LastTerm      uint64   `json:"last_term"`      // the last term of the log on this node
	LastIndex     uint64   `json:"last_index"`     // its last index
	SnapshotIndex uint64   `json:"snapshot_index"` // the end of its newest snapshot
}

// NewRecoverCommand returns the command spex recover.
func NewRecoverCommand(a *cli.App) *cobra.Command {
	var dir string
	var groups []uint
	var all, accept bool
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover groups that have lost the majority of their voters, on a stopped node",
		Long: `Make a stopped node the only voter of shards, or of the catalog, that have lost the
majority of their voters PERMANENTLY: their disks are gone and will not come back.

THIS CAN LOSE ACKNOWLEDGED STEPS: those that only the lost nodes had. Steps that were
never acknowledged may appear. If a lost node comes back afterwards with its old
data, or if this is done on two nodes for one group, the group exists twice.

A recovered shard counts as restored: 'spex deviations' lists the loss, and Spex assumes
missing steps for the instances that were under way. Run the command as the user of
'spex server'.

Without --accept-data-loss nothing is changed: the command only reports what it found. Run
it on every node that is left, and recover each group on the one node whose last
term, and then last index, is highest. That run also reads all instances, and refuses
a shard whose files are damaged.

If the last replica is refused only because its Raft log was truncated, move raft/marks
out of the data directory. The node then stops checking its groups for truncation, and
recovery uses what is left.

The steps are in docs/runbook.md#a-shard-has-lost-its-quorum.`,
		Example: `  spex recover --data-dir /var/lib/spex --all
  spex recover --data-dir /var/lib/spex --group 0,3 --accept-data-loss`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.EndsSlowly("finishing the change of the data directory", nil)
			switch {
			case dir == "":
				return cli.Usagef("--data-dir is missing: name the data directory of a node that does not run")
			case all == (len(groups) > 0):
				return cli.Usagef("name the groups with --group (0 is the catalog), or use --all")
			}
			o := cluster.RecoverOptions{Dir: dir, Dry: !accept, Logger: slog.New(slog.NewTextHandler(a.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))}
			for _, g := range groups {
				o.Groups = append(o.Groups, uint32(g))
			}
			id, done, err := cluster.RecoverGroups(o)
			if len(done) > 0 || err == nil {
				out := recoverToJSON(id, accept, done)
				if emitErr := a.Emit(out, func(w io.Writer, p cli.Painter) { drawRecovery(w, p, out) }); err == nil {
					err = emitErr
				}
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&dir, "data-dir", "", "data `directory` of a node that does not run")
	f.UintSliceVar(&groups, "group", nil, "`numbers` of shards, comma separated; 0 is the catalog")
	f.BoolVar(&all, "all", false, "all groups of the node that have other voters")
	f.BoolVar(&accept, "accept-data-loss", false, "recover the groups; without this flag nothing is changed")
	return cmd
}

func recoverToJSON(id string, done bool, list []*store.Recovery) RecoverJSON {
	out := RecoverJSON{NodeID: id, Done: done, Groups: []recoverGroupJSON{}}
	for _, r := range list {
		out.Groups = append(out.Groups, recoverGroupJSON{ID: r.Group, Voters: r.Voters, LastTerm: r.LastTerm, LastIndex: r.LastIndex, SnapshotIndex: r.SnapshotIndex})
	}
	return out
}

func drawRecovery(w io.Writer, p cli.Painter, r RecoverJSON) {
	if len(r.Groups) == 0 {
		cli.Printf(w, "No group on node %s has other voters: there is nothing to recover.\n", r.NodeID)
		return
	}
	t := cli.NewTable("GROUP", "LAST TERM", "LAST INDEX", "SNAPSHOT", "VOTERS UNTIL NOW")
	for _, g := range r.Groups {
		t.Row(groupLabel(g.ID), g.LastTerm, g.LastIndex, g.SnapshotIndex, strings.Join(g.Voters, " "))
	}
	t.Write(w, p)
	if r.Done {
		cli.Printf(w, "\n%s of these groups now. When every group that lost its majority is recovered,\n"+
			"start all remaining nodes. Never start the lost nodes with their old data again.\n",
			p.Paint(cli.Bad, fmt.Sprintf("Node %s is the only voter", r.NodeID)))
		return
	}
	cli.Printf(w, "\nNothing was changed. With --accept-data-loss node %s becomes the only voter of these groups,\n"+
		"and %s. Compare the last term and index with the other nodes that are left first.\n",
		r.NodeID, p.Paint(cli.Bad, "steps that only the lost voters have are lost for good"))
}
