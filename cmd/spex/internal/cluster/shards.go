package cluster

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// shardsJSON is the document of `spex cluster shards`.
type shardsJSON struct {
	Wanted      uint32           `json:"wanted"`            // how many shards the cluster should have
	Shards      []shardSlotsJSON `json:"shards"`            // the shards that it has, sorted by id
	Splits      []splitJSON      `json:"splits"`            // the splits that are still to come, in their order
	FewestSlots uint32           `json:"fewest_slots"`      // the slots of the smallest shard after these splits
	MostSlots   uint32           `json:"most_slots"`        // those of the largest
	DryRun      bool             `json:"dry_run"`           // `wanted` and the splits only show what would happen
	Changed     bool             `json:"changed"`           // this call changed the wanted number
	Waiting     string           `json:"waiting,omitempty"` // what the next split waits for
}

// shardSlotsJSON is a shard with its slots.
type shardSlotsJSON struct {
	Shard     uint32 `json:"shard"`            // the id of the shard
	FirstSlot uint32 `json:"first_slot"`       // its first slot, of 16,384 from 0
	LastSlot  uint32 `json:"last_slot"`        // its last slot
	Parent    uint32 `json:"parent,omitempty"` // the shard that it was split from
}

// splitJSON gives the last slots of a shard to a new one.
type splitJSON struct {
	Parent    uint32 `json:"parent"`     // the shard that splits
	Child     uint32 `json:"child"`      // the new shard
	FirstSlot uint32 `json:"first_slot"` // the first slot of the new shard
	LastSlot  uint32 `json:"last_slot"`  // its last slot
	Begun     bool   `json:"begun"`      // the split is under way
}

func newClusterShardsCommand(a *cli.App) *cobra.Command {
	var dryRun bool
	var wait waiter
	cmd := &cobra.Command{
		Use:   "shards [NUMBER]",
		Short: "Show the shards, or split them to have more",
		Long: `Give the cluster NUMBER shards while programs go on. It splits one shard at a time on the nodes
that hold it, which copies nothing, and then spreads the shards over its nodes. Without NUMBER,
show the shards and the splits that are still to come.

A multiple of the present number keeps equal shards equal. With any other number the largest
shard has up to twice the slots of the smallest: --dry-run shows it.

A split waits while a replica of its shard is away or behind, and says for which. A number is
refused, also with --dry-run, if a node lacks the disk space for a split.

Shards cannot be merged. To stop splitting, give the number that the cluster has by now.
A split that has begun still finishes, and erasures wait for it. 'spex cluster pause' does not
stop the splits that you have asked for.`,
		Example: `  spex cluster shards
  spex cluster shards 24 --dry-run
  spex cluster shards 24 --wait`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			wanted, err := wantedShards(args, dryRun, wait)
			if err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp := &spexv1.SetShardsResponse{}
				if wanted > 0 {
					resp, err = c.SetShards(cmd.Context(), wanted, dryRun)
				} else {
					resp.Layout, err = c.Shards(cmd.Context())
				}
				if err == nil && wait.wait {
					resp.Layout, err = wait.split(cmd.Context(), a, c)
				}
				if err != nil {
					return err
				}
				out := shardsToJSON(resp.GetLayout())
				out.DryRun, out.Changed = dryRun, resp.GetChanged()
				return a.Emit(out, func(w io.Writer, p cli.Painter) { drawShards(w, p, out, wanted == 0) })
			})
		},
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show the splits, and change nothing")
	wait.flags(cmd, "wait until the last split has finished")
	return cmd
}

// wantedShards checks the command line, and returns its number of shards, 0 for none.
func wantedShards(args []string, dryRun bool, wait waiter) (uint32, error) {
	switch {
	case dryRun && wait.wait:
		return 0, cli.Usagef("--dry-run changes nothing, so there is nothing to --wait for")
	case dryRun && len(args) == 0:
		return 0, cli.Usagef("--dry-run needs a number of shards")
	case len(args) == 0:
		return 0, wait.check()
	}
	n, err := strconv.ParseUint(args[0], 10, 32)
	if err != nil || n == 0 {
		return 0, cli.Usagef("%q is no number of shards: give the number that the cluster should have, such as 24", args[0])
	}
	return uint32(n), wait.check()
}

// split waits until the cluster has as many shards as it should, and returns them.
func (w waiter) split(ctx context.Context, a *cli.App, c *client.Client) (layout *spexv1.ShardLayout, err error) {
	err = w.poll(ctx, a, func(ctx context.Context) (left string, err error) {
		if layout, err = c.Shards(ctx); err != nil || len(layout.GetSplits()) == 0 {
			return "", err
		}
		progress := fmt.Sprintf("%d of %d shards; ", len(layout.GetShards()), layout.GetWanted())
		if layout.GetWaiting() != "" {
			return progress + layout.GetWaiting(), nil
		}
		next, verb := layout.GetSplits()[0], "is next"
		if next.GetBegun() {
			verb = "splits"
		}
		return fmt.Sprintf("%sshard %d %s", progress, next.GetParent(), verb), nil
	})
	if ctx.Err() != nil {
		a.Notef("the command stops waiting, and the cluster continues: 'spex cluster shards' shows how far it is")
	}
	return layout, err
}

func shardsToJSON(l *spexv1.ShardLayout) shardsJSON {
	out := shardsJSON{Wanted: l.GetWanted(), Splits: []splitJSON{}, FewestSlots: l.GetFewestSlots(), MostSlots: l.GetMostSlots(), Waiting: l.GetWaiting()}
	for _, s := range l.GetShards() {
		out.Shards = append(out.Shards, shardSlotsJSON{s.GetShard(), s.GetFirstSlot(), s.GetLastSlot(), s.GetParent()})
	}
	for _, s := range l.GetSplits() {
		out.Splits = append(out.Splits, splitJSON{s.GetParent(), s.GetChild(), s.GetFirstSlot(), s.GetLastSlot(), s.GetBegun()})
	}
	return out
}

func drawShards(w io.Writer, p cli.Painter, out shardsJSON, listShards bool) {
	if listShards {
		t := cli.NewTable("SHARD", "SLOTS", "SIZE", "SPLIT FROM")
		for _, s := range out.Shards {
			parent := "-"
			if s.Parent != 0 {
				parent = fmt.Sprint(s.Parent)
			}
			t.Row(fmt.Sprint(s.Shard), fmt.Sprintf("%d-%d", s.FirstSlot, s.LastSlot), fmt.Sprint(s.LastSlot-s.FirstSlot+1), parent)
		}
		t.Write(w, p)
	} else if out.DryRun && len(out.Splits) > 0 {
		t := cli.NewTable("SPLIT", "NEW SHARD", "ITS SLOTS", "SIZE")
		for _, s := range out.Splits {
			t.Row(fmt.Sprint(s.Parent), fmt.Sprint(s.Child), fmt.Sprintf("%d-%d", s.FirstSlot, s.LastSlot), fmt.Sprint(s.LastSlot-s.FirstSlot+1))
		}
		t.Write(w, p)
	}
	sizes := fmt.Sprintf("%d to %d slots", out.FewestSlots, out.MostSlots)
	if out.FewestSlots == out.MostSlots {
		sizes = fmt.Sprintf("%d slots", out.MostSlots)
	}
	has, splits := cli.Plural(len(out.Shards), "shard"), cli.Plural(len(out.Splits), "split")
	switch {
	case len(out.Splits) == 0 && out.Changed:
		cli.Printf(w, "The cluster has %s of %s. 'spex cluster plan' shows how it spreads them.\n", p.Paint(cli.Good, has), sizes)
	case len(out.Splits) == 0:
		cli.Printf(w, "The cluster has %s of %s.\n", has, sizes)
	case out.DryRun:
		cli.Printf(w, "The cluster has %s. After %s it would have %d of %s. Nothing is changed.\n", has, splits, out.Wanted, sizes)
	default:
		cli.Printf(w, "The cluster has %s. After %s it will have %d of %s: 'spex cluster shards --wait' follows that.\n", has, splits, out.Wanted, sizes)
	}
	drawSplitWait(w, p, out.Waiting)
}

func drawSplitWait(w io.Writer, p cli.Painter, why string) {
	if why != "" {
		cli.Printf(w, "%s: %s.\n", p.Paint(cli.Warn, "Waiting"), why)
	}
}
