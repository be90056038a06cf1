package cluster

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func newClusterPlanCommand(a *cli.App) *cobra.Command {
	wait := waiter{done: "settled"}
	cmd := &cobra.Command{
		Use:   "plan",
		Short: "Show what the cluster moves, and what it would move",
		Long: `Show which replicas the cluster is moving, which moves come next, all moves until every
replica is where it belongs, and what the cluster waits for. The command changes nothing.
A replica moves in steps: the catalog places the new replica, Raft adds it without a vote,
and it catches up and gets a vote. Then the old replica transfers its leadership, if it has
it, Raft removes the old replica, and the catalog forgets its place.

--wait waits until nothing is left to move and the cluster waits for nothing, for example
after a node has joined and is ready.`,
		Example: `  spex cluster plan
  spex cluster plan --wait --within 10m`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := wait.check(); err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				if wait.wait {
					if err := wait.settled(cmd.Context(), a, c); err != nil {
						return err
					}
				}
				plan, err := c.Plan(cmd.Context())
				if err != nil {
					return err
				}
				return a.Emit(planToJSON(plan), func(w io.Writer, p cli.Painter) { drawPlan(w, p, plan) })
			})
		},
	}
	wait.flags(cmd, "wait until nothing is left to move and the cluster waits for nothing")
	return cmd
}

// planSettlesAfter is how long a plan must stay empty before it counts as done. The leader of the
// catalog plans once a second, so the latest change may not be in the plan yet.
const planSettlesAfter = 1500 * time.Millisecond

// settled waits until the plan is done: nothing is left to move, and the cluster waits for nothing. A
// plan that waits for a node or a leader is not done.
func (w waiter) settled(ctx context.Context, a *cli.App, c *client.Client) error {
	var since time.Time // when the plan was first seen empty
	return w.poll(ctx, a, func(ctx context.Context) (string, error) {
		plan, err := c.Plan(ctx)
		if err != nil {
			return "", err
		}
		left := planLeft(plan)
		switch {
		case left != "":
			since = time.Time{}
			return left, nil
		case since.IsZero():
			since = a.Now()
		case a.Now().Sub(since) >= planSettlesAfter:
			return "", nil
		}
		return "nothing is left to move, but the cluster may still plan more", nil
	})
}

// planLeft returns what keeps a plan from being done, or "". The text changes only when the plan does.
func planLeft(plan *spexv1.GetPlanResponse) string {
	left, waits := max(len(plan.GetSteps()), len(plan.GetRunning())), len(plan.GetWaiting())
	switch {
	case plan.GetPaused() && left+waits > 0:
		return "something is left to move, and the placement is paused: see 'spex cluster resume'"
	case left > 0:
		return cli.Plural(left, "change") + " left"
	case waits > 0:
		return "nothing can be moved now, and the cluster waits for something: see 'spex cluster plan'"
	}
	return ""
}

func drawPlan(w io.Writer, p cli.Painter, plan *spexv1.GetPlanResponse) {
	cli.Printf(w, "%s for each shard; silent nodes are replaced after %v.\n",
		cli.Plural(int(plan.GetReplicas()), "replica"), plan.GetDeadAfter().AsDuration())
	if plan.GetPaused() {
		cli.Printf(w, "%s: nothing is moved until 'spex cluster resume'.\n", p.Paint(cli.Warn, "Paused"))
	}
	drawChanges(w, p, "Under way", plan.GetRunning())
	drawChanges(w, p, "Next", plan.GetNext())
	drawChanges(w, p, "The whole way", plan.GetSteps())
	if len(plan.GetWaiting()) > 0 {
		cli.Printf(w, "\n%s\n", p.Paint(cli.Header, "Waiting:"))
		for _, why := range plan.GetWaiting() {
			cli.Printf(w, "  %s\n", why.GetWhy())
		}
	}
	switch {
	case len(plan.GetRunning())+len(plan.GetNext())+len(plan.GetSteps()) > 0:
	case len(plan.GetWaiting()) > 0:
		cli.Printf(w, "\n%s can be moved now.\n", p.Paint(cli.Warn, "Nothing"))
	default:
		cli.Printf(w, "\n%s to move.\n", p.Paint(cli.Good, "Nothing"))
	}
	drawShardAdvice(w, p, shardAdviceToJSON(plan.GetShardAdvice()))
}

func drawChanges(w io.Writer, p cli.Painter, title string, changes []*spexv1.PlanChange) {
	if len(changes) == 0 {
		return
	}
	cli.Printf(w, "\n%s, %s:\n", p.Paint(cli.Header, title), cli.Plural(len(changes), "change"))
	t := cli.NewTable("SHARD", "CHANGE", "NODE", "WHY")
	for _, c := range changes {
		shard := "catalog"
		if c.GetShard() != 0 {
			shard = fmt.Sprint(c.GetShard())
		}
		node := nodeLabel(c.GetNode(), c.GetNodeName())
		if c.GetFrom() != "" {
			node = nodeLabel(c.GetFrom(), c.GetFromName()) + " to " + node
		}
		t.Row(shard, planKindName(c.GetKind()), node, c.GetWhy())
	}
	t.Write(w, p)
}

// planKindName returns the name of the kind of a change in the output.
func planKindName(k spexv1.PlanKind) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(k.String(), "PLAN_KIND_")), "_", "-")
}

// PlanJSON is the document of cluster plan.
type PlanJSON struct {
	Paused    bool             `json:"paused"`
	DeadAfter string           `json:"dead_after"`
	Replicas  uint32           `json:"replicas"` // replicas that each shard should have
	Running   []planChangeJSON `json:"running"`  // changes in progress
	Next      []planChangeJSON `json:"next"`     // the next changes, according to the present state
	Steps     []planChangeJSON `json:"steps"`    // all changes that are left, if each succeeds and nothing else happens
	Waiting   []planWaitJSON   `json:"waiting"`  // changes that cannot happen yet

	ShardAdvice *shardAdviceJSON `json:"shard_advice,omitempty"` // if the cluster has too few shards for its nodes
}

type planChangeJSON struct {
	Shard    uint32 `json:"shard"`
	Kind     string `json:"kind"` // `place`, `add`, `promote`, `demote`, `transfer`, `remove`, `unplace` or `remove-node`
	NodeID   string `json:"node_id"`
	NodeName string `json:"node_name"`
	FromID   string `json:"from_id"`   // for a transfer, the present leader; else empty
	FromName string `json:"from_name"` // its name
	Why      string `json:"why"`
}

type planWaitJSON struct {
	Shard    uint32 `json:"shard"`
	NodeID   string `json:"node_id"` // the node that the change waits for; may be empty
	NodeName string `json:"node_name"`
	Why      string `json:"why"`
}

// NodeChangeJSON is the document of cluster drain, activate, decommission and remove.
type NodeChangeJSON struct {
	NodeID   string `json:"node_id"`
	NodeName string `json:"node_name"`
	State    string `json:"state"` // its state, as in `spex cluster status`
	Changed  bool   `json:"changed"`
	Done     *bool  `json:"done,omitempty"` // only with `--wait`, and then true
}

// TransferJSON is the document of cluster transfer.
type TransferJSON struct {
	Shard uint32 `json:"shard"`
	From  string `json:"from"` // the id of the leader before
	To    string `json:"to"`   // the id of the leader now; the same if nothing changed
}

// PauseJSON is the document of cluster pause and resume.
type PauseJSON struct {
	Paused  bool `json:"paused"`
	Changed bool `json:"changed"`
}

// PlacementJSON is the document of cluster placement.
type PlacementJSON struct {
	Replicas  uint32 `json:"replicas"` // replicas that each shard should have
	DeadAfter string `json:"dead_after"`
	Paused    bool   `json:"paused"`
	Changed   bool   `json:"changed"`
}

func planToJSON(p *spexv1.GetPlanResponse) PlanJSON {
	return PlanJSON{
		Paused: p.GetPaused(), DeadAfter: p.GetDeadAfter().AsDuration().String(), Replicas: p.GetReplicas(),
		Running: cli.MapSlice(p.GetRunning(), planChangeToJSON), Next: cli.MapSlice(p.GetNext(), planChangeToJSON), Steps: cli.MapSlice(p.GetSteps(), planChangeToJSON),
		ShardAdvice: shardAdviceToJSON(p.GetShardAdvice()),
		Waiting: cli.MapSlice(p.GetWaiting(), func(w *spexv1.PlanWait) planWaitJSON {
			return planWaitJSON{Shard: w.GetShard(), NodeID: w.GetNode(), NodeName: w.GetNodeName(), Why: w.GetWhy()}
		}),
	}
}

func planChangeToJSON(c *spexv1.PlanChange) planChangeJSON {
	return planChangeJSON{
		Shard: c.GetShard(), Kind: planKindName(c.GetKind()), NodeID: c.GetNode(), NodeName: c.GetNodeName(),
		FromID: c.GetFrom(), FromName: c.GetFromName(), Why: c.GetWhy(),
	}
}
