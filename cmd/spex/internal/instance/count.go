package instance

import (
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// instanceCountsJSON is how many instances are in each state.
type instanceCountsJSON struct {
	Namespace string           `json:"namespace"`
	Instances uint64           `json:"instances"` // all instances, also those in states that `--limit` leaves out
	OffModel  uint64           `json:"off_model"` // how many of them have left their model
	Overdue   uint64           `json:"overdue"`   // how many of them are overdue now
	Deviating uint64           `json:"deviating"` // how many of them are off their model or overdue, or have a forbidden step, a broken rule or a missed deadline
	States    []stateCountJSON `json:"states"`    // the states that have instances, the fullest first
	Truncated bool             `json:"truncated"` // more states have instances than `--limit` allows

	Unevaluated uint64 `json:"unevaluated,omitempty"` // the instances for which `--where` has no value; absent without any
}

// stateCountJSON counts the instances of one version of a specification in one state.
type stateCountJSON struct {
	Spec        string  `json:"spec"`
	SpecVersion uint64  `json:"spec_version"`
	State       *string `json:"state"`     // its name; null for the sum of the states for whose names a shard had no room
	Instances   uint64  `json:"instances"` // the instances in it
	OffModel    uint64  `json:"off_model"` // how many of them have left their model
	Overdue     uint64  `json:"overdue"`   // how many of them are overdue now
	Deviating   uint64  `json:"deviating"` // how many of them deviate, as above
}

func newInstanceCountCommand(a *cli.App) *cobra.Command {
	var filter client.CountFilter
	cmd := &cobra.Command{
		Use:   "count",
		Short: "Show how many instances are in each state",
		Long: `Show how many instances are in each state, the fullest first, and how many of them deviate:
they took a step that is not ok, broke a rule, missed its deadline, or are overdue now.

The cluster keeps these numbers: it reads no instance.
With --where, the command reads the instances that match, as 'spex instance list' does.`,
		Example: `  spex instance count
  spex instance count --spec order -o json
  spex instance count --where 'event_age > duration("2160h")'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				selection := view.SelectionTypos{Spec: filter.Spec, Where: filter.Where}
				selection.WarnOfConstants(cmd.Context(), a, c)
				counts, err := c.Count(cmd.Context(), filter)
				var partial *client.PartialError
				var unevaluated *client.UnevaluatedError
				if known := errors.As(err, &unevaluated); !errors.As(err, &partial) && !known && err != nil {
					return err
				}
				out := instanceCountsToJSON(a.Namespace(), counts)
				if noteUnevaluated(a, unevaluated); unevaluated != nil {
					out.Unevaluated = unevaluated.Count
				}
				if out.Instances == 0 {
					selection.WarnOfNothing(cmd.Context(), a, c)
				}
				if err := a.Emit(out, func(w io.Writer, p cli.Painter) { drawInstanceCounts(w, p, out, partial != nil) }); err != nil {
					return err
				}
				if out.Truncated {
					a.Notef("More states have instances than are shown: raise --limit, or give --spec.")
				}
				return incomplete(partial)
			})
		},
	}
	cmd.Flags().StringVar(&filter.Spec, "spec", "", "only instances of this specification")
	cmd.Flags().StringVar(&filter.Where, "where", "", "only instances for which this CEL `expression` is true")
	cmd.Flags().Uint32Var(&filter.Limit, "limit", 1000, "at most this many states, up to 10000")
	return cmd
}

func instanceCountsToJSON(namespace string, r *spexv1.CountInstancesResponse) instanceCountsJSON {
	return instanceCountsJSON{
		Namespace: namespace, Instances: r.GetInstances(), OffModel: r.GetOffModel(), Overdue: r.GetOverdue(), Truncated: r.GetTruncated(),
		Deviating: r.GetDeviating(),
		States: cli.MapSlice(r.GetStates(), func(s *spexv1.StateCount) stateCountJSON {
			return stateCountJSON{
				Spec: s.GetSpec(), SpecVersion: s.GetSpecVersion(), State: cli.Optional(s.GetState()),
				Instances: s.GetInstances(), OffModel: s.GetOffModel(), Overdue: s.GetOverdue(),
				Deviating: s.GetDeviating(),
			}
		}),
	}
}

// drawInstanceCounts prints the counts. partial means that some shards did not answer.
func drawInstanceCounts(w io.Writer, p cli.Painter, out instanceCountsJSON, partial bool) {
	where := ""
	if partial {
		where = " on the shards that answered"
	}
	if out.Instances == 0 {
		cli.Printf(w, "No instances%s.\n", where)
		return
	}
	table := cli.NewTable("SPEC", "VERSION", "STATE", "INSTANCES", "DEVIATING", "OVERDUE")
	for _, s := range out.States {
		state := "(other states)"
		if s.State != nil {
			state = *s.State
		}
		table.Row(s.Spec, s.SpecVersion, state, s.Instances, s.Deviating, s.Overdue)
	}
	table.Write(w, p)
	cli.Printf(w, "\n%s%s: %d deviating, %d of them overdue\n", cli.Plural(out.Instances, "instance"), where, out.Deviating, out.Overdue)
}
