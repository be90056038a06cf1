package model

import (
	"context"
	"errors"
	"slices"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file lists the instances of a possible deviation. No shard keeps such a list, so they are searched for.

// findPossible returns the line of the possible deviation with an id, or nil.
func findPossible(ctx context.Context, a *cli.App, c *client.Client, id string) (*spexv1.BlindSpot, error) {
	resp, err := view.ListDeviations(ctx, a, c, &spexv1.ListDeviationsRequest{Ids: []string{id}})
	for _, b := range triage.AllBlindSpots(resp) {
		if b.GetId() == id && view.IsPossible(b) {
			return b, nil
		}
	}
	return nil, err
}

// listPossible prints up to limit instances of a line.
func listPossible(ctx context.Context, a *cli.App, c *client.Client, line *spexv1.BlindSpot, limit int) error {
	list := []affectedJSON{}
	filter := client.ListFilter{Spec: line.GetSpec(), Where: line.GetWhere(), Order: spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, Limit: limit}
	for in, err := range c.List(ctx, filter) {
		if err != nil {
			return err
		}
		affected, err := affectedBy(ctx, c, in, line.GetId())
		if err != nil {
			return err
		}
		list = append(list, affectedToJSON(affected))
	}
	counts := &spexv1.AffectedCounts{Instances: uint64(len(list))}
	if len(list) == limit {
		counts.Instances = max(counts.Instances, line.GetInstances())
	}
	counts.Text = cli.Plural(counts.Instances, "instance") + " with this possible deviation. Those that are gone are not listed."
	return emitAffected(a, counts, list)
}

// affectedBy describes an instance with the possible deviation of an id. Its time is that of the first step at fault among the newest
// steps, or else that of its last step.
func affectedBy(ctx context.Context, c *client.Client, in *client.Instance, id string) (*spexv1.AffectedInstance, error) {
	out := &spexv1.AffectedInstance{Id: in.GetId(), State: in.GetState(), Meta: in.GetMeta(), Time: in.GetUpdatedAt()}
	for _, p := range in.GetPossibleDeviations() {
		if p.GetId() == id {
			out.Seqs = append(out.Seqs, p.GetSeqs()...)
		}
	}
	if len(out.Seqs) == 0 {
		return out, nil
	}
	out.Findings = uint64(len(out.Seqs))
	page, err := c.HistoryPage(ctx, in.GetId(), "", client.NewestFirst())
	if err != nil && !errors.Is(err, client.ErrInstanceNotFound) {
		return nil, err
	}
	for _, step := range slices.Backward(page.GetSteps()) {
		if slices.Contains(out.Seqs, step.GetSeq()) {
			out.Step, out.Time = step, step.GetTime()
			if step.GetEventTime() != nil {
				out.Time = step.GetEventTime()
			}
			break
		}
	}
	return out, nil
}
