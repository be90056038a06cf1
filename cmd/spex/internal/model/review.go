package model

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/text/steptext"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxReviewed is the largest number of transitions in one review.
const maxReviewed = 100

// reviewFlags are the flags that accept and reject have in common.
type reviewFlags struct {
	owner, reason string
	specVersion   uint64
	dryRun        bool
}

func (f *reviewFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.owner, "owner", "", "who is responsible for the decision; required")
	cmd.Flags().StringVar(&f.reason, "reason", "", "why; required")
	cmd.Flags().Uint64Var(&f.specVersion, "spec-version", 0, "version of the specification (default: the newest)")
}

// review builds the review from the flags and the arguments SPEC TRANSITION...
func (f *reviewFlags) review(args []string) (client.Review, error) {
	r := client.Review{Spec: args[0], SpecVersion: f.specVersion, Owner: f.owner, Reason: f.reason}
	switch {
	case f.owner == "" && !f.dryRun:
		return r, cli.Usagef("--owner is missing: name who is responsible for the decision")
	case f.reason == "" && !f.dryRun:
		return r, cli.Usagef("--reason is missing: state why, for readers of the history of the model")
	case len(args)-1 > maxReviewed:
		return r, cli.Usagef("%d transitions are above the limit of %d for one command", len(args)-1, maxReviewed)
	}
	for _, arg := range args[1:] {
		t, err := parseTransitionArg(arg)
		if err != nil {
			return r, cli.Usagef("%v", err)
		}
		r.Transitions = append(r.Transitions, &typesv1.Transition{From: t.From, Action: t.Action, To: t.To})
	}
	return r, nil
}

// parseTransitionArg reads a transition in the notation of 'spex deviations' or of .spex files.
func parseTransitionArg(arg string) (model.Transition, error) {
	return model.ParseTransition(steptext.Notation(arg))
}

// reviewArgs requires SPEC and at least one transition.
func reviewArgs(_ *cobra.Command, args []string) error {
	switch len(args) {
	case 0:
		return cli.Usagef("SPEC is missing")
	case 1:
		return cli.Usagef("TRANSITION is missing: give one or more, each as 'FROM --[ACTION]-> TO'")
	}
	return nil
}

func newModelAcceptCommand(a *cli.App) *cobra.Command {
	var flags reviewFlags
	var expires string
	var force bool
	cmd := &cobra.Command{
		Use:   "accept SPEC TRANSITION...",
		Short: "Add deviating transitions to the model: such steps are ok from then on",
		Long: `Add deviating transitions to the model of a specification. A TRANSITION is
written as 'spex deviations' shows it, in quotes: 'FROM --[ACTION]-> TO',
'FROM changes to TO' or 'begins in STATE'.

An acceptance covers exactly these transitions, not the steps that follow them. It also
holds in new versions of the specification, unless 'spex spec apply' says otherwise.
'spex spec amend' writes it into the file of the specification.

The command compares the model with its specification without the transitions and
with them. If the model would no longer be equivalent, the command changes nothing and
ends with status 1, unless --force is given. A model that merely lacks parts of the
specification (COVERAGE_GAP) may still lack them. If the model stays equivalent only with
several transitions together, accept them in one command. The command returns when every
shard uses the model.

With --expires the transitions are removed again at the given time, unless they are
accepted anew. Give a duration (36h, 30d), a day (2026-12-31: they are removed when that
day ends, UTC) or a time (2026-12-31T18:00:00Z).`,
		Example: `  spex model accept order 'paid --[refund]-> refunded' --owner payments --reason 'ticket 4711' --expires 30d`,
		Args:    reviewArgs,
	}
	flags.register(cmd)
	cmd.Flags().StringVar(&expires, "expires", "", "when the acceptance ends: a duration, a day or a time (default: never)")
	cmd.Flags().BoolVar(&flags.dryRun, "dry-run", false, "change nothing, and show what would change")
	cmd.Flags().BoolVar(&force, "force", false, "also accept transitions that end the equivalence, or that have not deviated")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		review, err := flags.review(args)
		if err != nil {
			return err
		}
		acceptance := client.Acceptance{Review: review, Force: force}
		if expires != "" {
			if acceptance.Expires, err = parseExpiry(expires, a.Now()); err != nil {
				return cli.Usagef("--expires: %v", err)
			}
		}
		raiseTimeout(a, cmd)
		return a.WithClient(cmd.Context(), func(c *client.Client) error {
			if expires != "" {
				if acceptance.Expires, err = expiryInCluster(cmd.Context(), a, c, "--expires", expires); err != nil {
					return err
				}
			}
			if flags.dryRun {
				return view.Preview(cmd.Context(), a, c, acceptance)
			}
			learned := view.Learned(cmd.Context(), c, review)
			resp, err := c.AcceptDeviations(cmd.Context(), acceptance)
			var refused *client.Error
			if errors.Is(err, client.ErrModelNotEquivalent) && errors.As(err, &refused) {
				if !learned {
					return view.NeedsForce(review.Spec)
				}
				return cli.AnswerNo("%s", refused.Message)
			}
			if err != nil {
				return err
			}
			out := acceptedToJSON(resp, acceptance)
			return a.Emit(out, func(w io.Writer, _ cli.Painter) { drawAccepted(w, out, learned) })
		})
	}
	return cmd
}

// parseExpiry reads a point in time, or the duration until then.
func parseExpiry(text string, now time.Time) (time.Time, error) {
	if d, err := cli.ParseDuration(text); err == nil {
		return now.Add(d), nil
	}
	if day, err := time.Parse(time.DateOnly, text); err == nil {
		return notOver(day.AddDate(0, 0, 1), text, now)
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return notOver(t, text, now)
	}
	return time.Time{}, fmt.Errorf("%q is neither a duration above zero (36h, 30d), nor a day (2026-12-31), nor a time (2026-12-31T18:00:00Z)", text)
}

// expiryInCluster is parseExpiry by the cluster's clock, for the value of a flag. By a clock that is ahead, a deviation would pass
// the gates for longer than the user said.
func expiryInCluster(ctx context.Context, a *cli.App, c *client.Client, flag, text string) (time.Time, error) {
	now, err := view.ClusterClock(ctx, a, c)
	if err != nil {
		return time.Time{}, err
	}
	end, err := parseExpiry(text, now())
	if err != nil {
		return time.Time{}, cli.Usagef("%s: %v", flag, err)
	}
	return end, nil
}

func notOver(t time.Time, text string, now time.Time) (time.Time, error) {
	if !t.After(now) {
		return time.Time{}, fmt.Errorf("%q has passed", text)
	}
	return t, nil
}

func drawAccepted(w io.Writer, out acceptedJSON, learned bool) {
	switch {
	case !out.Changed:
		cli.Printf(w, "%s already has them", out.Model.Spec)
	case out.Added == 0:
		cli.Printf(w, "accepted anew in %s", out.Model.Spec)
	default:
		cli.Printf(w, "accepted %s into %s", cli.Plural(out.Added, "transition"), out.Model.Spec)
	}
	if learned {
		cli.Printf(w, ", model version %d with %s", out.Model.Version, cli.Plural(out.Model.Transitions, "transition"))
	}
	if t := time.Time(out.ExpiresAt); out.Changed && !t.IsZero() {
		cli.Printf(w, ", until %s", cli.ShowSecond(t))
	}
	cli.Println(w, "")
	if learned && out.Before != nil && out.After != nil {
		cli.Printf(w, "grade before %s, after %s\n", showModelGrade(out.Before), showModelGrade(out.After))
	}
	if out.Changed && time.Time(out.ExpiresAt).IsZero() {
		cli.Println(w, "'spex spec amend FILE' writes what is accepted into the file of the specification.")
	}
}

func showModelGrade(g *modelGradeJSON) string {
	if g.Grade == nil {
		return "none: the model needs exactly one initialisation"
	}
	if len(g.Trace) > 0 {
		return fmt.Sprintf("%s (it can do %s)", *g.Grade, strings.Join(g.Trace, ", "))
	}
	return *g.Grade
}

func newModelRejectCommand(a *cli.App) *cobra.Command {
	var flags reviewFlags
	cmd := &cobra.Command{
		Use:   "reject SPEC TRANSITION...",
		Short: "Record that deviations were reviewed and are wrong",
		Long: `Record that deviations were reviewed and are wrong. The model does not change: such
steps still deviate. 'spex deviations' shows the note, and no longer counts the
deviation as unreviewed; with --fail-on-deviation it fails if the step happens again.
A TRANSITION is written as 'spex deviations' shows it, in quotes: 'FROM --[ACTION]-> TO'.`,
		Example: `  spex model reject order 'cart --[ship]-> shipped' --owner warehouse --reason 'bug 12, fixed in 3.4'`,
		Args:    reviewArgs,
	}
	flags.register(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		review, err := flags.review(args)
		if err != nil {
			return err
		}
		return a.WithClient(cmd.Context(), func(c *client.Client) error {
			resp, err := c.RejectDeviations(cmd.Context(), review)
			if err != nil {
				return err
			}
			out := rejectedJSON{Changed: resp.GetChanged(), Model: view.ModelToJSON(resp.GetModel())}
			return a.Emit(out, func(w io.Writer, _ cli.Painter) {
				what := "rejected " + cli.Plural(len(review.Transitions), "transition")
				if !out.Changed {
					what = "rejected already"
				}
				cli.Printf(w, "%s: %s, %s not reviewed\n", out.Model.Spec, what, cli.Plural(out.Model.Deviations, "deviation"))
			})
		})
	}
	return cmd
}

func newModelHistoryCommand(a *cli.App) *cobra.Command {
	var version uint64
	var limit int
	cmd := &cobra.Command{
		Use:   "history SPEC",
		Short: "Show what happened to the model of a specification",
		Long: fmt.Sprintf(`Show what happened to the model of a specification, newest first: what was learned
and imported, seals, what was accepted, rejected and withdrawn, by whom and why.
Spex keeps the last %d events of each version of a specification.`, view.MaxModelEvents),
		Args: cli.ExactArgs("SPEC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 || limit > view.MaxModelEvents {
				return cli.Usagef("--limit must be from 1 to %d", view.MaxModelEvents)
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp, err := c.ModelHistory(cmd.Context(), args[0], version, limit)
				if err != nil {
					return err
				}
				out := historyToJSON(resp)
				return a.Emit(out, func(w io.Writer, p cli.Painter) { drawModelHistory(w, p, out) })
			})
		},
	}
	cmd.Flags().Uint64Var(&version, "spec-version", 0, "version of the specification (default: the newest)")
	cmd.Flags().IntVar(&limit, "limit", view.MaxModelEvents, "at most this many")
	return cmd
}

func drawModelHistory(w io.Writer, p cli.Painter, out modelHistoryJSON) {
	if len(out.Events) == 0 {
		cli.Println(w, "Nothing has happened to the model.")
		return
	}
	t := cli.NewTable("TIME", "MODEL VERSION", "EVENT", "ADDED", "REMOVED", "OWNER", "BY")
	for _, e := range out.Events {
		t.Row(cli.ShowSecond(time.Time(e.Time)), e.Version, strings.ReplaceAll(e.Event, "_", " "), e.Added, e.Removed, e.Owner, e.Principal)
		if e.Reason != "" {
			t.Note(e.Reason)
		}
		if until := time.Time(e.ExpiresAt); !until.IsZero() {
			t.Note("until " + cli.ShowSecond(until))
		}
		for _, tr := range e.Transitions {
			t.Note(view.ShowTransition(tr.From, tr.Action, tr.To))
		}
	}
	t.Write(w, p)
	switch {
	case out.Truncated && len(out.Events) < view.MaxModelEvents:
		cli.Println(w, "There may be older events: raise --limit.")
	case out.Truncated:
		cli.Println(w, "There may have been older events.")
	}
}

// acceptedJSON is the answer of model accept. Before and After are null when the comparison took too
// long; only --force accepts transitions in that case.
type acceptedJSON struct {
	Added     uint32          `json:"added"` // transitions that the model did not have
	Changed   bool            `json:"changed"`
	ExpiresAt view.JSONTime   `json:"expires_at"` // when the acceptance ends
	Before    *modelGradeJSON `json:"before"`     // without the transitions; null if comparing took too long, which needs `--force`
	After     *modelGradeJSON `json:"after"`      // the same with them
	Model     view.ModelJSON  `json:"model"`      // the model afterwards
}

// modelGradeJSON is how a model compares with its specification.
type modelGradeJSON struct {
	Equivalent bool     `json:"equivalent"` // the model is branching bisimilar to its specification
	Grade      *string  `json:"grade"`
	Trace      []string `json:"trace"` // for `EXTRA_BEHAVIOUR`, a trace that the specification forbids
}

// rejectedJSON is the answer of model reject.
type rejectedJSON struct {
	Changed bool           `json:"changed"`
	Model   view.ModelJSON `json:"model"` // the model afterwards
}

// modelHistoryJSON is the answer of model history.
type modelHistoryJSON struct {
	Model     view.ModelJSON   `json:"model"`     // the model now
	Events    []modelEventJSON `json:"events"`    // newest first
	Truncated bool             `json:"truncated"` // there may be more: `--limit` was reached, or the limit of what is kept
}

// modelEventJSON is one event of the history of a model.
type modelEventJSON struct {
	Time         view.JSONTime         `json:"time"`       // when it happened; for `learned`, the last time
	FirstTime    view.JSONTime         `json:"first_time"` // for `learned`, the first time
	Event        string                `json:"event"`      // `learned`, `imported`, `sealing`, `sealed`, `seal_aborted`, `learning`, `accepted`, `rejected`, `withdrawn`
	Version      uint64                `json:"version"`    // the version of the model afterwards
	ModeRevision uint64                `json:"mode_revision"`
	Added        uint32                `json:"added"`       // the number of added transitions
	Removed      uint32                `json:"removed"`     // the number of removed ones
	Owner        string                `json:"owner"`       // of a review; for `withdrawn`, of the acceptances that ended, if they agree
	Reason       string                `json:"reason"`      // likewise
	Principal    string                `json:"principal"`   // the caller; `spex/review` for the cluster itself
	ExpiresAt    view.JSONTime         `json:"expires_at"`  // when an acceptance ends
	Transitions  []view.TransitionJSON `json:"transitions"` // what was accepted, rejected or withdrawn, up to 100
}

// rejectionJSON is the note about a deviation that was rejected.
type rejectionJSON struct {
	Owner     string        `json:"owner"`  // who is responsible
	Reason    string        `json:"reason"` // why it was rejected
	Principal string        `json:"principal"`
	Time      view.JSONTime `json:"time"` // when
}

func rejectionToJSON(r *spexv1.Rejection) *rejectionJSON {
	if r == nil {
		return nil
	}
	return &rejectionJSON{Owner: r.GetOwner(), Reason: r.GetReason(), Principal: r.GetPrincipal(), Time: view.TimeJSON(r.GetTime())}
}

func acceptedToJSON(r *spexv1.AcceptDeviationsResponse, a client.Acceptance) acceptedJSON {
	return acceptedJSON{
		Added: r.GetAdded(), Changed: r.GetChanged(), ExpiresAt: view.JSONTime(a.Expires),
		Before: modelGradeToJSON(r.GetBefore()), After: modelGradeToJSON(r.GetAfter()), Model: view.ModelToJSON(r.GetModel()),
	}
}

func modelGradeToJSON(g *spexv1.ModelGrade) *modelGradeJSON {
	if g == nil {
		return nil
	}
	return &modelGradeJSON{Equivalent: g.GetEquivalent(), Grade: cli.Optional(g.GetGrade()), Trace: append([]string{}, g.GetTrace()...)}
}

func historyToJSON(r *spexv1.ListModelHistoryResponse) modelHistoryJSON {
	return modelHistoryJSON{
		Model: view.ModelToJSON(r.GetModel()), Truncated: r.GetTruncated(),
		Events: cli.MapSlice(r.GetEvents(), func(e *spexv1.ModelEvent) modelEventJSON {
			return modelEventJSON{
				Time: view.TimeJSON(e.GetTime()), FirstTime: view.TimeJSON(e.GetFirstTime()), Event: view.EnumName(e.GetKind().String(), "MODEL_EVENT_KIND_"),
				Version: e.GetVersion(), ModeRevision: e.GetModeRevision(), Added: e.GetAdded(), Removed: e.GetRemoved(),
				Owner: e.GetOwner(), Reason: e.GetReason(), Principal: e.GetPrincipal(), ExpiresAt: view.TimeJSON(e.GetExpiresAt()),
				Transitions: cli.MapSlice(e.GetTransitions(), view.TransitionToJSON),
			}
		}),
	}
}
