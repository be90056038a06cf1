// Package cluster has the commands for the operators of a cluster: spex cluster, with its
// health, placement and settings, and spex recover.
package cluster

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// NewCommand returns the command spex cluster with its subcommands.
func NewCommand(a *cli.App) *cobra.Command {
	return cli.GroupCommand(&cobra.Command{
		Use:   "cluster COMMAND",
		Short: "Inspect the cluster, change its settings, and move replicas and leaders",
	}, newClusterStatusCommand(a), newClusterSettingsCommand(a), newClusterPlanCommand(a), newClusterShardsCommand(a), newClusterDrainCommand(a), newClusterActivateCommand(a),
		newClusterDecommissionCommand(a), newClusterShrinkCommand(a), newClusterRemoveCommand(a), newClusterTransferCommand(a),
		newClusterPauseCommand(a), newClusterResumeCommand(a), newClusterPlacementCommand(a), newClusterUpgradeCommand(a))
}

func newClusterStatusCommand(a *cli.App) *cobra.Command {
	var hash, check bool
	var wait waiter
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show nodes, shards, leaders, terms, applied indexes and lag",
		Long: `Show the nodes of the cluster and its Raft groups: the catalog and the shards with
their leader, term, applied index, and how many entries each replica lags behind.
It also says when the cluster needs more shards for its nodes, and which zones it cannot
lose. Neither counts against its health.

--state-hash makes every replica compute a hash of its state, which costs a walk
over all of it. Replicas with the same index must have the same hash.
A replica that has not responded in time is shown as unreachable: give a longer
--timeout where states are large.

With --check the exit status is 1 when the cluster is not healthy, for example for a
monitor. --wait waits until it is healthy, for example between the restarts of two nodes.
It also ends when a restore is all that the cluster still needs.`,
		Example: `  spex cluster status
  spex cluster status --check
  spex cluster status --wait --within 5m`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := wait.check(); err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				var resp *spexv1.GetStatusResponse
				var err error
				if wait.wait { // a later status may catch a leadership on its way
					resp, err = wait.healthy(cmd.Context(), a, c)
				}
				if err == nil && (resp == nil || hash) {
					resp, err = c.Status(cmd.Context(), hash)
				}
				if err != nil {
					return err
				}
				out := statusToJSON(resp)
				if err := a.Emit(out, func(w io.Writer, p cli.Painter) { drawStatus(w, p, out, hash) }); err != nil {
					return err
				}
				if check && !out.Healthy {
					return cli.AnswerNo("the cluster is not healthy: %s", firstProblem(out.Problems))
				}
				return nil
			})
		},
	}
	cmd.Flags().BoolVar(&check, "check", false, "exit with status 1 when the cluster is not healthy")
	cmd.Flags().BoolVar(&hash, "state-hash", false, "show the state hash of every replica")
	wait.flags(cmd, "wait until the cluster is healthy")
	return cmd
}

// hashConflict finds two replicas that have different hashes at the same index.
func hashConflict(g shardJSON) (a, b replicaJSON, differ bool) {
	seen := map[uint64]replicaJSON{}
	for _, r := range g.Replicas {
		if r.StateHash == "" {
			continue
		}
		if other, ok := seen[r.StateHashIndex]; ok && other.StateHash != r.StateHash {
			return other, r, true
		}
		seen[r.StateHashIndex] = r
	}
	return a, b, false
}

func drawStatus(w io.Writer, p cli.Painter, s StatusJSON, hash bool) {
	s = s.withoutSharedNames()
	name := s.ClusterName
	if name == "" {
		name = "cluster"
	}
	cli.Printf(w, "%s  %s, feature level %d\n\n", p.Paint(cli.Header, name), s.ClusterID, s.FeatureLevel)
	drawNodes(w, p, s.Nodes)
	cli.Println(w, "")
	drawGroups(w, p, append([]shardJSON{s.Catalog}, s.Shards...))
	if hash {
		cli.Println(w, "")
		drawHashes(w, p, append([]shardJSON{s.Catalog}, s.Shards...))
	}
	cli.Println(w, "")
	if s.Paused {
		cli.Printf(w, "%s: replicas and leaders stay where they are until 'spex cluster resume'.\n", p.Paint(cli.Warn, "Paused"))
	}
	drawActivities(w, s.Shards)
	drawSplitWait(w, p, s.SplitWait)
	drawNotifications(w, p, s)
	drawZones(w, p, s)
	drawShardAdvice(w, p, s.ShardAdvice)
	if s.Healthy {
		cli.Printf(w, "%s: %s, %s, each with a leader.\n", p.Paint(cli.Good, "Healthy"),
			cli.Plural(len(s.Nodes), "node"), cli.Plural(len(s.Shards), "shard"))
		return
	}
	cli.Printf(w, "%s\n", p.Paint(cli.Bad, "Not healthy:"))
	for _, problem := range s.Problems {
		cli.Printf(w, "  %s\n", problem)
	}
}

func drawNodes(w io.Writer, p cli.Painter, nodes []nodeJSON) {
	columns := []string{"NODE", "CLIENTS", "PEERS", "STATE", "REPLICAS", "LEADS", "CATALOG", "VERSION"}
	if hasZones(nodes) {
		columns = append(columns, "ZONE")
	}
	t := cli.NewTable(columns...)
	for _, n := range nodes {
		state := cli.Cell{Text: n.Gossip, Style: cli.Good}
		switch {
		case !n.Reachable && n.Gossip == "alive":
			state = cli.Cell{Text: "alive, no answer", Style: cli.Bad}
		case !n.Reachable:
			state = cli.Cell{Text: n.Gossip, Style: cli.Bad}
		}
		if n.State != "active" {
			state.Text += ", " + n.State
			if state.Style == cli.Good {
				state.Style = cli.Warn
			}
		}
		catalog := "learner"
		if n.CatalogVoter {
			catalog = "voter"
		}
		row := []any{nodeLabel(n.ID, n.Name), n.ClientAddress, n.PeerAddress, state, n.Replicas, n.Leaders, catalog, n.Version, n.Zone}
		t.Row(row[:len(columns)]...)
	}
	t.Write(w, p)
}

func drawGroups(w io.Writer, p cli.Painter, groups []shardJSON) {
	t := cli.NewTable("SHARD", "LEADER", "TERM", "APPLIED", "LAG", "INSTANCES", "AWAITING", "SURVIVES", "REPLICAS")
	for _, g := range groups {
		leader := cli.Cell{Text: nodeLabel(g.Leader, g.LeaderName)}
		if g.Leader == "" {
			leader = cli.Cell{Text: "none", Style: cli.Bad}
		}
		var applied, lag uint64
		members := make([]string, len(g.Replicas))
		for i, r := range g.Replicas {
			applied, lag = max(applied, r.AppliedIndex), max(lag, r.Lag)
			members[i] = nodeLabel(r.NodeID, r.NodeName)
			switch {
			case r.State != "leader" && r.State != "follower":
				members[i] += " (" + r.State + ")"
			case r.Behind != "":
				members[i] += " (behind)"
			case !r.Voter && g.FailureTolerance != nil:
				members[i] += " (no vote)"
			}
		}
		survives := cli.Cell{}
		if g.FailureTolerance != nil {
			survives.Text = fmt.Sprint(max(*g.FailureTolerance, 0))
		}
		label := "catalog"
		if g.ID != 0 {
			label = fmt.Sprint(g.ID)
		}
		t.Row(label, leader, g.Term, applied, lag, g.Instances, g.Awaiting, survives, strings.Join(members, " "))
	}
	t.Write(w, p)
}

// drawActivities says how far the copies of shards are.
func drawActivities(w io.Writer, shards []shardJSON) {
	for _, g := range shards {
		for _, r := range g.Replicas {
			if r.Activity != "" {
				cli.Printf(w, "Shard %d on %s %s.\n", g.ID, nodeLabel(r.NodeID, r.NodeName), r.Activity)
			}
		}
	}
}

func drawHashes(w io.Writer, p cli.Painter, groups []shardJSON) {
	t := cli.NewTable("SHARD", "NODE", "INDEX", "STATE HASH")
	for _, g := range groups {
		for _, r := range g.Replicas {
			t.Row(groupLabel(g.ID), nodeLabel(r.NodeID, r.NodeName), r.StateHashIndex, r.StateHash)
		}
	}
	t.Write(w, p)
}

// nodeLabel returns the name of a node, or its id if it has no name.
func nodeLabel(id, name string) string {
	if name != "" {
		return name
	}
	return id
}

func groupLabel(id uint32) string {
	if id == 0 {
		return "catalog"
	}
	return fmt.Sprintf("shard %d", id)
}
