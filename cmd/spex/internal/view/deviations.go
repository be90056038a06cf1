package view

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ListDeviations reads the list of deviations.
func ListDeviations(ctx context.Context, a *cli.App, c *client.Client, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	req = proto.CloneOf(req)
	req.Namespace, req.OnlyList = a.Namespace(), true
	if err := api.CheckDeviations(req); err != nil {
		return nil, cli.Usagef("%v", api.ErrorOf(err).Message)
	}
	return awaitReports(ctx, c, req)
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
