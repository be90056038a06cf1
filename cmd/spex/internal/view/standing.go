package view

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Gates are the flags by which a command fails for the list of deviations.
type Gates triage.Gates

// Flags adds the flags to a command, with the present values of g as their defaults. --fail-on-deviation switches the whole gate, unless
// --fail-on-unchecked is given too.
func (g *Gates) Flags(cmd *cobra.Command) {
	const deviation, unchecked = "fail-on-deviation", "fail-on-unchecked"
	flags := cmd.Flags()
	flags.BoolVar(&g.Deviation, deviation, g.Deviation, "exit with status 1 for an open deviation, for an open entry under NOT CHECKED, or if nothing was checked")
	flags.BoolVar(&g.Unchecked, unchecked, g.Unchecked, "with =false, the entries under NOT CHECKED do not fail; by default, this follows --fail-on-deviation")
	whole := flags.Lookup(deviation)
	whole.Value = afterSet{whole.Value, func() {
		if !flags.Changed(unchecked) {
			g.Unchecked = g.Deviation
		}
	}}
}

// afterSet is a flag's value that calls a function whenever it has been set.
type afterSet struct {
	pflag.Value
	then func()
}

func (v afterSet) Set(text string) error {
	defer v.then()
	return v.Value.Set(text)
}

// IsBoolFlag makes the help leave out the default false.
func (afterSet) IsBoolFlag() bool { return true }

// Any reports whether a gate is asked for.
func (g Gates) Any() bool { return g.Deviation || g.Unchecked }

// Check returns the error of a command whose gate fails for a whole list, or nil.
func (g Gates) Check(list *spexv1.ListDeviationsResponse) error {
	if reasons := triage.Decide(triage.Gates(g), triage.Scope{}, list); len(reasons) > 0 {
		return cli.AnswerNo("%s", reasons.Text())
	}
	return nil
}

// standingRows is how many deviations of a specification the summary of a command shows.
const standingRows = 10

// Standing is the list of deviations of the specifications to which a command has sent steps.
type Standing struct {
	// Source is the source that the command has read itself, if any. It has just stopped, which hides nothing from the command.
	Source string
	// RefusedSince is the standing before the command, if steps of the command were refused.
	RefusedSince *Standing

	specs []string
	lists []*spexv1.ListDeviationsResponse
	// err is why the lists of the other specifications are missing.
	err error
}

// StandingJSON is how a specification stands after a command, with all that the cluster has checked of it.
type StandingJSON struct {
	Spec string `json:"spec"` // its name
	VerdictJSON
	Worst []worstJSON `json:"worst"` // the worst ten deviations that are open or back
}

// worstJSON names a deviation.
type worstJSON struct {
	ID    string `json:"id"`    // for `spex deviations`
	State string `json:"state"` // `open` or `back`
	Title string `json:"title"` // what deviates
	Count uint64 `json:"count"` // how often it has happened

	RuleTitle string `json:"rule_title,omitempty"` // the first sentence of the description of its rule, if there is one
}

// ReadStanding reads the lists, also after an interrupt. A gate fails if that does.
func ReadStanding(ctx context.Context, a *cli.App, c *client.Client, specs ...string) Standing {
	return Gates{}.ReadStanding(ctx, a, c, specs...)
}

// ReadStanding is the function of that name, and waits until the findings have settled that the gates are about.
func (g Gates) ReadStanding(ctx context.Context, a *cli.App, c *client.Client, specs ...string) (s Standing) {
	list := func(req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(a.Options.Timeout, SpecLookup))
		defer cancel()
		return ListDeviations(ctx, a, c, req)
	}
	read := list
	if g.Any() {
		read = func(req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
			return awaitSettled(ctx, a, req, list, g.waits)
		}
	}
	for _, name := range specs {
		resp, err := read(&spexv1.ListDeviationsRequest{Spec: name, WithDue: true, Limit: api.MaxDeviations, Order: spexv1.DeviationOrder_DEVIATION_ORDER_WORST})
		if err != nil {
			s.err = fmt.Errorf("could not read the deviations of %s: %w", name, err)
			break
		}
		s.specs, s.lists = append(s.specs, name), append(s.lists, resp)
	}
	return s
}

func worst(resp *spexv1.ListDeviationsResponse) []*spexv1.DeviationInfo {
	return resp.GetList()[:min(len(resp.GetList()), int(resp.GetSummary().GetOpen()+resp.GetSummary().GetBack()), standingRows)]
}

// Since returns a function that reports whether a deviation has happened after this standing was read. Without a list, all have.
// So have missed deadlines and timeouts, which mostly pass between two runs.
func (s Standing) Since() func(*spexv1.DeviationInfo) bool {
	seen := map[string]*spexv1.DeviationInfo{}
	for _, resp := range s.lists {
		for _, d := range resp.GetList() {
			seen[d.GetId()] = d
		}
	}
	return func(d *spexv1.DeviationInfo) bool {
		count, last := triage.Seen(d)
		countBefore, lastBefore := triage.Seen(seen[d.GetId()])
		return count > countBefore || last > lastBefore || d.GetKind() == triage.RuleOverdue || d.GetKind() == triage.Timeout
	}
}

// NotChecked adds an entry under NOT CHECKED that only the command knows of. It has no id, since the cluster could not mark it.
func (s Standing) NotChecked(reason, title, advice string) {
	if len(s.lists) > 0 {
		b := triage.InputSpot(s.specs[0], reason, title, advice)
		b.Id = ""
		triage.AddInput(s.lists[0], b)
	}
}

// Fail returns the answer "no" for a reason that is no entry of a list, and lets the summaries of the lists say it too.
func (s Standing) Fail(why string) error {
	for _, resp := range s.lists {
		if sum := resp.GetSummary(); sum.GetGate() == "" {
			sum.Gate, sum.Headline = why, sum.Headline+"; in this run, "+why
		}
	}
	return cli.AnswerNo("%s", why)
}

// JSON returns the lists that could be read.
func (s Standing) JSON() []StandingJSON {
	out := []StandingJSON{}
	for i, resp := range s.lists {
		out = append(out, StandingJSON{s.specs[i], VerdictToJSON(resp), cli.MapSlice(worst(resp), func(d *spexv1.DeviationInfo) worstJSON {
			return worstJSON{d.GetId(), d.GetState(), d.GetTitle(), d.GetCount(), d.GetRuleTitle()}
		})})
	}
	return out
}

// Draw writes the lists.
func (s Standing) Draw(w io.Writer, p cli.Painter) {
	for i, resp := range s.lists {
		cli.Printf(w, "\n%s\n", p.Paint(cli.Header, s.specs[i]+", with all earlier steps:"))
		open := &spexv1.ListDeviationsResponse{List: worst(resp), Summary: resp.Summary, Checked: resp.Checked, BlindSpots: resp.BlindSpots}
		DrawDeviations(w, p, open, ListStyle{})
		if resp.GetSummary().GetOpen()+resp.GetSummary().GetBack() > standingRows {
			cli.Printf(w, "'spex deviations --spec %s' lists all.\n", ShellWord(s.specs[i]))
		}
	}
}

// Explains reports whether Draw shows an explanation.
func (s Standing) Explains(text string) bool {
	for _, resp := range s.lists {
		if slices.ContainsFunc(worst(resp), func(d *spexv1.DeviationInfo) bool { return d.GetExplanation() == text }) {
			return true
		}
	}
	return false
}

// Warn says on stderr why Draw and JSON lack a list, if they do.
func (s Standing) Warn(a *cli.App) {
	if s.err != nil {
		a.Warnf("%v", s.err)
	}
}

// Fixed returns a deviation that own accepts, and that would fail a gate if it were not fixed; or nil.
func (s Standing) Fixed(own func(*spexv1.DeviationInfo) bool) *spexv1.DeviationInfo {
	for _, resp := range s.lists {
		for _, d := range resp.GetList() {
			if d.GetState() == triage.Fixed && d.GetRejected() && d.GetTriage().GetByVersion() == 0 && own(d) {
				return d
			}
		}
	}
	return nil
}

// Check returns the error of the first gate that fails. Of the deviations, those count that own accepts: the command has had a part in
// them.
func (s Standing) Check(g Gates, own func(*spexv1.DeviationInfo) bool) error {
	scope := triage.Scope{Own: own, Source: s.Source}
	if s.RefusedSince != nil {
		scope.Refused, scope.Before = true, s.RefusedSince.lists
	}
	reasons := triage.Decide(triage.Gates(g), scope, s.lists...)
	// A list that could not be read may have the steps that the others lack.
	certain := slices.ContainsFunc(reasons, func(r triage.Reason) bool { return r.Deviation != nil || r.BlindSpot != nil })
	switch {
	case g.Any() && s.err != nil && !certain:
		return errors.New("the run cannot be judged without the list of deviations: to only store its steps, give --fail-on-deviation=false") // Warn says why
	case len(reasons) == 0:
		return nil
	case len(s.lists) > 1 && reasons[0].List != triage.AllLists:
		return cli.AnswerNo("%s: %s", s.specs[reasons[0].List], reasons.Text())
	}
	return cli.AnswerNo("%s", reasons.Text())
}
