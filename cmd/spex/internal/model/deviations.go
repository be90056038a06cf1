package model

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/lts/explain"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MaxDeviations is the largest number of deviations in one answer of the server.
const MaxDeviations = 10_000

// deviationsFlags are the flags of spex deviations.
type deviationsFlags struct {
	spec             string
	limit            int
	fail, unreviewed bool
	since            time.Duration
}

// NewDeviationsCommand returns the command spex deviations.
func NewDeviationsCommand(a *cli.App) *cobra.Command {
	var f deviationsFlags
	cmd := &cobra.Command{
		Use:   "deviations",
		Short: "List the steps that are forbidden or new, and the rules that were violated",
		Long: `List the distinct steps whose conformance is not ok. For each step the list has how
often it was taken, the first and the last instance that took it, by event time, and why
it is listed. Forbidden steps that are consequences of one are shown under it.

  forbidden  the specification does not allow the step
  unclear    the model is not enough to tell whether the step is allowed
  new        the specification allows the step, and it was seen for the first time

To list the instances: spex instance list --where 'conformance == "forbidden"'

Rules follow if they were violated (broken by a step, or overdue) or could not be checked,
each with its last finding. Withdrawn findings do not count. Reviews and --limit do not
apply to rules.

The list shows the version of the specification if a step is about an older one: an
instance keeps the version that it began with.

'spex model accept' adds a step to the model, which removes it from this list. 'spex
model reject' adds a note, which the list then shows.

--fail-on-deviation fails for forbidden and unclear steps, unless a review has rejected
them and they have not happened since. That includes steps that the cluster has only
counted, because there were too many distinct ones; a warning has their number. It
also fails for a violated rule, and never for an unchecked one.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.limit < 1 || f.limit > MaxDeviations {
				return cli.Usagef("--limit must be from 1 to %d", MaxDeviations)
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				return listDeviations(cmd.Context(), a, c, f)
			})
		},
	}
	cmd.Flags().StringVar(&f.spec, "spec", "", "only deviations of this specification")
	cmd.Flags().Var((*cli.Duration)(&f.since), "since", "only steps that the cluster received within this time, for example 24h or 7d; the counts still cover all time")
	cmd.Flags().IntVar(&f.limit, "limit", 1000, "read at most this many, the most frequent first; --since and --unreviewed select from these")
	cmd.Flags().BoolVar(&f.fail, "fail-on-deviation", false, "exit with status 1 for violated rules, and for forbidden or unclear steps that no later review has rejected")
	cmd.Flags().BoolVar(&f.unreviewed, "unreviewed", false, "only deviations without a rejection")
	return cmd
}

func listDeviations(ctx context.Context, a *cli.App, c *client.Client, f deviationsFlags) error {
	read := f.limit
	if f.fail {
		read = MaxDeviations // --fail-on-deviation must not miss the rare steps beyond --limit
	}
	resp, err := c.Deviations(ctx, f.spec, read)
	if err != nil {
		return err
	}
	allowByName(ctx, c, resp.GetDeviations())
	out, overflow := cli.MapSlice(resp.GetDeviations(), deviationToJSON), resp.GetOverflow()
	cut := resp.GetTruncated() && !resp.GetOnlyOverflow()
	if f.unreviewed {
		out = slices.DeleteFunc(out, func(d deviationJSON) bool { return d.Rejection != nil && !(f.fail && d.recurred()) })
	}
	var from time.Time
	if f.since != 0 {
		from = a.Now().Add(-f.since)
		out = takenAfter(out, from)
		overflow = slices.DeleteFunc(overflow, func(o *spexv1.DeviationOverflow) bool { return o.GetLastStoredTime().AsTime().Before(from) })
	}
	listed, rules := withinLimit(out, f.limit), ruleDeviations(resp.GetRules(), from)
	all := append(slices.Clip(listed), rules...)
	if len(all) == 0 {
		view.WarnUnknownSpec(ctx, a, c, f.spec)
	}
	err = a.Emit(all, func(w io.Writer, p cli.Painter) {
		showVersion := len(all) > 0 && older(all, view.NewestVersions(ctx, c))
		if len(listed) > 0 || len(overflow)+len(rules) == 0 {
			drawDeviations(w, p, listed, f.spec == "", showVersion)
		}
		if len(rules) > 0 {
			if len(listed) > 0 {
				cli.Println(w, "")
			}
			drawRuleDeviations(w, p, rules, f.spec == "", showVersion)
		}
	})
	if err != nil {
		return err
	}
	for _, o := range overflow {
		a.Warnf("%s version %d has too many distinct deviations to list all. Not listed: %s, %d forbidden and %d unclear, the last at %s", o.GetSpec(), o.GetSpecVersion(),
			cli.Plural(o.GetSteps(), "step"), o.GetForbiddenSteps(), o.GetUnclearSteps(), cli.ShowSecond(o.GetLastStoredTime().AsTime()))
	}
	if cut || len(out) > f.limit {
		a.Notef("There may be more deviations: raise --limit, which is %d.", f.limit)
	}
	if failures := resp.GetFailures(); len(failures) > 0 {
		return &client.PartialError{Failures: failures}
	}
	if f.fail {
		return cmp.Or(noneOpen(out, overflow, cut), noneViolated(rules))
	}
	return nil
}

// withinLimit returns up to limit deviations in their order. It leaves out settled ones first, so that the list
// shows why --fail-on-deviation fails.
func withinLimit(deviations []deviationJSON, limit int) []deviationJSON {
	list, spare := []deviationJSON{}, limit-len(unsettled(deviations))
	for _, d := range deviations {
		if d.settled() {
			spare--
		}
		if len(list) < limit && (spare >= 0 || !d.settled()) {
			list = append(list, d)
		}
	}
	return list
}

func unsettled(deviations []deviationJSON) []deviationJSON {
	return slices.DeleteFunc(slices.Clone(deviations), deviationJSON.settled)
}

// noneOpen returns an error if there are open deviations, or if there may be some among those that the
// server left out of its response.
func noneOpen(deviations []deviationJSON, overflow []*spexv1.DeviationOverflow, cut bool) error {
	var unlisted uint64
	for _, o := range overflow {
		unlisted += o.GetForbiddenSteps() + o.GetUnclearSteps()
	}
	switch open := unsettled(deviations); {
	case slices.ContainsFunc(open, deviationJSON.recurred):
		return cli.AnswerNo("%s; a step has happened again after its review: once that is fixed, reject it with a new reason, or give --since", cli.Plural(len(open), "distinct deviation"))
	case len(open) > 0:
		return cli.AnswerNo("%s", cli.Plural(len(open), "distinct deviation"))
	case unlisted > 0:
		return cli.AnswerNo("%s not listed: once the cause is fixed, give --since", cli.Plural(unlisted, "forbidden or unclear step"))
	case cut:
		return cli.AnswerNo("there are too many distinct deviations for one response, and the command cannot check all of them: check one specification at a time with --spec")
	}
	return nil
}

// takenAfter returns the deviations whose latest step the cluster received at t or later.
func takenAfter(deviations []deviationJSON, t time.Time) []deviationJSON {
	return slices.DeleteFunc(deviations, func(d deviationJSON) bool { return d.LastStoredTime.Time().Before(t) })
}

// older reports whether any deviation is about a version of its specification that is not the newest one.
// The map newest has the newest version of each specification. A deviation also counts if its specification
// is missing there.
func older(deviations []deviationJSON, newest map[string]uint64) bool {
	return slices.ContainsFunc(deviations, func(d deviationJSON) bool { return d.SpecVersion != newest[d.Spec] })
}

// allowByName supplies a fact that the oldest servers leave open for a model with gaps: whether the
// specification has exactly this transition. No other server calls a deviation with this reason unclear.
func allowByName(ctx context.Context, c *client.Client, deviations []*spexv1.DeviationInfo) {
	ctx, cancel := context.WithTimeout(ctx, view.SpecLookup)
	defer cancel()
	type specVersion struct {
		spec    string
		version uint64
	}
	known := map[specVersion][]*typesv1.Transition{}
	for _, d := range deviations {
		if d.Conformance != client.ConformanceUnclear || d.Reason != model.ReasonBaselineNotEquivalent || d.Grade != string(explain.CoverageGap) {
			continue
		}
		v := specVersion{spec: d.Spec, version: d.SpecVersion}
		if _, asked := known[v]; !asked {
			s, _, _ := c.GetSpecification(ctx, v.spec, v.version) // without it the deviation stays unclear
			known[v] = s.GetTransitions()
		}
		if slices.ContainsFunc(known[v], func(t *typesv1.Transition) bool {
			return view.TransitionToJSON(t) == view.TransitionToJSON(d.Transition)
		}) {
			d.Allowed, d.Conformance = true, conformance.Of(conformance.Facts{Verdict: d.Verdict, Reason: d.Reason, Grade: d.Grade, Specified: true})
		}
	}
}

// settled reports whether a deviation needs no attention: the specification allows it, or a review has
// rejected it and it has not happened since.
func (d deviationJSON) settled() bool {
	return d.Conformance == client.ConformanceNew || d.Rejection != nil && !d.recurred()
}

// recurred reports whether the cluster has stored a step of the deviation after a review rejected it.
func (d deviationJSON) recurred() bool {
	return d.Rejection != nil && d.LastStoredTime.Time().After(d.Rejection.Time.Time())
}
