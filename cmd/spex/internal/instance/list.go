package instance

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// listOrders are the values of --sort.
var listOrders = map[string]spexv1.InstanceOrder{
	"id":      spexv1.InstanceOrder_INSTANCE_ORDER_UNSPECIFIED,
	"updated": spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED,
	"created": spexv1.InstanceOrder_INSTANCE_ORDER_CREATED,
}

func newInstanceListCommand(a *cli.App) *cobra.Command {
	var filter client.ListFilter
	var limit int
	sort := "id"
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List instances, by id or with the latest first",
		Long: `List instances, ordered by shard and then by id. --sort updated puts the instance with
the latest step first, --sort created the one that began last.

--stuck selects instances that took no step for a while and are in no terminal state,
and instances with a step that has been held for that long.

--where takes a CEL expression with these names:

    id                   the identifier
    spec                 the name of the specification
    spec_version         its version
    state                the current state
    terminal             the state is known, and no transition leaves it
    meta                 the metadata, a map of strings
    seq                  the number of the step that arrived last; the beginning is 1
    created              when Spex stored the first step
    updated              when Spex stored the last step
    age                  the time since updated; small for old records that were just read
    event_time           when the last step happened
    event_age            the time since event_time
    has_event_time       the last step had an event time; if not, event_time is updated
    conformance          the worst of its steps: ok, unchecked, new, pending, unclear or forbidden
    timed_out            the instance has timed out, and has not moved on since
    overdue              it is timed_out, or still lacks a step whose deadline has passed
    broken_rules         the names of the rules that it broke
    overdue_rules        the rules whose deadlines it missed, even if the step came later
    unchecked_rules      the rules that could not be checked
    possible_deviations  the ids of its possible deviations
    order_unknown        event times are too close to tell whether it deviates
    lacks_step           it is not fully checked, since a step is missing
    state_unknown        a missing step may have led it to another state
    lost_commit          the database of an outbox has lost a commit with one of its steps
    impossible_time      a step had an event time that cannot be true
    held                 the number of its held steps
    lost                 the number of held steps that could not be applied, at most 100
    awaiting             the number of steps that are not checked yet
    off_model            it took a transition that is not expected

You can use comparisons, arithmetic, conversions such as double(meta.amount), in, has, size,
startsWith, endsWith, contains, all, exists, exists_one, a ? b : c, and matches with a
constant pattern. There is no map or filter. Write times as duration("2d12h") and
timestamp("2026-01-01T00:00:00Z").

Test a key with has(meta.customer) before you read it. Otherwise the expression has no
value for an instance without that key. The command leaves such instances out, and warns.

Indexes answer --spec, --state, --prefix, --stuck and --sort, and conditions like these:

    spec == "order", state == "paid", id == "o-1", id.startsWith("o-"), !terminal
    < and > on age or updated, > on created
    conformance == "forbidden", off_model, overdue, timed_out
    "covered" in broken_rules, size(broken_rules) > 0, and the same for overdue_rules

Most other searches, such as by metadata or with ||, read every instance of the namespace.
To speed one up, add an indexed condition with &&. Put tests of metadata first, and write
them with ==, in, startsWith or has.`,
		Example: `  spex instance list --sort updated --limit 20
  spex instance list --stuck 1h
  spex instance list --where 'conformance == "forbidden"'
  spex instance list --where 'state == "pending" && age > duration("1h")'
  spex instance list --where 'terminal && event_age > duration("2160h")'
  spex instance list --spec order --where 'has(meta.customer) && meta.customer == "acme"'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 0 {
				return cli.Usagef("--limit must not be negative: 0 means all")
			}
			order, known := listOrders[sort]
			if !known {
				return cli.Usagef("--sort %q: use id, updated or created", sort)
			}
			filter.Limit, filter.Order = limit, order
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				return listInstances(cmd.Context(), a, c, filter)
			})
		},
	}
	cmd.Flags().StringVar(&filter.Spec, "spec", "", "only instances of this specification")
	cmd.Flags().StringVar(&filter.Prefix, "prefix", "", "only instances whose ids begin with this")
	cmd.Flags().StringVar(&filter.State, "state", "", "only instances in this state")
	cmd.Flags().StringVar(&filter.Where, "where", "", "only instances for which this CEL `expression` is true")
	cmd.Flags().Var((*cli.Duration)(&filter.Stuck), "stuck", "only instances without a step for longer than this, in a state that is not terminal")
	cmd.Flags().StringVar(&sort, "sort", sort, "`order`: id, or the latest first by their last step (updated) or their beginning (created)")
	cmd.Flags().IntVar(&limit, "limit", 100, "at most this many; 0 means all, or with --sort the latest 1000")
	return cmd
}

func listInstances(ctx context.Context, a *cli.App, c *client.Client, filter client.ListFilter) error {
	selection := view.SelectionTypos{Spec: filter.Spec, State: filter.State, Where: filter.Where}
	selection.WarnOfConstants(ctx, a, c)
	out := newInstanceList(a, filter.Order)
	filter.Progress = &out.progress
	out.showProgress()
	defer out.hideProgress()
	var partial *client.PartialError
	var unevaluated *client.UnevaluatedError
	for i, err := range c.List(ctx, filter) {
		if errors.As(err, &partial) || errors.As(err, &unevaluated) {
			continue
		}
		if err != nil {
			return err
		}
		if err := out.add(InstanceToJSON(i)); err != nil {
			return err
		}
	}
	out.hideProgress()
	if out.n == 0 {
		selection.WarnOfNothing(ctx, a, c)
	}
	if err := out.end(partial != nil); err != nil {
		return err
	}
	if out.n > 0 && out.n == filter.Limit || filter.Limit == 0 && filter.Order != 0 && out.n == client.MaxPage {
		a.Notef("Only the first %d are shown, and there may be more: raise --limit.", out.n)
	}
	noteUnevaluated(a, unevaluated)
	return incomplete(partial)
}

// instancePage is how many instances a list keeps in memory before it prints them.
const instancePage = 1000

// instanceList prints a list of instances in parts, since a cluster may have millions.
type instanceList struct {
	a     *cli.App
	json  *cli.JSONList // nil without -o json
	table *cli.Table
	at    func(i InstanceJSON) time.Time
	n     int

	progress client.ListProgress
	// drawn is the line of progress, while there is one.
	drawn interface{ Stop() }
}

// showProgress draws a line on a terminal while the list takes long.
func (l *instanceList) showProgress() {
	if l.json != nil && l.a.StdoutTTY { // JSON is printed at any time, and would run into the line
		return
	}
	l.drawn = l.a.StartProgress(func() string {
		line := "searching"
		if n := l.progress.Examined(); n > 0 {
			line += ": " + cli.Plural(n, "instance") + " examined"
		}
		if at := l.progress.Reached(); !at.IsZero() {
			line += ", back to " + cli.ShowSecond(at)
		}
		return line
	})
}

func (l *instanceList) hideProgress() {
	if l.drawn != nil {
		l.drawn.Stop()
		l.drawn = nil
	}
}

func newInstanceList(a *cli.App, order spexv1.InstanceOrder) *instanceList {
	l := &instanceList{a: a, at: func(i InstanceJSON) time.Time { return time.Time(i.UpdatedAt) }}
	when := "UPDATED"
	if order == spexv1.InstanceOrder_INSTANCE_ORDER_CREATED {
		when, l.at = "CREATED", func(i InstanceJSON) time.Time { return time.Time(i.CreatedAt) }
	}
	l.table = cli.NewTable("ID", "SPEC", "STATE", "STEPS", when, "CONFORMANCE", "NOTE")
	if a.Options.Output == cli.OutputJSON {
		l.json = cli.NewJSONList(a.Stdout)
	}
	return l
}

func (l *instanceList) add(i InstanceJSON) error {
	l.n++
	if l.json != nil {
		return l.json.Add(i)
	}
	l.table.Row(i.ID, i.Spec, i.State, i.Seq, cli.ShowSecond(l.at(i)), i.conformanceCell(), instanceNote(i))
	if l.n%instancePage > 0 {
		return nil
	}
	l.hideProgress()
	defer l.showProgress()
	return l.a.EmitText(l.table.WritePart)
}

// end prints the rest. partial means that some shards did not answer.
func (l *instanceList) end(partial bool) error {
	switch {
	case l.json != nil:
		return l.json.End()
	case l.n == 0 && partial:
		cli.Println(l.a.Stdout, "No instances on the shards that answered.")
		return nil
	case l.n == 0:
		cli.Println(l.a.Stdout, "No instances.")
		return nil
	}
	return l.a.EmitText(l.table.WritePart)
}

// incomplete returns the error for a list to which some shards did not contribute.
func incomplete(partial *client.PartialError) error {
	if partial == nil {
		return nil
	}
	return partial
}
