package deviations

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// markable returns the deviations and blind spots of a list that a request names, unless one of them cannot get its state.
func markable(ctx context.Context, req *spexv1.MarkDeviationsRequest, list *spexv1.MarkDeviationsResponse, failures []*spexv1.ShardFailure) ([]*spexv1.DeviationInfo, error) {
	all := slices.Clone(list.GetDeviations())
	for _, b := range list.GetBlindSpots() {
		if req.GetRelease() != "" {
			return nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT,
				"nothing is marked, because only a deviation can be fixed in a release, and %s is not one: leave out the release", b.GetId())
		}
		if req.GetAssign() && len(b.GetMarks()) == 0 {
			return nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "%s cannot have an owner, so nothing is assigned. %s", b.GetId(), b.GetRemedy())
		}
		if !req.GetAssign() && req.GetState() != triage.Open && !slices.Contains(b.GetMarks(), req.GetState()) {
			return nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "%s cannot be marked %s, so nothing is marked. %s", b.GetId(),
				req.GetState(), whatElse(b))
		}
		if !callctx.LimitsFrom(ctx).Allow(req.GetNamespace(), b.GetSpec()) {
			return nil, refusal.Errorf(typesv1.Reason_REASON_PERMISSION_DENIED, "%s may concern any specification, so nothing is marked: that needs the role owner for the whole namespace", b.GetId())
		}
		all = append(all, triage.AsDeviation(b))
	}
	for _, id := range req.GetIds() {
		switch {
		case slices.ContainsFunc(all, func(d *spexv1.DeviationInfo) bool { return d.GetId() == id }):
		case len(failures) > 0:
			return nil, silent(failures, id+" was not found, and nothing is marked")
		default:
			return nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT,
				"the namespace %q has no deviation %s that you may mark, so nothing is marked: 'spex deviations' lists the ids", req.GetNamespace(), id)
		}
	}
	return all, nil
}

// whatElse tells a user whose mark does not fit a blind spot what to do instead.
func whatElse(b *spexv1.BlindSpot) string {
	if slices.Contains(b.GetMarks(), triage.Known) {
		return b.GetAdvice() + " If it may go on, mark it known."
	}
	return b.GetRemedy()
}

// named returns what a list has of some ids.
func named(list *spexv1.ListDeviationsResponse, ids []string) *spexv1.MarkDeviationsResponse {
	spots := slices.DeleteFunc(triage.AllBlindSpots(list), func(b *spexv1.BlindSpot) bool { return !slices.Contains(ids, b.GetId()) })
	return &spexv1.MarkDeviationsResponse{Deviations: list.GetList(), BlindSpots: spots}
}

// Mark sets the state or the owner of deviations, and of what was not checked.
func (s Service) Mark(ctx context.Context, req *spexv1.MarkDeviationsRequest) (*spexv1.MarkDeviationsResponse, error) {
	ask := &spexv1.ListDeviationsRequest{
		Namespace: req.GetNamespace(), Ids: req.GetIds(), OnlyList: true, Limit: api.MaxDeviations, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE,
	}
	asked := s.Now().UnixNano()
	before := s.List(ctx, ask)
	if slices.ContainsFunc(before.GetBlindSpots(), func(b *spexv1.BlindSpot) bool { return b.GetKind() == triage.OldCatalog }) { // a mark might seem to be set already
		return nil, refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "the newest states of deviations could not be read, so nothing is marked: see 'spex cluster status', and try again")
	}
	resp := named(before, req.GetIds())
	all, err := markable(ctx, req, resp, before.GetFailures())
	if err != nil {
		return nil, err
	}
	mark := &statev1.MarkDeviations{Assign: req.GetAssign()}
	for _, d := range all {
		if req.GetAssign() && req.GetOwner() == "" && d.GetState() == triage.Known {
			return nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "%s is known, and so needs an owner: name another, or mark it open first", d.GetId())
		}
		if changesNothing(req, d) {
			continue
		}
		decision := &statev1.Decision{
			Namespace: req.GetNamespace(), Spec: d.GetSpec(), Id: d.GetId(), State: req.GetState(), Owner: req.GetOwner(), Note: req.GetNote(), Until: api.UnixNanos(req.GetUntil()),
		}
		if keepsOwners(req) {
			decision.Owner = d.GetTriage().GetOwner()
		}
		decision.SeenCount, decision.SeenTime = triage.Seen(d)
		if len(before.GetFailures()) > 0 && decision.SeenTime != 0 { // what the silent shards have must not seem to have come back
			decision.SeenCount, decision.SeenTime = triage.Uncounted, max(decision.SeenTime, asked)
		}
		mark.Decisions = append(mark.Decisions, decision)
	}
	if len(mark.Decisions) == 0 {
		return resp, nil
	}
	if req.GetRelease() != "" {
		s.addRelease(ctx, mark.Decisions, req.GetRelease())
	}
	res, err := s.Propose(ctx, &statev1.Command{Kind: &statev1.Command_MarkDeviations{MarkDeviations: mark}})
	if err != nil {
		return nil, err
	}
	resp = named(s.List(ctx, ask), req.GetIds())
	resp.Changed, resp.CatalogIndex = true, res.Index
	return resp, nil
}

func keepsOwners(req *spexv1.MarkDeviationsRequest) bool {
	return req.GetKeepOwners() && req.GetOwner() == "" && !req.GetAssign()
}

// changesNothing reports whether a deviation is as a request wants it.
func changesNothing(req *spexv1.MarkDeviationsRequest, d *spexv1.DeviationInfo) bool {
	t := d.GetTriage()
	if req.GetAssign() {
		return t.GetOwner() == req.GetOwner()
	}
	sameOwner := keepsOwners(req) || t.GetOwner() == req.GetOwner() || req.GetOwner() == "" && t.GetAssignedTime() != nil
	sameTerms := t.GetNote() == req.GetNote() && t.GetRelease() == req.GetRelease() && proto.Equal(t.GetUntil(), req.GetUntil())
	return d.GetState() == req.GetState() && sameOwner && sameTerms
}

// maxReleaseSeen bounds the services for which a decision keeps when its release was first seen.
const maxReleaseSeen = 4

// addRelease names the release with the fix in decisions of one namespace, with what the shards know of it. A silent shard adds its
// part to each later list.
func (s Service) addRelease(ctx context.Context, decisions []*statev1.Decision, release string) {
	seen := map[string][]*statev1.ReleaseRecord{}
	for _, d := range decisions {
		if _, asked := seen[d.Spec]; !asked {
			got := s.Probe(ctx, &peerv1.ProbeRequest{Namespace: d.Namespace, Spec: d.Spec, Impacts: []string{""}})
			all := got.book().Get(impact.Key{Namespace: d.Namespace, Spec: d.Spec})
			named := triage.Named(all.GetReleases(), release)
			seen[d.Spec] = named[:min(len(named), maxReleaseSeen)]
		}
		d.Release, d.ReleaseSeen = release, seen[d.Spec]
	}
}
