package instance

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/text/steptext"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// refusedJSON is what a command has done with a file of refused steps.
type refusedJSON struct {
	Steps     []refusedStepJSON `json:"steps"`     // the selected steps that are still in the file, oldest first
	Stored    int               `json:"stored"`    // how many `send` has stored
	Discarded int               `json:"discarded"` // how many `discard` has removed
	Dropped   uint64            `json:"dropped"`   // older steps that were dropped because the file was full
	Damaged   uint64            `json:"damaged"`   // lines that cannot be read
}

// refusedStepJSON is a step that a server has refused.
type refusedStepJSON struct {
	Time      time.Time `json:"time"`       // when it came into the file
	Namespace string    `json:"namespace"`  // of its instance
	ID        string    `json:"id"`         // of its instance
	Operation string    `json:"operation"`  // `Init` or `Transition`
	Spec      string    `json:"spec"`       // the specification of an `Init`
	Action    string    `json:"action"`     // the action of a `Transition`
	State     string    `json:"state"`      // empty if the program has left it out
	RequestID string    `json:"request_id"` // it is sent again with this id
	Reason    string    `json:"reason"`     // such as `INSTANCE_IDENTIFIER_NOT_FOUND`
	Message   string    `json:"message"`    // what the server said

	Data map[string]string `json:"data"` // the data of the step
}

// acceptedClusterJSON names the cluster that a directory belongs to.
type acceptedClusterJSON struct {
	ClusterID string `json:"cluster_id"` // as in `spex cluster status`
}

// NewRefusedCommand returns the command spex refused.
func NewRefusedCommand(a *cli.App) *cobra.Command {
	return cli.GroupCommand(&cobra.Command{
		Use:   "refused COMMAND",
		Short: "Show the refused steps of a service, and send them again",
		Long: `A Go program with Async.Dir keeps the steps that a server refused for good in that
directory. These commands work on it, also while the program runs. Run them as the
user of the program, or as root.`,
	}, newRefusedListCommand(a), newRefusedSendCommand(a), newRefusedDiscardCommand(a), newAcceptClusterCommand(a))
}

// onRefused completes a command that works on the steps that its flags select.
func onRefused(a *cli.App, cmd *cobra.Command, run func(ctx context.Context, dir string, steps []client.RefusedStep, out refusedJSON) error) *cobra.Command {
	ids := cmd.Flags().StringArray("instance", nil, "only the steps of the instance with this `id`; may be repeated")
	requests := cmd.Flags().StringArray("request-id", nil, "only the step with this request `id`; may be repeated")
	reason := cmd.Flags().String("reason", "", "only the steps that were refused for this `reason`")
	cmd.Args = cli.ExactArgs("DIR")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name := strings.TrimPrefix(strings.ToUpper(*reason), "REASON_")
		if _, ok := typesv1.Reason_value["REASON_"+name]; !ok && *reason != "" {
			return cli.Usagef("--reason %q is unknown: give one that 'spex refused list' shows", *reason)
		}
		file, err := client.ReadRefused(args[0])
		if err != nil {
			return err
		}
		if file.Dropped > 0 {
			a.Warnf("the file was full, and has lost %s: raise Async.MaxRefusedBytes", cli.Plural(file.Dropped, "older step"))
		}
		if file.Damaged > 0 {
			a.Warnf("%s of the file cannot be read; after a crash of the program that is no loss", cli.Plural(file.Damaged, "line"))
		}
		steps := slices.DeleteFunc(file.Steps, func(s client.RefusedStep) bool {
			return len(*ids) > 0 && !slices.Contains(*ids, s.ID) || len(*requests) > 0 && !slices.Contains(*requests, s.RequestID) ||
				name != "" && refusedStepOf(s).Reason != name || cmd.Flags().Changed("namespace") && s.Namespace != a.Namespace()
		})
		return run(cmd.Context(), args[0], steps, refusedJSON{Steps: []refusedStepJSON{}, Dropped: file.Dropped, Damaged: file.Damaged})
	}
	return cmd
}

func refusedStepOf(s client.RefusedStep) refusedStepJSON {
	e := &client.Error{Message: s.Err.Error()}
	errors.As(s.Err, &e)
	return refusedStepJSON{
		Time: s.Time, Namespace: s.Namespace, ID: s.ID, Operation: s.Operation, Spec: s.Spec, Action: s.Action, State: s.State,
		RequestID: s.RequestID, Reason: strings.TrimPrefix(e.Reason.String(), "REASON_"), Message: e.Message, Data: view.DataJSON(s.Data()),
	}
}

// drawRefused writes a table of steps, and for each reason the first message.
func drawRefused(w io.Writer, p cli.Painter, steps []refusedStepJSON) {
	t := cli.NewTable("REFUSED", "NAMESPACE", "INSTANCE", "STEP", "REASON")
	count := map[string]int{}
	var first []refusedStepJSON
	for _, s := range steps {
		step := steptext.Cell(s.Action)
		if s.Operation == "Init" {
			step = "begin " + s.Spec
		}
		if s.State != "" {
			step += " -> " + s.State
		}
		t.Row(cli.ShowSecond(s.Time), s.Namespace, s.ID, step, s.Reason)
		view.AddNotes(t, view.ShowData(s.Data))
		if count[s.Reason]++; count[s.Reason] == 1 {
			first = append(first, s)
		}
	}
	t.Write(w, p)
	for _, s := range first {
		cli.Printf(w, "\n%s with %s. The first: %s\n", cli.Plural(count[s.Reason], "step"), s.Reason, s.Message)
	}
}

func newRefusedListCommand(a *cli.App) *cobra.Command {
	return onRefused(a, &cobra.Command{
		Use:     "list DIR",
		Short:   "List the refused steps in a directory",
		Long:    "List the refused steps in a directory, oldest first. With -o json each has its request\nid and its message.",
		Example: "  spex refused list /var/lib/shop/spex",
	}, func(_ context.Context, _ string, steps []client.RefusedStep, out refusedJSON) error {
		out.Steps = cli.MapSlice(steps, refusedStepOf)
		return a.Emit(out, func(w io.Writer, p cli.Painter) {
			if len(steps) == 0 {
				cli.Println(w, "No refused steps.")
				return
			}
			drawRefused(w, p, out.Steps)
		})
	})
}

func newRefusedSendCommand(a *cli.App) *cobra.Command {
	return onRefused(a, &cobra.Command{
		Use:   "send DIR",
		Short: "Send refused steps again",
		Long: `Send refused steps again, with their request ids and the times at which they happened.
Mend the cause first. The steps arrive late: see docs/verdicts.md#the-order-of-steps.

Stored steps leave the file. A step that is refused again stays, with the later steps
of its instance, and the exit status is 1. Repeating the command stores no step twice.`,
		Example: "  spex instance init order order-17\n  spex refused send /var/lib/shop/spex --instance order-17",
	}, func(ctx context.Context, dir string, steps []client.RefusedStep, out refusedJSON) error {
		return a.WithClient(ctx, func(c *client.Client) error {
			left, err := c.SendRefused(ctx, dir, steps)
			out.Stored, out.Steps = len(steps)-len(left), cli.MapSlice(left, refusedStepOf)
			if err != nil {
				a.Notef("Stored %d of %s.", out.Stored, cli.Plural(len(steps), "step"))
				return err
			}
			if err := a.Emit(out, func(w io.Writer, p cli.Painter) {
				cli.Printf(w, "Stored %d of %s.\n", out.Stored, cli.Plural(len(steps), "step"))
				if len(left) > 0 {
					drawRefused(w, p, out.Steps)
				}
			}); err != nil || len(left) == 0 {
				return err
			}
			return cli.AnswerNo("the file keeps %s", cli.Plural(len(left), "step"))
		})
	})
}

func newRefusedDiscardCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "discard DIR",
		Short:   "Remove refused steps without sending them",
		Long:    "Remove refused steps from their file, for good. The command asks first.",
		Example: "  spex refused discard /var/lib/shop/spex --instance order-17",
	}
	yes := cmd.Flags().BoolP("yes", "y", false, "do not ask")
	return onRefused(a, cmd, func(ctx context.Context, dir string, steps []client.RefusedStep, out refusedJSON) error {
		count := cli.Plural(len(steps), "step")
		if !*yes && len(steps) > 0 {
			if !a.AsksPeople() {
				return cli.Usagef("this removes %s for good: confirm it with --yes", count)
			}
			if ok, err := a.Confirm(ctx, "Remove "+count+" for good?"); !ok {
				return cmp.Or(err, cli.AnswerNo("nothing was removed"))
			}
		}
		if err := client.DiscardRefused(dir, steps); err != nil {
			return err
		}
		out.Discarded = len(steps)
		return a.Emit(out, func(w io.Writer, _ cli.Painter) { cli.Printf(w, "Discarded %s.\n", count) })
	})
}

func newAcceptClusterCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "accept-cluster DIR",
		Short: "Let the waiting steps in a directory go to a new cluster",
		Long: `The steps in a directory wait while another cluster than their own is at the address,
until a backup is restored into it. If no restore will come, this command lets them go
to the cluster at --addr as it is. The cluster refuses the steps of instances that it lacks.`,
		Example: "  spex refused accept-cluster /var/lib/shop/spex --addr spex-1:7300",
		Args:    cli.ExactArgs("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				id, err := c.AcceptCluster(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				return a.Emit(acceptedClusterJSON{id}, func(w io.Writer, _ cli.Painter) {
					cli.Printf(w, "The steps in %s now go to the cluster %s.\n", args[0], id)
				})
			})
		},
	}
}
