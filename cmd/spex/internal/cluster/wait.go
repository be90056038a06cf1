package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// waitPoll is the time between two requests while a command waits.
const waitPoll = 250 * time.Millisecond

// waiter waits until the cluster has finished a change.
type waiter struct {
	wait   bool
	within time.Duration
	// done is the result that the command prints after the wait.
	done string
	// begun is set when the cluster has begun a change, which it finishes even if the command stops
	// waiting.
	begun bool
}

func (w *waiter) flags(cmd *cobra.Command, usage string) {
	cmd.Flags().BoolVar(&w.wait, "wait", false, usage)
	cli.DurationVar(cmd.Flags(), &w.within, "within", 0, "with --wait: give up after this `time`, with exit status 1; 0 waits forever")
}

func (w *waiter) check() error {
	if w.within != 0 && !w.wait {
		return cli.Usagef("--within needs --wait")
	}
	return nil
}

// healthy waits until the cluster is healthy, and returns the status that says so.
func (w waiter) healthy(ctx context.Context, a *cli.App, c *client.Client) (last *spexv1.GetStatusResponse, err error) {
	err = w.poll(ctx, a, func(ctx context.Context) (string, error) {
		s, err := c.Status(ctx, false)
		if err != nil {
			return "", err
		}
		last = proto.CloneOf(s)
		s.AwaitingRestore = false // the restore comes after this wait
		return firstProblem(statusToJSON(s).Problems), nil
	})
	return last, err
}

// until waits until a node has reached state. It prints what is left to do whenever that changes. It
// repeats calls that fail meanwhile, because leaders may move.
func (w waiter) until(ctx context.Context, a *cli.App, c *client.Client, node string, state spexv1.NodeState) error {
	return w.poll(ctx, a, func(ctx context.Context) (left string, err error) {
		s, err := c.Status(ctx, false)
		if err != nil {
			return "", err
		}
		left = holds(s, node)
		if state == spexv1.NodeState_NODE_STATE_DRAINING {
			left = leads(s, node)
		} else if left != "" {
			left += whatShardWaitsFor(ctx, c, s, node)
		}
		if left != "" && s.GetPlacementPaused() {
			left += ", and the placement is paused: see 'spex cluster resume'"
		}
		return left, nil
	})
}

// poll calls the function ask until ask reports that nothing is left to do.
func (w waiter) poll(ctx context.Context, a *cli.App, ask func(ctx context.Context) (left string, err error)) error {
	var expired <-chan time.Time
	if w.within > 0 {
		timer := time.NewTimer(w.within)
		defer timer.Stop()
		expired = timer.C
	}
	ticker := time.NewTicker(waitPoll)
	defer ticker.Stop()
	said := ""
	for {
		left, err := ask(ctx)
		switch {
		case err == nil && left == "":
			return nil
		case ctx.Err() != nil:
			return w.interrupted(ctx, a)
		case err != nil:
			left = a.Describe(err)
		}
		if left != said {
			a.Notef("waiting: %s", left)
			said = left
		}
		select {
		case <-ticker.C:
		case <-expired:
			return cli.AnswerNo("not done within %v: %s", w.within, left)
		case <-ctx.Done():
			return w.interrupted(ctx, a)
		}
	}
}

// interrupted returns the error after an interrupt. If the cluster has begun a change, it first prints
// that the interrupt ended only the wait.
func (w waiter) interrupted(ctx context.Context, a *cli.App) error {
	if w.begun {
		a.Notef("the command stops waiting, and the cluster continues: 'spex cluster plan' shows what it does, 'spex cluster activate' returns the node to service")
	}
	return ctx.Err()
}

// leads returns which groups a node still leads, or "".
func leads(s *spexv1.GetStatusResponse, node string) string {
	var groups []string
	for _, g := range append([]*spexv1.ShardStatus{s.GetCatalog()}, s.GetShards()...) {
		if g.GetLeader() == node {
			groups = append(groups, groupLabel(g.GetId()))
		}
	}
	if len(groups) == 0 {
		return ""
	}
	return fmt.Sprintf("%s leads %s", labelOf(s, node), shortList(groups))
}

// whatShardWaitsFor returns why one of the shards of a node waits, as the end of a message, or "" if
// the plan gives no reason.
func whatShardWaitsFor(ctx context.Context, c *client.Client, s *spexv1.GetStatusResponse, node string) string {
	plan, err := c.Plan(ctx)
	if err != nil {
		return ""
	}
	held := map[uint32]bool{}
	for _, g := range s.GetShards() {
		for _, r := range g.GetReplicas() {
			held[g.GetId()] = held[g.GetId()] || r.GetNodeId() == node
		}
	}
	for _, wait := range plan.GetWaiting() {
		if held[wait.GetShard()] {
			return ": " + wait.GetWhy()
		}
	}
	return ""
}

// holds returns which groups a node still holds, and "" once the cluster has forgotten the node.
func holds(s *spexv1.GetStatusResponse, node string) string {
	var groups []string
	for _, g := range s.GetShards() {
		for _, r := range g.GetReplicas() {
			if r.GetNodeId() == node {
				groups = append(groups, groupLabel(g.GetId()))
			}
		}
	}
	if len(groups) > 0 {
		return fmt.Sprintf("%s holds %s", labelOf(s, node), shortList(groups))
	}
	for _, n := range s.GetNodes() {
		if n.GetId() == node {
			return labelOf(s, node) + " holds no shard and is not forgotten yet"
		}
	}
	return ""
}

// shortList writes the first names of a list, and how many more there are.
func shortList(names []string) string {
	const most = 5
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

func labelOf(s *spexv1.GetStatusResponse, node string) string {
	for _, n := range s.GetNodes() {
		if n.GetId() == node && findNode(s, n.GetName()) == n {
			return nodeLabel(n.GetId(), n.GetName())
		}
	}
	return node
}
