package instance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// erasurePoll is how often the command asks how far the nodes are.
const erasurePoll = 500 * time.Millisecond

// erasureJSON is the output of instance erase.
type erasureJSON struct {
	Namespace     string            `json:"namespace"`
	DryRun        bool              `json:"dry_run"`        // true if the command only counted
	Matched       uint64            `json:"matched"`        // the existing instances that were selected
	Absent        []string          `json:"absent"`         // the given identifiers that no instance has
	Unevaluated   uint64            `json:"unevaluated"`    // the instances for which the expression has no value
	Erasure       uint64            `json:"erasure"`        // the number of the erasure; 0 if there is none
	Done          bool              `json:"done"`           // true if all shards and nodes are done
	WaitingShards []uint32          `json:"waiting_shards"` // the shards that have not erased yet
	Nodes         []nodeErasureJSON `json:"nodes"`          // all nodes of the cluster; empty for a dry run
}

// nodeErasureJSON tells whether the files of a node are free of what was erased.
type nodeErasureJSON struct {
	ID     string `json:"id"`     // the id of the node
	Name   string `json:"name"`   // its name
	Done   bool   `json:"done"`   // true if the node has confirmed that its files are clean
	Detail string `json:"detail"` // why the node is not done
}

// eraseOptions are the arguments and flags of instance erase.
type eraseOptions struct {
	filter            client.EraseFilter
	yes, status, wait bool
	within            time.Duration
}

func newInstanceEraseCommand(a *cli.App) *cobra.Command {
	var o eraseOptions
	cmd := &cobra.Command{
		Use:   "erase [ID...]",
		Short: "Remove instances with their identifiers and metadata from reports and disks",
		Long: `Delete instances, remove their identifiers from deviations, reports and later
backups, and cut the Raft logs and Raft snapshots that hold them on every node.
An instance goes with its metadata, history, data, senders, traces and held steps.
Its deviations stay without their values, and show "(erased)" as the identifier.

An ID may be that of an instance that was deleted or pruned. --where selects among
the instances that exist; without --yes it counts them and erases nothing. Deleted
and pruned instances have no metadata to select by, so --where removes the values of
metadata and data from the reports of all of them. Their identifiers stay.
Their held steps that have such values become missing steps. Unsent notifications
and reports from before a split can lose their values even if the instance exists.

The command waits for the nodes that respond, and exits with status 1 unless all
nodes are done. A node that is down cleans its files when it is back; --status
shows how far the nodes are. An interrupted run can be repeated. If --where has no
value for some instances, the command erases the matches, and exits with status 3.

Older backups, the server logs, and what receivers and programs have
stored are not changed. Neither are the sources of spex ingest: a new record brings
its identifier back, and so can a copy of an old one.
docs/security.md#what-stays has the whole list.`,
		Example: `  spex instance erase order-17 order-18
  spex instance erase --where 'has(meta.customer) && meta.customer == "4711"' --yes
  spex instance erase --status`,
		Args: func(_ *cobra.Command, args []string) error {
			switch ids, where := len(args) > 0, o.filter.Where != ""; {
			case o.status && (ids || where || o.yes):
				return cli.Usagef("--status erases nothing: give it without IDs, --where and --yes")
			case ids && where:
				return cli.Usagef("give IDs or --where, not both")
			case !o.status && !ids && !where:
				return cli.Usagef("give IDs, --where with an expression, or --status")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			o.filter.IDs, o.filter.DryRun = args, o.filter.Where != "" && !o.yes
			o.wait = !o.status || cmd.Flags().Changed("within")
			return a.WithClient(cmd.Context(), func(c *client.Client) error { return o.run(cmd.Context(), a, c) })
		},
	}
	cmd.Flags().StringVar(&o.filter.Where, "where", "", "erase the instances for which this CEL `expression` is true")
	cmd.Flags().BoolVar(&o.yes, "yes", false, "with --where: erase the instances instead of only counting them")
	cmd.Flags().BoolVar(&o.status, "status", false, "erase nothing, and show which nodes are done; it waits only with --within")
	cli.DurationVar(cmd.Flags(), &o.within, "within", 5*time.Minute, "stop waiting for the nodes after this `time`; 0 waits forever")
	return cmd
}

func (o eraseOptions) run(ctx context.Context, a *cli.App, c *client.Client) error {
	out := erasureJSON{Namespace: a.Namespace(), DryRun: o.filter.DryRun, Absent: []string{}, WaitingShards: []uint32{}, Nodes: []nodeErasureJSON{}}
	if !o.status {
		view.SelectionTypos{Where: o.filter.Where}.WarnOfConstants(ctx, a, c)
		begun, err := c.Erase(ctx, o.filter)
		var partial *client.PartialError
		var unevaluated *client.UnevaluatedError
		switch {
		case errors.As(err, &partial):
			return fmt.Errorf("%s matched, but %s could not be searched, so the erasure is not complete: see 'spex cluster status', and run the command again",
				cli.Plural(begun.Matched, "instance"), cli.Plural(len(partial.Failures), "shard"))
		case errors.As(err, &unevaluated):
			out.Unevaluated = unevaluated.Count
			noteUnevaluated(a, unevaluated)
		case err != nil:
			if begun.Number != 0 {
				a.Notef("Only a part is erased: run the command again.")
			}
			return err
		}
		out.Erasure, out.Matched, out.Absent = begun.Number, begun.Matched, append(out.Absent, begun.Absent...)
	}
	if !o.status && out.Matched+out.Unevaluated == 0 {
		a.Notef("Nothing matches in the namespace %q. If the instances are in another one, give --namespace.", out.Namespace)
	}
	if !out.DryRun {
		st, err := o.await(ctx, a, c, out.Erasure)
		if err != nil {
			if !o.status {
				a.Notef("The erasure has begun, and the cluster continues it: see 'spex instance erase --status'.")
			}
			return err
		}
		out.Erasure, out.Done, out.WaitingShards = st.GetErasure(), st.GetDone(), append(out.WaitingShards, st.GetWaitingShards()...)
		for _, n := range st.GetNodes() {
			out.Nodes = append(out.Nodes, nodeErasureJSON{ID: n.GetNodeId(), Name: n.GetNodeName(), Done: n.GetDone(), Detail: n.GetDetail()})
		}
	}
	err := a.Emit(out, func(w io.Writer, p cli.Painter) { o.draw(w, p, out) })
	switch {
	case err != nil, out.DryRun:
		return err
	case out.Unevaluated > 0:
		return fmt.Errorf("the erasure is not complete: it skipped %s for which --where has no value. Run it again with an expression that has "+
			"a value for every instance, such as 'has(meta.KEY) && ...', or give their IDs", cli.Plural(out.Unevaluated, "instance"))
	case out.Done:
		return nil
	}
	return cli.AnswerNo("the erasure is not complete; the cluster continues it, see 'spex instance erase --status'")
}

// await returns the status of an erasure once the nodes that respond are done, or the time is over.
func (o eraseOptions) await(ctx context.Context, a *cli.App, c *client.Client, number uint64) (*spexv1.GetErasureResponse, error) {
	defer a.StartProgress(func() string { return "the nodes cut their logs and snapshots" }).Stop()
	for begin := time.Now(); ; {
		st, err := c.ErasureStatus(ctx, number)
		busy := slices.ContainsFunc(st.GetNodes(), func(n *spexv1.NodeErasure) bool { return n.GetReachable() && !n.GetDone() })
		if !busy || !o.wait || o.within > 0 && time.Since(begin) >= o.within {
			return st, err
		}
		number = st.GetErasure()
		select {
		case <-time.After(erasurePoll):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (o eraseOptions) draw(w io.Writer, p cli.Painter, out erasureJSON) {
	switch {
	case out.DryRun:
		cli.Printf(w, "found %s; nothing is erased without --yes\n", cli.Plural(out.Matched, "instance"))
		cli.Printf(w, "with --yes, the reports of all deleted and pruned instances of the namespace also lose their values of metadata and data\n")
		return
	case out.Erasure == 0:
		cli.Printf(w, "This cluster has not erased anything since it was formed or restored.\n")
		return
	case len(out.WaitingShards) > 0:
		cli.Printf(w, "the erasure waits for the shards %v: see 'spex cluster status'\n", out.WaitingShards)
	case o.status:
		cli.Printf(w, "all shards have applied all erasures\n")
	default:
		cli.Printf(w, "erased %s in the namespace %q\n", cli.Plural(out.Matched, "instance"), out.Namespace)
	}
	for _, id := range out.Absent {
		cli.Printf(w, "%s: there is no such instance; if one was deleted or pruned, its traces are erased\n", id)
	}
	if o.filter.Where != "" {
		cli.Printf(w, "the reports of deleted and pruned instances lose their values of metadata and data; to erase their identifiers too, give them as IDs\n")
	}
	cli.Printf(w, "\n")
	table := cli.NewTable("NODE", "ID", "FILES")
	for _, n := range out.Nodes {
		if n.Done {
			table.Row(n.Name, n.ID, "done")
		} else {
			table.Row(n.Name, n.ID, "not done")
			table.Note(n.Detail)
		}
	}
	table.Write(w, p)
}
