package cluster

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func newClusterDrainCommand(a *cli.App) *cobra.Command {
	wait := waiter{done: "leads nothing"}
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move the leaderships away from a node before maintenance",
		Long: `Move all leaderships away from NODE, an id or a name. The node keeps its replicas, gets
no new ones, and leads nothing until 'spex cluster activate NODE', even after a restart.
Clients of the shards that it led notice a short pause. A drained node can still win an
election, and then leads until an active node can take over.

A server that is stopped with SIGTERM transfers its leaderships itself. Drain a node
that you will restart several times, or that should lead nothing for a while.`,
		Example: `  spex cluster drain n2 --wait
  spex cluster activate n2`,
		Args: oneNode,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				return changeNodeState(cmd.Context(), a, c, args[0], spexv1.NodeState_NODE_STATE_DRAINING, wait)
			})
		},
	}
	wait.flags(cmd, "wait until the node leads nothing")
	return cmd
}

func newClusterActivateCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "activate NODE",
		Short: "Return a drained or leaving node to service",
		Long: `Return NODE, an id or a name, to service: it leads its share of the shards, and gets its
share of the replicas. This ends 'spex cluster drain'. It also cancels 'spex cluster
decommission' and 'spex cluster remove', as long as the cluster has not forgotten the node.`,
		Args: oneNode,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				return changeNodeState(cmd.Context(), a, c, args[0], spexv1.NodeState_NODE_STATE_ACTIVE, waiter{})
			})
		},
	}
}

func newClusterDecommissionCommand(a *cli.App) *cobra.Command {
	wait := waiter{done: "is forgotten"}
	var fewer bool
	var sure consent
	cmd := &cobra.Command{
		Use:   "decommission NODE",
		Short: "Move everything away from a node, and forget it",
		Long: `Move all replicas of NODE, an id or a name, to other nodes, one after another and never
with fewer copies than before; then forget the node. After that you may stop its server
and delete its data directory. The node must run until then: remove a lost node with
'spex cluster remove'.

If there are fewer other nodes than each shard should have replicas, the shards would
lose a replica. The command refuses that without --fewer-replicas; add a node first.`,
		Example: `  spex cluster decommission n2 --wait`,
		Args:    oneNode,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				if err := checkDecommission(cmd.Context(), c, args[0], fewer); err != nil {
					return err
				}
				if err := sure.ask(cmd.Context(), a, c, without(args[0])); err != nil {
					return err
				}
				return changeNodeState(cmd.Context(), a, c, args[0], spexv1.NodeState_NODE_STATE_DECOMMISSIONING, wait)
			})
		},
	}
	wait.flags(cmd, "wait until the node holds nothing and is forgotten")
	sure.flags(cmd)
	cmd.Flags().BoolVar(&fewer, "fewer-replicas", false, "go ahead even if the shards then have fewer replicas than they should")
	return cmd
}

func newClusterRemoveCommand(a *cli.App) *cobra.Command {
	wait := waiter{done: "is forgotten"}
	var sure consent
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Replace a lost node at once, and forget it",
		Long: `Declare that NODE, an id or a name, is lost permanently: the cluster replaces its replicas
on other nodes at once, and forgets the node. Without this command the cluster replaces
them only after the node has been silent for the time that 'spex cluster placement' shows,
and the node can still come back.

The cluster never lets a removed node in again: delete its data directory before you
start a server there, which then joins as a new node. The command does not remove a node
that still responds; use 'spex cluster decommission' for that. Of two nodes with the
same name, it removes the one that does not respond.

The command does not repair a shard that has lost the majority of its replicas: such a
shard stays as it is.`,
		Example: `  spex cluster remove n3 --wait`,
		Args:    oneNode,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				node, err := checkRemove(cmd.Context(), c, args[0])
				if err != nil {
					return err
				}
				if err := sure.ask(cmd.Context(), a, c, without(node)); err != nil {
					return err
				}
				return changeNodeState(cmd.Context(), a, c, node, spexv1.NodeState_NODE_STATE_REMOVED, wait)
			})
		},
	}
	wait.flags(cmd, "wait until the node is replaced and forgotten")
	sure.flags(cmd)
	return cmd
}

func newClusterTransferCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "transfer SHARD [NODE]",
		Short: "Move the leadership of a shard",
		Long: `Move the leadership of SHARD, a number or "catalog", to NODE, an id or a name. NODE must
have a vote in SHARD. Without NODE the present leader chooses. Unless the placement is
paused, the cluster then spreads the leaders evenly again, which may undo the transfer.`,
		Example: `  spex cluster transfer 3 n2
  spex cluster transfer catalog`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > 2 {
				return cli.Usagef("give a SHARD, and a NODE if you want to choose its new leader")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			shard, err := parseShard(args[0])
			if err != nil {
				return err
			}
			node := strings.Join(args[1:], "")
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp, err := c.TransferLeadership(cmd.Context(), shard, node)
				if err != nil {
					return err
				}
				out := TransferJSON{Shard: shard, From: resp.GetFrom(), To: resp.GetTo()}
				return a.Emit(out, func(w io.Writer, _ cli.Painter) {
					if out.From == out.To {
						cli.Printf(w, "%s was already led by %s.\n", groupLabel(shard), gossip.NodeName(out.To))
						return
					}
					cli.Printf(w, "%s is now led by %s, and was led by %s before.\n", groupLabel(shard), gossip.NodeName(out.To), gossip.NodeName(out.From))
				})
			})
		},
	}
}

// parseShard reads the number of a shard, or "catalog".
func parseShard(s string) (uint32, error) {
	if s == "catalog" {
		return 0, nil
	}
	n, err := strconv.ParseUint(s, 10, 32)
	if err != nil || n == 0 {
		return 0, cli.Usagef(`%q is not a shard: give its number, from 1, or "catalog"`, s)
	}
	return uint32(n), nil
}

func newClusterPauseCommand(a *cli.App) *cobra.Command {
	return newPauseCommand(a, true, &cobra.Command{
		Use:   "pause",
		Short: "Keep all replicas and leaders where they are",
		Long: `Keep the cluster from moving replicas and leaders until 'spex cluster resume': nodes
that join get no replicas, lost nodes are not replaced, and drains and decommissions
stand still. The cluster still finishes a change that has begun in a group. Elections
after failures continue.`,
	})
}

func newClusterResumeCommand(a *cli.App) *cobra.Command {
	return newPauseCommand(a, false, &cobra.Command{
		Use:   "resume",
		Short: "End 'spex cluster pause'",
		Long:  `Let the cluster move replicas and leaders to where they belong again.`,
	})
}

func newPauseCommand(a *cli.App, paused bool, cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return a.WithClient(cmd.Context(), func(c *client.Client) error {
			resp, err := c.SetPlacement(cmd.Context(), client.PlacementChange{Paused: &paused})
			if err != nil {
				return err
			}
			out := PauseJSON{Paused: paused, Changed: resp.GetChanged()}
			return a.Emit(out, func(w io.Writer, _ cli.Painter) {
				word, already := "goes on", ""
				if paused {
					word = "is paused"
				}
				if !out.Changed {
					already = ", as it was before"
				}
				cli.Printf(w, "The placement %s%s.\n", word, already)
			})
		})
	}
	return cmd
}

func newClusterPlacementCommand(a *cli.App) *cobra.Command {
	var deadAfter time.Duration
	var replicas uint32
	var sure consent
	cmd := &cobra.Command{
		Use:   "placement",
		Short: "Show and change the rules for placing replicas",
		Long: `Show how many replicas each shard should have, how long a node may be silent before its
replicas are replaced, and whether the placement is paused. The flags change the first two.
At a terminal the command asks before it lowers the number of replicas.`,
		Example: `  spex cluster placement
  spex cluster placement --dead-after 30m
  spex cluster placement --replicas 5`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var change client.PlacementChange
			if cmd.Flags().Changed("dead-after") {
				if deadAfter < 0 {
					return cli.Usagef("--dead-after must not be negative")
				}
				change.DeadAfter = &deadAfter
			}
			if cmd.Flags().Changed("replicas") {
				if replicas < 1 {
					return cli.Usagef("--replicas must be at least 1")
				}
				change.Replicas = &replicas
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				if change.Replicas != nil {
					if err := sure.ask(cmd.Context(), a, c, func(*spexv1.GetStatusResponse) int { return int(replicas) }); err != nil {
						return err
					}
				}
				changed := false
				if change != (client.PlacementChange{}) {
					resp, err := c.SetPlacement(cmd.Context(), change)
					if err != nil {
						return err
					}
					changed = resp.GetChanged()
				}
				plan, err := c.Plan(cmd.Context())
				if err != nil {
					return err
				}
				out := PlacementJSON{Paused: plan.GetPaused(), DeadAfter: plan.GetDeadAfter().AsDuration().String(), Replicas: plan.GetReplicas(), Changed: changed}
				return a.Emit(out, func(w io.Writer, p cli.Painter) {
					t := cli.NewTable("SETTING", "VALUE", "MEANING")
					t.Row("replicas", out.Replicas, "nodes that should hold each shard")
					t.Row("dead-after", out.DeadAfter, "silence after which the replicas of a node are replaced")
					t.Row("paused", out.Paused, "whether replicas and leaders stay where they are")
					t.Write(w, p)
				})
			})
		},
	}
	cli.DurationVar(cmd.Flags(), &deadAfter, "dead-after", 0, "replace the replicas of a node after this `time` of silence; 0 restores the default; if it is shorter than a restart, each restart copies data")
	cmd.Flags().Uint32Var(&replicas, "replicas", 0, "`number` of nodes that should hold each shard")
	sure.flags(cmd)
	return cmd
}

// oneNode requires exactly one argument, a node.
func oneNode(_ *cobra.Command, args []string) error {
	if len(args) != 1 || args[0] == "" {
		return cli.Usagef("give one NODE: its id, or its name; see 'spex cluster status'")
	}
	return nil
}

// changeNodeState changes the state of a node, waits if --wait is given, and prints the result.
func changeNodeState(ctx context.Context, a *cli.App, c *client.Client, node string, state spexv1.NodeState, wait waiter) error {
	if err := wait.check(); err != nil {
		return err
	}
	resp, err := c.SetNodeState(ctx, node, state)
	if err != nil {
		return err
	}
	out := NodeChangeJSON{NodeID: resp.GetNodeId(), NodeName: resp.GetNodeName(), State: stateName(state), Changed: resp.GetChanged()}
	wait.begun = true
	warnFewer(ctx, a, c, state)
	if wait.wait {
		if err := wait.until(ctx, a, c, out.NodeID, state); err != nil {
			return err
		}
		done := true
		out.Done = &done
	}
	return a.Emit(out, func(w io.Writer, p cli.Painter) {
		label := nodeLabel(out.NodeID, out.NodeName)
		if node == out.NodeID && state == spexv1.NodeState_NODE_STATE_REMOVED {
			label = node // its name may belong to a new node
		}
		already := ""
		if !out.Changed {
			already = ", as it was before"
		}
		switch {
		case wait.wait:
			cli.Printf(w, "%s %s.\n", label, p.Paint(cli.Good, wait.done))
		case state == spexv1.NodeState_NODE_STATE_ACTIVE:
			cli.Printf(w, "%s is active%s.\n", label, already)
		default:
			cli.Printf(w, "%s is %s now%s. 'spex cluster plan' shows what follows.\n", label, out.State, already)
		}
	})
}

// stateName returns the name of the state of a node in the output.
func stateName(s spexv1.NodeState) string {
	name := strings.ToLower(strings.TrimPrefix(s.String(), "NODE_STATE_"))
	if name == "unspecified" {
		return "active"
	}
	return name
}

// findNode finds a node by its id, or by a name that only one node has.
func findNode(s *spexv1.GetStatusResponse, node string) *spexv1.NodeStatus {
	var found *spexv1.NodeStatus
	for _, n := range s.GetNodes() {
		if n.GetId() == node {
			return n
		}
		if n.GetName() == node {
			if found != nil {
				return nil
			}
			found = n
		}
	}
	return found
}

// checkDecommission returns an error if fewer nodes would stay than each shard should have replicas.
func checkDecommission(ctx context.Context, c *client.Client, node string, fewer bool) error {
	s, err := c.Status(ctx, false)
	if err != nil || fewer {
		return err
	}
	n := findNode(s, node)
	if n == nil {
		return nil // the server reports the unknown node when it gets the change
	}
	left := countStaying(s, n.GetId())
	if left == 0 {
		return cli.AnswerNo("there is no other node to which the replicas of %s could move: add a node first. Nodes that do not answer, or that leave too, do not count", nodeLabel(n.GetId(), n.GetName()))
	}
	if asked := int(s.GetReplicasAsked()); left < asked {
		return cli.AnswerNo("without %s, only %s would be left, and each shard should have %s: add a node first, or use --fewer-replicas. Nodes that do not answer, or that leave too, do not count",
			nodeLabel(n.GetId(), n.GetName()), cli.Plural(left, "node"), cli.Plural(asked, "replica"))
	}
	return nil
}

// countStaying returns how many nodes answer and are not about to leave. It does not count the node
// with the id leaving, which may be empty.
func countStaying(s *spexv1.GetStatusResponse, leaving string) int {
	n := 0
	for _, other := range s.GetNodes() {
		if state := stateName(other.GetState()); other.GetId() != leaving && other.GetReachable() && (state == "active" || state == "draining") {
			n++
		}
	}
	return n
}

// warnFewer warns if, after a node leaves or is lost, fewer nodes stay than each shard should have
// replicas. That happens with --fewer-replicas, or when another command removes another node at the
// same time.
func warnFewer(ctx context.Context, a *cli.App, c *client.Client, state spexv1.NodeState) {
	if state != spexv1.NodeState_NODE_STATE_DECOMMISSIONING && state != spexv1.NodeState_NODE_STATE_REMOVED {
		return
	}
	s, err := c.Status(ctx, false)
	if err != nil {
		return // the wait or the plan reports the failure
	}
	if left, asked := countStaying(s, ""), int(s.GetReplicasAsked()); left < asked {
		a.Warnf("%s for the %s that each shard should have: shards keep fewer copies until a node is added. 'spex cluster activate' returns a leaving node to service, as long as the cluster has not forgotten it",
			are(left, "node stays", "nodes stay"), cli.Plural(asked, "replica"))
	}
}

func are(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// checkRemove returns the node to remove, or an error if it still answers, since such a node is not lost.
func checkRemove(ctx context.Context, c *client.Client, node string) (string, error) {
	s, err := c.Status(ctx, false)
	if err != nil {
		return "", err
	}
	if n := findNode(s, node); n.GetReachable() {
		return "", cli.AnswerNo("%s still answers, and 'remove' is only for lost nodes: use 'spex cluster decommission %s', which moves its replicas away first, or stop its server", nodeLabel(n.GetId(), n.GetName()), node)
	}
	return lostNamesake(s, node), nil
}
