package view

import (
	"cmp"
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/text/steptext"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxOccurrences is the largest number of occurrences in one answer of the server.
const maxOccurrences = 1000

// DeviationJSON is the result of spex model deviation.
type DeviationJSON struct {
	Spec           string           `json:"spec"`
	SpecVersion    uint64           `json:"spec_version"`
	From           string           `json:"from"`
	Action         string           `json:"action"`
	To             string           `json:"to"`
	Conformance    string           `json:"conformance"`
	Explanation    string           `json:"explanation"`
	AllowedActions []string         `json:"allowed_actions"`  // what the specification allows instead
	Count          uint64           `json:"count"`            // how often instances took the step
	FirstTime      time.Time        `json:"first_time"`       // when the cluster received the first step, by event time
	LastTime       time.Time        `json:"last_time"`        // the same for the last step
	FirstEventTime *time.Time       `json:"first_event_time"` // when the first step happened, according to its sender
	LastEventTime  *time.Time       `json:"last_event_time"`  // the same for the last step
	LastStoredTime time.Time        `json:"last_stored_time"`
	Consequences   ConsequencesJSON `json:"consequences"`
	Occurrences    []OccurrenceJSON `json:"occurrences"` // the newest of these steps
}

// OccurrenceJSON is a step that deviated.
type OccurrenceJSON struct {
	Instance  string     `json:"instance"`
	Seq       uint64     `json:"seq"`
	Time      time.Time  `json:"time"` // when the step was stored
	EventTime *time.Time `json:"event_time"`
}

// ConsequencesJSON counts the forbidden steps whose origin is one deviation.
type ConsequencesJSON struct {
	Count    uint64        `json:"count"`    // their number
	Examples []exampleJSON `json:"examples"` // up to five of their transitions
}

type exampleJSON struct {
	From   string `json:"from"`
	Action string `json:"action"`
	To     string `json:"to"`
}

// Consequences converts the consequences of a deviation.
func Consequences(d *spexv1.DeviationInfo) ConsequencesJSON {
	c := d.GetConsequences()
	return ConsequencesJSON{Count: c.GetCount(), Examples: cli.MapSlice(c.GetExamples(), func(t *typesv1.Transition) exampleJSON {
		return exampleJSON{t.GetFrom(), t.GetAction(), t.GetTo()}
	})}
}

// String returns the count and the examples as one line.
func (c ConsequencesJSON) String() string {
	steps := cli.MapSlice(c.Examples, func(e exampleJSON) string { return model.Transition(e).String() })
	text := "it led to " + cli.Plural(c.Count, "more forbidden step")
	if len(steps) == 0 {
		return text
	}
	return text + ", such as " + strings.Join(steps, "; ")
}

func optionalTime(t *timestamppb.Timestamp) *time.Time {
	if t == nil {
		return nil
	}
	return new(t.AsTime())
}

// showHappened writes when a step happened, or when it was stored if its program gave no time.
func showHappened(event *time.Time, stored time.Time) string {
	return cli.ShowSecond(*cmp.Or(event, &stored))
}

// NewDeviationCommand returns the command spex model deviation. parse reads a transition.
func NewDeviationCommand(a *cli.App, parse func(string) (model.Transition, error)) *cobra.Command {
	var limit uint32
	var version uint64
	cmd := &cobra.Command{
		Use:   "deviation SPEC TRANSITION",
		Short: "Show a deviation, what is allowed instead, and the newest instances with it",
		Long: `Show why a step deviates, what the specification allows instead, and the instances that
took the step last. A TRANSITION is written as 'spex deviations' shows it, in quotes:
'FROM --[ACTION]-> TO'.`,
		Example: "  spex model deviation order 'pending --[ship]-> shipped'",
		Args:    cli.ExactArgs("SPEC", "TRANSITION"),
		RunE: func(cmd *cobra.Command, args []string) error {
			t, err := parse(args[1])
			if err != nil {
				return cli.Usagef("%v", err)
			}
			if limit < 1 || limit > maxOccurrences {
				return cli.Usagef("--limit must be from 1 to %d", maxOccurrences)
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp, err := c.FindDeviations(cmd.Context(), &spexv1.ListDeviationsRequest{
					Spec: args[0], SpecVersion: version, Transition: &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}, Occurrences: limit,
				})
				if err != nil {
					return err
				}
				if len(resp.GetDeviations()) == 0 {
					return cli.AnswerNo("no step of %s deviated in this way", args[0])
				}
				out := deviationJSON(newest(resp.GetDeviations()))
				return a.Emit(out, func(w io.Writer, p cli.Painter) { drawDeviation(w, p, out) })
			})
		},
	}
	cmd.Flags().Uint32Var(&limit, "limit", 20, "at most this `number` of instances")
	cmd.Flags().Uint64Var(&version, "spec-version", 0, "version of the specification (default: the newest one with the deviation)")
	return cmd
}

func newest(list []*spexv1.DeviationInfo) *spexv1.DeviationInfo {
	d := list[0]
	for _, other := range list {
		if other.GetSpecVersion() > d.GetSpecVersion() {
			d = other
		}
	}
	return d
}

func deviationJSON(d *spexv1.DeviationInfo) DeviationJSON {
	t := d.GetTransition()
	return DeviationJSON{
		Spec: d.GetSpec(), SpecVersion: d.GetSpecVersion(), From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo(), Explanation: d.GetExplanation(),
		AllowedActions: append([]string{}, d.GetAllowedActions()...), Count: d.GetCount(), FirstTime: d.GetFirstTime().AsTime(), LastTime: d.GetLastTime().AsTime(),
		FirstEventTime: optionalTime(d.GetFirstEventTime()), LastEventTime: optionalTime(d.GetLastEventTime()), LastStoredTime: d.GetLastStoredTime().AsTime(),
		Conformance: d.GetConformance(), Consequences: Consequences(d),
		Occurrences: cli.MapSlice(d.GetOccurrences(), func(o *spexv1.Occurrence) OccurrenceJSON {
			return OccurrenceJSON{Instance: o.GetInstance(), Seq: o.GetSeq(), Time: o.GetTime().AsTime(), EventTime: optionalTime(o.GetEventTime())}
		}),
	}
}

func drawDeviation(w io.Writer, p cli.Painter, d DeviationJSON) {
	cli.Printf(w, "%s: %s\n", d.Conformance, d.Explanation)
	if len(d.AllowedActions) > 0 {
		cli.Printf(w, "allowed instead: %s\n", steptext.List(d.AllowedActions))
	}
	if d.Consequences.Count > 0 {
		cli.Println(w, d.Consequences.String())
	}
	cli.Printf(w, "%s since %s\n\n", cli.Plural(d.Count, "time"), showHappened(d.FirstEventTime, d.FirstTime))
	if len(d.Occurrences) == 0 {
		cli.Println(w, "The cluster no longer has reports of the instances.")
		return
	}
	table := cli.NewTable("INSTANCE", "STEP", "TIME")
	for _, o := range d.Occurrences {
		table.Row(o.Instance, o.Seq, showHappened(o.EventTime, o.Time))
	}
	table.Write(w, p)
}

// PreviewJSON is the result of spex model accept --dry-run.
type PreviewJSON struct {
	Refusal   string  `json:"refusal"`   // why the acceptance would fail, or empty
	Before    string  `json:"before"`    // the grade of the model without the transitions
	After     string  `json:"after"`     // its grade with them
	Steps     uint64  `json:"steps"`     // steps that have deviated by the transitions so far
	Instances *uint64 `json:"instances"` // instances that are where one of them begins; null if counting took too long
}

// Preview shows what an acceptance would change.
func Preview(ctx context.Context, a *cli.App, c *client.Client, acceptance client.Acceptance) error {
	acceptance.DryRun = true
	resp, err := c.AcceptDeviations(ctx, acceptance)
	if err != nil {
		return err
	}
	out := PreviewJSON{Refusal: resp.GetRefusal(), Before: resp.GetBefore().GetGrade(), After: resp.GetAfter().GetGrade(), Steps: resp.GetSteps(), Instances: resp.Instances}
	learned := Learned(ctx, c, acceptance.Review)
	err = a.Emit(out, func(w io.Writer, _ cli.Painter) {
		if !learned {
			cli.Printf(w, "Nothing was changed. %s deviated in this way.\n", cli.Plural(out.Steps, "step"))
			if out.Instances != nil {
				cli.Printf(w, "%s now where such a step begins.\n", cli.Plural(*out.Instances, "instance"))
			}
			return
		}
		cli.Printf(w, "Nothing was changed. Grade of the model before %s, after %s.\n", out.Before, out.After)
		cli.Printf(w, "%s deviated in this way; they keep their verdicts.\n", cli.Plural(out.Steps, "step"))
		if out.Instances != nil {
			cli.Printf(w, "%s now where such a step begins: the changed model judges their next steps.\n", cli.Plural(*out.Instances, "instance"))
		}
	})
	if err == nil && out.Refusal != "" {
		if !learned && resp.GetAfter() != nil && !resp.GetAfter().GetEquivalent() {
			return NeedsForce(acceptance.Spec)
		}
		return cli.AnswerNo("%s", out.Refusal)
	}
	return err
}
