package deviations

import (
	"context"
	"slices"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/diagnosis"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The sizes of the samples of a comparison, over all shards. The larger sample of all is drawn if the first one has fewer than
// enoughOthers comparable instances.
const (
	sampleAffected             = 500
	sampleAll, largerSampleAll = 1000, 6000
	enoughOthers               = 200
)

// Probes is what Service.Probe has got.
type Probes struct {
	// Shards has what ProbeShard says on each shard that responds, and Failures the others.
	Shards   []*peerv1.ProbeResponse
	Failures []*spexv1.ShardFailure
}

// book adds up the impacts of the shards.
func (p Probes) book() impact.Counters {
	sum := impact.NewCounters()
	for _, resp := range p.Shards {
		for _, r := range resp.GetImpacts() {
			sum.Add(r)
		}
	}
	return sum
}

func (p Probes) profiles() (list []*peerv1.Profile) {
	for _, resp := range p.Shards {
		list = append(list, resp.GetProfiles()...)
	}
	return list
}

// counts returns the counts of a deviation that was read before the probe, and the sum of its impacts.
func (p Probes) counts(namespace string, d *spexv1.DeviationInfo) (*spexv1.AffectedCounts, *statev1.ImpactRecord) {
	r := p.book().Get(impact.Key{Namespace: namespace, Spec: d.Spec, Deviation: d.Id})
	c := &spexv1.AffectedCounts{Pruned: r.GetPruned(), Deleted: r.GetDeleted(), Erased: r.GetErased(), AtLeast: len(p.Failures) > 0}
	c.UnlistedFindings = uint64(max(int64(d.Count)-r.GetNoted(), 0))
	for _, resp := range p.Shards {
		c.Instances += resp.GetCount()
		c.AtLeast = c.AtLeast || resp.GetCountedSince() != 0
	}
	c.Text = diagnosis.CountsText(c)
	return c, r
}

// withFailures adds the shards that a list of failures does not have yet.
func withFailures(list, more []*spexv1.ShardFailure) []*spexv1.ShardFailure {
	for _, f := range more {
		if !slices.ContainsFunc(list, func(o *spexv1.ShardFailure) bool { return o.Shard == f.Shard }) {
			list = append(list, f)
		}
	}
	return list
}

func silent(failures []*spexv1.ShardFailure, consequence string) error {
	return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "%s did not respond, so %s: see 'spex cluster status', and try again", wording.Count(len(failures), "shard"), consequence)
}

// find returns a deviation that the caller may see.
func (s Service) find(ctx context.Context, namespace, id string) (*spexv1.DeviationInfo, error) {
	list := s.List(ctx, &spexv1.ListDeviationsRequest{
		Namespace: namespace, Ids: []string{id}, OnlyList: true, Limit: api.MaxDeviations, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE,
	})
	switch {
	case len(list.List) > 0:
		return list.List[0], nil
	case len(list.Failures) > 0:
		return nil, silent(list.Failures, "the deviation was not found")
	case slices.ContainsFunc(triage.AllBlindSpots(list), func(b *spexv1.BlindSpot) bool { return b.GetId() == id && b.GetKind() == triage.LostCommit }):
		return nil, refusal.Errorf(typesv1.Reason_REASON_DEVIATION_NOT_FOUND, "%s is about lost commits: 'spex outbox lost' lists and exports its instances", id)
	case slices.ContainsFunc(triage.AllBlindSpots(list), func(b *spexv1.BlindSpot) bool { return b.GetId() == id }):
		return nil, refusal.Errorf(typesv1.Reason_REASON_DEVIATION_NOT_FOUND, "%s is about what was not checked, and is no deviation: 'spex deviations %[1]s' shows it", id)
	}
	return nil, refusal.Errorf(typesv1.Reason_REASON_DEVIATION_NOT_FOUND, "the namespace %q has no deviation %s: 'spex deviations' lists the ids", namespace, id)
}

// perShard returns the part of a number that falls to each shard, rounded up.
func (s Service) perShard(n uint32) uint32 {
	shards := max(s.Catalog.Cluster().Shards, 1)
	return (n + shards - 1) / shards
}

// Diagnose counts the instances of a deviation, and says what they have in common.
func (s Service) Diagnose(ctx context.Context, req *spexv1.DiagnoseRequest) (*spexv1.DiagnoseResponse, error) {
	d, err := s.find(ctx, req.Namespace, req.Id)
	if err != nil {
		return nil, err
	}
	got := s.Probe(ctx, &peerv1.ProbeRequest{
		Namespace: req.Namespace, Spec: d.Spec, Deviation: d, Impacts: []string{d.Id}, Count: true, SampleAffected: s.perShard(sampleAffected),
	})
	counts, record := got.counts(req.Namespace, d)
	resp := &spexv1.DiagnoseResponse{Affected: counts, Failures: got.Failures}
	first := impact.FirstFaulty(record)
	if beganUnlisted := counts.UnlistedFindings > 0 && triage.FirstAt(d) < first.GetFirstHappened(); !beganUnlisted {
		resp.FirstRelease = provenance.Stamp(first.GetRelease()).Sender()
	}

	var since int64
	for _, shard := range got.Shards {
		since = max(since, shard.GetCountedSince())
	}
	affected := slices.DeleteFunc(got.profiles(), func(p *peerv1.Profile) bool { return !p.Affected })
	study := diagnosis.Study{Affected: affected}
	for _, size := range []uint32{sampleAll, largerSampleAll} {
		if len(affected) < diagnosis.MinCompared {
			break
		}
		all := s.Probe(ctx, &peerv1.ProbeRequest{Namespace: req.Namespace, Spec: d.Spec, Deviation: d, SampleAll: s.perShard(size), Action: diagnosis.UsualAction(affected)})
		resp.Failures = withFailures(resp.Failures, all.Failures)
		study = diagnosis.NewStudy(d, affected, all.profiles(), since, s.Now().UnixNano())
		if len(study.Others) >= enoughOthers || !slices.ContainsFunc(all.Shards, (*peerv1.ProbeResponse).GetMore) {
			break
		}
	}
	study.Conclude(resp)
	return resp, nil
}
