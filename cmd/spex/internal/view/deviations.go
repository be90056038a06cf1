package view

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/lts/explain"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/verdict/conformance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ListDeviations reads the list of deviations. A server of an earlier release has none, so it is made here then, by the server's function.
func ListDeviations(ctx context.Context, a *cli.App, c *client.Client, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace, req.OnlyList = a.Namespace(), true
	if err := api.CheckDeviations(req); err != nil {
		return nil, cli.Usagef("%v", api.ErrorOf(err).Message)
	}
	resp, err := awaitReports(ctx, c, req)
	refused := errors.Is(err, client.ErrInvalidArgument)
	cannotSearch := refused || err == nil && resp.GetFacets() == nil
	if cannotSearch && (triage.Searches(req) || req.GetOrder() > spexv1.DeviationOrder_DEVIATION_ORDER_WORST) {
		return nil, errors.New("the server is of an earlier release: upgrade it, or leave out --search, --owner, --unassigned and --sort")
	}
	if refused || err == nil && resp.GetSummary() == nil {
		return listEarlier(ctx, c, req, a.Now())
	}
	triage.CompleteRows(triage.AllBlindSpots(resp))
	return resp, err
}

// duePatience bounds how long a list waits for the reports of deadlines that have passed, and duePause is its first pause.
const duePatience, duePause = time.Minute, 50 * time.Millisecond

// awaitReports reads the list until no passed deadline lacks its report. If time runs out, the last list says so.
func awaitReports(ctx context.Context, c *client.Client, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	resp, err := c.FindDeviations(ctx, req)
	ctx, cancel := context.WithTimeout(ctx, duePatience)
	defer cancel()
	due := func(b *spexv1.BlindSpot) bool { return b.GetKind() == triage.Due }
	for pause := duePause; slices.ContainsFunc(resp.GetBlindSpots(), due) && signal.Sleep(ctx, pause) == nil; pause = min(2*pause, 10*duePause) {
		if next, err := c.FindDeviations(ctx, req); err == nil {
			resp = next
		}
	}
	return resp, err
}

// settlePatience bounds how long a gate waits for findings to settle, and noteAfter is when it says so.
const settlePatience, noteAfter = settle.Longest + 2*settle.Quiet, 15 * time.Second

// awaitSettled is ListDeviations, but asks again while open reports that findings which have not settled decide the result. If
// time runs out or ctx ends, the last list has these findings.
func awaitSettled(ctx context.Context, a *cli.App, req *spexv1.ListDeviationsRequest, list lister, open func(*spexv1.ListDeviationsResponse) bool) (*spexv1.ListDeviationsResponse, error) {
	req = proto.CloneOf(req)
	req.Settling = &spexv1.Settling{}
	resp, err := list(req)
	var waited time.Duration
	for pause := duePause; err == nil && open(resp) && waited < settlePatience; pause = min(2*pause, 20*duePause) {
		req.Settling.AwaitThrough = cmp.Or(req.Settling.AwaitThrough, unsettled(resp)[0].GetSince())
		if waited < noteAfter && waited+pause >= noteAfter {
			a.Notef("waiting for late steps that may withdraw new findings, for %d minutes at most", int(settle.Longest.Minutes()))
		}
		if signal.Sleep(ctx, pause) != nil {
			break
		}
		waited += pause
		resp, err = list(req)
	}
	return resp, err
}

// lister reads a list of deviations once.
type lister func(*spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error)

func unsettled(resp *spexv1.ListDeviationsResponse) []*spexv1.BlindSpot {
	return slices.DeleteFunc(slices.Clone(resp.GetBlindSpots()), func(b *spexv1.BlindSpot) bool { return b.GetKind() != triage.Unsettled })
}

// waits reports whether a list has findings that have not settled, and that one of the gates is about.
func (g Gates) waits(resp *spexv1.ListDeviationsResponse) bool {
	refusalsDecide := triage.AllRefused(resp) && !resp.GetSummary().GetNothingChecked() // their clients may still repeat them
	return slices.ContainsFunc(unsettled(resp), func(b *spexv1.BlindSpot) bool { return g.Unchecked || refusalsDecide || b.GetTotal() > 0 })
}

// List is ListDeviations for a command that fails by the whole list. With a gate, it waits until settled findings decide that.
func (g Gates) List(ctx context.Context, a *cli.App, c *client.Client, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	list := func(req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
		return ListDeviations(ctx, a, c, req)
	}
	if !g.Any() {
		return list(req)
	}
	if err := AwaitSources(ctx, a, c, req.GetSpec()); err != nil {
		return nil, err
	}
	return awaitSettled(ctx, a, req, list, func(resp *spexv1.ListDeviationsResponse) bool {
		var inDoubt uint64
		for _, b := range unsettled(resp) {
			inDoubt += b.GetCount()
		}
		failsAnyway := g.Deviation && uint64(resp.GetSummary().GetFailing()) > inDoubt
		return g.waits(resp) && !failsAnyway
	})
}

// listEarlier makes the list of what a server of an earlier release has.
func listEarlier(ctx context.Context, c *client.Client, req *spexv1.ListDeviationsRequest, now time.Time) (*spexv1.ListDeviationsResponse, error) {
	resp, err := c.Deviations(ctx, req.GetSpec(), api.MaxDeviations)
	if err != nil {
		return nil, err
	}
	allowByName(ctx, c, resp.GetDeviations())
	f := triage.ListInput{Steps: resp.GetDeviations(), Overflow: resp.GetOverflow(), Rules: resp.GetRules(), Specs: map[string]triage.Spec{}}
	f.TakeEarlier(resp.GetRules())
	if resp.GetTruncated() && !resp.GetOnlyOverflow() {
		f.BlindSpots = append(f.BlindSpots, &spexv1.BlindSpot{Kind: triage.Truncated})
	}
	specs, err := c.ListSpecifications(ctx)
	if err != nil {
		return nil, err
	}
	for _, s := range specs.GetSpecifications() {
		if req.GetSpec() != "" && req.GetSpec() != s.GetName() {
			f.Others = append(f.Others, s.GetName())
			continue
		}
		def, version, err := c.GetSpecification(ctx, s.GetName(), 0)
		if err != nil {
			return nil, err
		}
		f.Specs[s.GetName()] = triage.Spec{Versions: []*triage.Version{{Number: version, Definition: def, Applied: s.GetAppliedAt().AsTime()}}}
	}
	triage.List(resp, req, f, now)
	return resp, nil
}

// allowByName supplies a fact that the oldest servers leave open for a model with gaps: whether the
// specification has exactly this transition. No other server calls a deviation with this reason unclear.
func allowByName(ctx context.Context, c *client.Client, deviations []*spexv1.DeviationInfo) {
	ctx, cancel := context.WithTimeout(ctx, SpecLookup)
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
			return TransitionToJSON(t) == TransitionToJSON(d.Transition)
		}) {
			d.Allowed, d.Conformance = true, conformance.Of(conformance.Facts{Verdict: d.Verdict, Reason: d.Reason, Grade: d.Grade, Specified: true})
		}
	}
}
