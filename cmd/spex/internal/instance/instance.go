package instance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/model"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const conformanceHelp = `Spex records every step, and shows its conformance:

  ok         the specification allows the step, or somebody has accepted it
  unchecked  it is a possible deviation, or Spex could not check all of it
  forbidden  the specification does not allow it, or it breaks a rule
  pending    it is held, or not judged yet

The exit status is 1 for a forbidden step. on_error of the specification can change that.

With "model: learned", a step can also be new (allowed, but not learned)
or unclear, and during learning only a broken rule gives status 1: see
docs/models.md#review-the-deviations.`

// NewCommand returns the command spex instance.
func NewCommand(a *cli.App) *cobra.Command {
	return cli.GroupCommand(&cobra.Command{
		Use:   "instance COMMAND",
		Short: "Begin, advance and inspect workflow instances",
	},
		newInstanceInitCommand(a),
		newInstanceTransitionCommand(a),
		newInstanceAdoptCommand(a),
		newInstanceMockCommand(a),
		newInstanceGetCommand(a),
		newInstanceListCommand(a),
		newInstanceCountCommand(a),
		newInstanceDeleteCommand(a),
		newInstanceEraseCommand(a),
	)
}

func newInstanceInitCommand(a *cli.App) *cobra.Command {
	var state, requestID string
	var meta []string
	var version uint64
	cmd := &cobra.Command{
		Use:   "init SPEC ID",
		Short: "Begin an instance of a specification",
		Long: `Begin an instance of a specification, in its initial state or in that of --state.

` + conformanceHelp,
		Example: "  spex instance init order order-17 --meta customer=acme",
		Args:    cli.ExactArgs("SPEC", "ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			pairs, err := parsePairs("--meta", meta)
			if err != nil {
				return err
			}
			opts := []client.InitOption{client.WithMeta(pairs)}
			if state != "" {
				opts = append(opts, client.WithInitialState(state))
			}
			if version != 0 {
				opts = append(opts, client.WithSpecVersion(version))
			}
			if requestID != "" {
				opts = append(opts, client.WithRequestID(requestID))
			}
			return reportStep(cmd.Context(), a, func(c *client.Client) (*spexv1.StepResponse, error) {
				return c.Init(cmd.Context(), args[0], args[1], opts...)
			})
		},
	}
	cmd.Flags().StringVar(&state, "state", "", "state to begin in (default: the initial state of the specification)")
	cmd.Flags().StringArrayVar(&meta, "meta", nil, "`key=value` kept with the instance, repeatable")
	cmd.Flags().Uint64Var(&version, "spec-version", 0, "version of the specification (default: the newest)")
	cmd.Flags().StringVar(&requestID, "request-id", "", "request id, which makes the call idempotent: a retry with the same one has no further effect (default: a new one)")
	return cmd
}

func newInstanceTransitionCommand(a *cli.App) *cobra.Command {
	var requestID string
	var after, data []string
	var expected uint64
	var observation observationFlags
	var when eventTimeFlag
	cmd := &cobra.Command{
		Use:   "transition ID ACTION [STATE]",
		Short: "Record a step of an instance",
		Long: `Record that an instance did ACTION and is now in STATE. Write __internal__ for the
internal action. Without STATE, the specification determines the new state; an action
that it does not allow there leads where it always does, or leaves the instance in its state.

With an empty ACTION, Spex takes the action that leads to STATE. If none does, the step is
forbidden. If the instance is in STATE already, there is no step.

The step happens now, by the cluster's clock, so earlier steps that still wait in an outbox
or a queue go before it. For a step of the past, give --event-time.

With --after the step waits for steps that other programs have yet to report: Spex stores
it, and judges it when they have arrived, or after the cause_timeout of the specification.
A step of an unknown instance waits 10 minutes, whatever cause_timeout says.

` + conformanceHelp,
		Example: `  spex instance transition order-17 pay paid --data amount=59.90
  spex instance transition order-16 pay --event-time 2026-12-01T18:00:00Z
  spex instance transition order-17 ship --request-id parcel-4 --after payment-9
  spex instance transition order-18 '' shipped --from-state paid --adopt order`,
		Args: cli.RangeArgs(2, "ID", "ACTION", "STATE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			state := ""
			if len(args) == 3 {
				if state = args[2]; state == "" {
					return cli.Usagef("STATE is empty: omit it to take the state from the specification")
				}
			}
			if args[1] == "" && state == "" {
				return cli.Usagef("ACTION is empty: give STATE, and Spex finds the action")
			}
			fields, err := parsePairs("--data", data)
			if err != nil {
				return err
			}
			opts, err := observation.options()
			if err != nil {
				return err
			}
			opts = append(opts, client.WithData(fields))
			if expected != 0 {
				opts = append(opts, client.WithExpectedSeq(expected))
			}
			if requestID != "" {
				opts = append(opts, client.WithRequestID(requestID))
			}
			if len(after) > 0 {
				opts = append(opts, client.WithAfter(after...))
			}
			return when.report(cmd.Context(), a, args[0], args[1], state, opts)
		},
	}
	cmd.Flags().StringArrayVar(&data, "data", nil, "`key=value` kept with the step, for rules; repeatable")
	cmd.Flags().StringArrayVar(&after, "after", nil, "`request-id` of a step that this one follows from, repeatable")
	observation.register(cmd)
	when.register(cmd, "when the step happened")
	cmd.Flags().Uint64Var(&expected, "expected-seq", 0, "sequence number that the step must get (default: any)")
	cmd.Flags().StringVar(&requestID, "request-id", "", "request id, which makes the call idempotent: a retry with the same one has no further effect (default: a new one)")
	return cmd
}

// reportStep sends one step and shows the answer. A rejection ends the command with the answer "no".
func reportStep(ctx context.Context, a *cli.App, send func(c *client.Client) (*spexv1.StepResponse, error)) error {
	return a.WithClient(ctx, func(c *client.Client) error {
		resp, err := send(c)
		var deviation *client.DeviationError
		if err != nil && !errors.As(err, &deviation) {
			return err
		}
		out := stepResultToJSON(resp)
		if err := a.Emit(out, func(w io.Writer, p cli.Painter) { drawStepResult(w, p, out) }); err != nil {
			return err
		}
		if deviation != nil {
			return rejection(out)
		}
		return nil
	})
}

// rejection returns the error for a step that is recorded and nevertheless rejected.
func rejection(r stepResultJSON) error {
	switch r.Conformance {
	case client.ConformanceNew:
		return cli.AnswerNo("the step is stored and allowed, but on_error makes an error of a step that was never seen before")
	case client.ConformanceUnclear:
		return cli.AnswerNo("the step is stored, but the model is not enough to tell whether it is allowed, and on_error makes that an error")
	}
	return cli.AnswerNo("the step is stored, but the specification forbids it")
}

func drawStepResult(w io.Writer, p cli.Painter, r stepResultJSON) {
	if r.Held != nil {
		drawHeldStep(w, p, r)
		return
	}
	if noStepMeanings[r.Effect] != "" {
		drawNoStep(w, p, r)
		return
	}
	c := view.ConformanceCell(r.Conformance)
	c.Text += conformanceMeanings[r.Conformance]
	cli.Printf(w, "%s  %s\n", p.Paint(cli.Header, r.ID), p.Paint(c.Style, c.Text))
	var l cli.Pairs
	l.Add("  step", fmt.Sprintf("%d: %s", r.Seq, r.showStep()))
	l.Add("  spec", fmt.Sprintf("%s version %d", r.Spec, r.SpecVersion))
	for _, f := range r.Findings {
		if title := f.Headline(); title != "" {
			l.Add("  rule", title)
		}
	}
	if r.Explanation != "" {
		l.Add("  why", view.WithCauses(r.Explanation, r.Findings...))
	}
	if len(r.BrokenRules) > 0 && !r.Rejected {
		l.Add("  note", "not rejected: on_error.rule accepts steps that break a rule")
	} else if r.Conformance == client.ConformanceForbidden && !r.Rejected {
		note := "not rejected: on_error accepts forbidden steps"
		if r.Verdict != "deviation_not_equivalent" {
			note += ", or Spex is still learning"
		}
		l.Add("  note", note)
	}
	if r.Effect == "adopted" && r.Seq > 1 {
		l.Add("  note", "the instance was unknown, and was adopted in "+r.FromState+" first")
	} else if r.Judgement != nil && r.Judgement.Reason == model.ReasonMultipleInitial {
		l.Add("  note", "for instances that are already under way, use spex instance adopt")
	}
	if r.Late {
		l.Add("  note", "it arrived late, and was judged at its place before later steps")
	}
	if len(r.WithdrawnSeqs) > 0 {
		l.Add("  note", "it withdraws what was reported about "+showSeqs(r.WithdrawnSeqs))
	}
	if r.Duplicate {
		l.Add("  note", "already recorded: this is the first answer again")
	}
	l.Write(w, p)
}

// parsePairs reads the key=value arguments of a flag.
func parsePairs(flag string, args []string) (map[string]string, error) {
	meta := make(map[string]string, len(args))
	for _, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok || key == "" {
			return nil, cli.Usagef("%s %q: write key=value", flag, arg)
		}
		if _, twice := meta[key]; twice {
			return nil, cli.Usagef("%s %q: the key %q is given twice", flag, arg, key)
		}
		meta[key] = value
	}
	return meta, nil
}

// conformanceMeanings continue the word in the heading of a response.
var conformanceMeanings = map[string]string{
	client.ConformanceForbidden: " by the specification",
	client.ConformanceNew:       ": first time seen; the specification allows it",
	client.ConformanceUnclear:   ": the model is not enough to tell whether it is allowed",
}
