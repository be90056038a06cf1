package instance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
)

func newInstanceDeleteCommand(a *cli.App) *cobra.Command {
	var filter client.DeleteFilter
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete [ID]",
		Short: "Delete an instance, or all that an expression selects",
		Long: `Delete the instance ID. It is not an error if there is none.

With --where instead of an ID, delete all instances for which a CEL expression is
true; --spec, --state and --stuck narrow the selection. Without --yes the command
counts the instances and deletes nothing. An instance that takes a step after it
matched is not deleted. An interrupted run can be repeated.

Deviations, reports and Raft logs still name a deleted instance. To remove personal
data, use 'spex instance erase' instead.`,
		Example: `  spex instance delete order-17
  spex instance delete --where 'state == "cancelled" && age > duration("720h")'
  spex instance delete --where 'meta.customer == "test"' --yes`,
		Args: func(_ *cobra.Command, args []string) error {
			switch {
			case len(args) > 1:
				return cli.Usagef("give one ID, or --where and no ID")
			case len(args) == 1 && filter.Where != "":
				return cli.Usagef("give an ID or --where, not both")
			case len(args) == 0 && filter.Where == "":
				return cli.Usagef(`give an ID, or --where with an expression ("true" selects every instance)`)
			case len(args) == 1 && (yes || filter.Spec != "" || filter.State != "" || filter.Stuck != 0):
				return cli.Usagef("--spec, --state, --stuck and --yes go with --where, not with an ID")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				if len(args) == 1 {
					return deleteInstance(cmd.Context(), a, c, args[0])
				}
				filter.DryRun = !yes
				return deleteMatching(cmd.Context(), a, c, filter)
			})
		},
	}
	cmd.Flags().StringVar(&filter.Where, "where", "", "delete the instances for which this CEL `expression` is true")
	cmd.Flags().StringVar(&filter.Spec, "spec", "", "only instances of this specification")
	cmd.Flags().StringVar(&filter.State, "state", "", "only instances in this state")
	cmd.Flags().Var((*cli.Duration)(&filter.Stuck), "stuck", "only instances without a step for longer than this, in a state that is not terminal")
	cmd.Flags().BoolVar(&yes, "yes", false, "delete the instances instead of only counting them")
	return cmd
}

func deleteInstance(ctx context.Context, a *cli.App, c *client.Client, id string) error {
	resp, err := c.Delete(ctx, id)
	if err != nil {
		return err
	}
	out := deletedJSON{
		Namespace:   a.Namespace(),
		ID:          id,
		Deleted:     resp.GetDeleted(),
		Incarnation: resp.GetIncarnation(),
		Duplicate:   resp.GetDuplicate(),
	}
	return a.Emit(out, func(w io.Writer, _ cli.Painter) {
		if out.Deleted {
			cli.Printf(w, "deleted %s\n", out.ID)
		} else {
			cli.Printf(w, "%s: there is no such instance\n", out.ID)
		}
	})
}

// deleteMatching deletes the instances that filter selects. It shows the result even if some could not
// be deleted.
func deleteMatching(ctx context.Context, a *cli.App, c *client.Client, filter client.DeleteFilter) error {
	selection := view.SelectionTypos{Spec: filter.Spec, State: filter.State, Where: filter.Where}
	selection.WarnOfConstants(ctx, a, c)
	var sofar atomic.Pointer[client.Deletion]
	sofar.Store(&client.Deletion{})
	filter.Progress = func(d client.Deletion) { sofar.Store(&d) }
	progress := a.StartProgress(func() string {
		d := sofar.Load()
		return fmt.Sprintf("%s examined, %d match, %d deleted", cli.Plural(d.Examined, "instance"), d.Matched, d.Deleted)
	})
	done, err := c.DeleteMatching(ctx, filter)
	progress.Stop()
	var partial *client.PartialError
	var unevaluated *client.UnevaluatedError
	known := errors.As(err, &partial)
	known = errors.As(err, &unevaluated) || known
	if err != nil && done.Examined == 0 && !known {
		return err
	}
	out := deletedMatchingJSON{
		Namespace: a.Namespace(), DryRun: filter.DryRun,
		Matched: done.Matched, Deleted: done.Deleted, MovedOn: done.MovedOn, Examined: done.Examined,
	}
	if unevaluated != nil {
		out.Unevaluated = unevaluated.Count
	}
	if out.Matched == 0 {
		selection.WarnOfNothing(ctx, a, c)
	}
	if failed := a.Emit(out, func(w io.Writer, _ cli.Painter) { drawDeletedMatching(w, out) }); failed != nil {
		return failed
	}
	noteUnevaluated(a, unevaluated)
	if unevaluated != nil && partial == nil && done.Next == "" {
		return nil
	}
	if partial != nil && done.Next == "" {
		return partial
	}
	return err
}

func drawDeletedMatching(w io.Writer, out deletedMatchingJSON) {
	if out.DryRun {
		cli.Printf(w, "%d of %s match; nothing is deleted without --yes\n", out.Matched, cli.Plural(out.Examined, "examined instance"))
		return
	}
	cli.Printf(w, "deleted %s\n", cli.Plural(out.Deleted, "instance"))
	if out.MovedOn > 0 {
		cli.Printf(w, "%d took a step or disappeared meanwhile, and were not deleted\n", out.MovedOn)
	}
}

// noteUnevaluated reports the instances for which the expression has no value.
func noteUnevaluated(a *cli.App, e *client.UnevaluatedError) {
	if e != nil {
		a.Notef("Skipped: %s for which the expression has no value: %s. Test first whether a key exists: has(meta.KEY) && ...", cli.Plural(e.Count, "instance"), e.Example)
	}
}
