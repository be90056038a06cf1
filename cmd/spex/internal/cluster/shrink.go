package cluster

import (
	"cmp"
	"context"
	"io"
	"regexp"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func newClusterShrinkCommand(a *cli.App) *cobra.Command {
	wait := waiter{done: "is forgotten"}
	var to int
	var fewer bool
	var sure consent
	var headless string
	cmd := &cobra.Command{
		Use:   "shrink --to NUMBER",
		Short: "Decommission the last nodes of a numbered series, such as a StatefulSet",
		Long: `Decommission each node whose name ends in -NUMBER or a higher number, so that the nodes
from -0 on stay. Pods of a StatefulSet have such names, and Kubernetes removes those with the highest
numbers first: run this before you lower its replicas. If there are no such nodes, the command has
nothing to do and succeeds.

With --headless-service it also succeeds when the cluster cannot be asked, as long as the
service has no more than NUMBER pods. So a hook does not block the first installation, or
the repair of a cluster that is down.`,
		Example: `  spex cluster shrink --to 3 --wait`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if to < 1 {
				return cli.Usagef("--to %d: give the number of nodes that stay, at least 1", to)
			}
			if err := wait.check(); err != nil {
				return err
			}
			ctx, asked := cmd.Context(), false
			err := a.WithClient(ctx, func(c *client.Client) error {
				s, err := c.Status(ctx, false)
				if err != nil {
					return err
				}
				asked = true
				return shrink(ctx, a, c, s, to, fewer, sure, wait)
			})
			if service := cmp.Or(headless, a.Env(headlessEnv)); !asked && service != "" {
				return shrinkUnasked(ctx, a, service, to, err)
			}
			return err
		},
	}
	cmd.Flags().IntVar(&to, "to", 0, "`number` of nodes that stay")
	cmd.Flags().BoolVar(&fewer, "fewer-replicas", false, "go ahead even if the shards then have fewer replicas than they should")
	cmd.Flags().StringVar(&headless, "headless-service", "", "DNS `name` that has the addresses of all pods, ready or not (env "+headlessEnv+")")
	sure.flags(cmd)
	wait.flags(cmd, "wait until the nodes hold nothing and are forgotten")
	return cmd
}

func shrink(ctx context.Context, a *cli.App, c *client.Client, s *spexv1.GetStatusResponse, to int, fewer bool, sure consent, wait waiter) error {
	leaving, err := numberedFrom(s, to)
	if err != nil {
		return err
	}
	left, asked := countStaying(s, "")-countActive(leaving), int(s.GetReplicasAsked())
	if len(leaving) > 0 && left < asked && !fewer {
		return cli.AnswerNo("only %s would be left, and each shard should have %s: keep more nodes, or use --fewer-replicas",
			cli.Plural(max(left, 0), "node"), cli.Plural(asked, "replica"))
	}
	if len(leaving) > 0 {
		if err := sure.ask(ctx, a, c, func(*spexv1.GetStatusResponse) int { return left }); err != nil {
			return err
		}
	}
	// All nodes are marked before the first one is waited for, so that no replica moves to a node that leaves too.
	changes := []NodeChangeJSON{}
	for _, n := range leaving {
		resp, err := c.SetNodeState(ctx, n.GetId(), spexv1.NodeState_NODE_STATE_DECOMMISSIONING)
		if err != nil {
			return err
		}
		changes = append(changes, NodeChangeJSON{
			NodeID: resp.GetNodeId(), NodeName: resp.GetNodeName(), State: stateName(spexv1.NodeState_NODE_STATE_DECOMMISSIONING), Changed: resp.GetChanged(),
		})
		wait.begun = true
	}
	if wait.wait {
		for i := range changes {
			if err := wait.until(ctx, a, c, changes[i].NodeID, spexv1.NodeState_NODE_STATE_DECOMMISSIONING); err != nil {
				return err
			}
			done := true
			changes[i].Done = &done
		}
	}
	return a.Emit(changes, func(w io.Writer, p cli.Painter) {
		if len(changes) == 0 {
			cli.Printf(w, "No node has a name with the number %d or a higher one: there is nothing to do.\n", to)
		}
		for _, change := range changes {
			label := nodeLabel(change.NodeID, change.NodeName)
			if wait.wait {
				cli.Printf(w, "%s %s.\n", label, p.Paint(cli.Good, wait.done))
			} else {
				cli.Printf(w, "%s is decommissioning now. 'spex cluster plan' shows what follows.\n", label)
			}
		}
	})
}

var numberedName = regexp.MustCompile(`^(.+)-([0-9]{1,6})$`)

// numberedFrom returns the nodes whose names end in a number of at least to, the highest first. It refuses nodes
// of several series, since their numbers have nothing to do with each other.
func numberedFrom(s *spexv1.GetStatusResponse, to int) ([]*spexv1.NodeStatus, error) {
	type numbered struct {
		node   *spexv1.NodeStatus
		number int
	}
	var found []numbered
	series := ""
	for _, n := range s.GetNodes() {
		parts := numberedName.FindStringSubmatch(n.GetName())
		if parts == nil {
			continue
		}
		if series != "" && parts[1] != series {
			return nil, cli.AnswerNo("the names of the nodes belong to two series, %q and %q: use 'spex cluster decommission NODE'", series, parts[1])
		}
		series = parts[1]
		if number, _ := strconv.Atoi(parts[2]); number >= to { // at most six digits
			found = append(found, numbered{n, number})
		}
	}
	slices.SortFunc(found, func(a, b numbered) int { return cmp.Compare(b.number, a.number) })
	out := make([]*spexv1.NodeStatus, len(found))
	for i, f := range found {
		out[i] = f.node
	}
	return out, nil
}

// countActive returns how many of the nodes countStaying counts.
func countActive(nodes []*spexv1.NodeStatus) int {
	return countStaying(&spexv1.GetStatusResponse{Nodes: nodes}, "")
}
