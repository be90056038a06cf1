package deviations

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/diagnosis"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/wire/codec"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxCounted bounds the affected instances that a shard counts for one request.
	maxCounted = 1_000_000
	// maxProbeBytes is the size at which a page of instances, or the profiles of a shard, end.
	maxProbeBytes = 2 << 20
)

// ProbeShard returns what one shard has for a request about the instances and the releases of deviations.
func ProbeShard(ctx context.Context, shard *fsm.Shard, req *peerv1.ProbeRequest, now time.Time) (*peerv1.ProbeResponse, error) {
	p := prober{shard: shard, impacts: shard.Impacts(req.Namespace, req.Spec), req: req, resp: &peerv1.ProbeResponse{}}
	for _, id := range req.Impacts {
		if r := p.impacts.Record(id); r != nil {
			p.resp.Impacts = append(p.resp.Impacts, r)
		}
	}
	if req.List > 0 {
		if err := p.list(ctx); err != nil {
			return nil, err
		}
	}
	sample, err := p.sample()
	if err != nil {
		return nil, err
	}
	profiler := diagnosis.Profiler{Deviation: req.Deviation, Action: req.Action, Now: now.UnixNano()}
	size := 0
	for _, id := range sample {
		if size > maxProbeBytes || ctx.Err() != nil {
			break
		}
		if v := p.instance(id); v != nil {
			profile := profiler.Profile(id, v.Story())
			size += proto.Size(profile)
			p.resp.Profiles = append(p.resp.Profiles, codec.Detach(profile))
		}
	}
	if err := shard.Err(); err != nil { // an instance that could not be read has seemed to be gone
		return nil, err
	}
	return p.resp, ctx.Err()
}

// prober reads a shard for one request.
type prober struct {
	shard   *fsm.Shard
	impacts fsm.Impacts
	req     *peerv1.ProbeRequest
	resp    *peerv1.ProbeResponse
}

// instance returns nil unless an instance of the specification has the identifier.
func (p prober) instance(id string) *fsm.InstanceView {
	v, ok := p.shard.Instance(machine.Key{Namespace: p.req.Namespace, ID: id})
	if !ok || v.Spec.Name != p.req.Spec {
		return nil
	}
	return v
}

// sample returns the identifiers whose profiles the request asks for, and counts the affected instances if it asks for that.
func (p prober) sample() (ids []string, err error) {
	switch {
	case p.req.Count:
		census, err := p.impacts.Count(p.req.Deviation.GetId(), maxCounted, int(p.req.SampleAffected))
		p.resp.Count, p.resp.CountedSince = uint64(census.Instances), census.Since
		return census.Sample, err
	case p.req.SampleAll > 0:
		ids, p.resp.More, err = p.impacts.Sample(int(p.req.SampleAll))
	}
	return ids, err
}

func (p prober) list(ctx context.Context) error {
	after := fsm.Place{At: time.Unix(0, p.req.AfterTime), ID: p.req.AfterId}
	places, more, err := p.impacts.Affected(p.req.Deviation.GetId(), after, int(p.req.List))
	if err != nil {
		return err
	}
	size := 0
	for _, place := range places {
		if size > maxProbeBytes || ctx.Err() != nil {
			more = true
			break
		}
		after = place
		if a := p.affected(place); a != nil {
			size += proto.Size(a)
			p.resp.Instances = append(p.resp.Instances, codec.Detach(a))
		}
	}
	if more {
		p.resp.ReachedTime, p.resp.ReachedId = after.At.UnixNano(), after.ID
	}
	return nil
}

// affected describes the instance at a place of the list. It returns nil if that is no longer affected.
func (p prober) affected(place fsm.Place) *spexv1.AffectedInstance {
	v := p.instance(place.ID)
	if v == nil {
		return nil
	}
	story := v.Story()
	in := impact.Find(story.Involved, p.req.Deviation.GetId())
	if in == nil {
		return nil
	}
	a := &spexv1.AffectedInstance{Id: place.ID, State: v.State, Meta: v.Meta, Time: timestamppb.New(place.At), Findings: uint64(len(in.Charges)) + in.Further}
	for _, c := range in.Charges {
		if c.Seq != 0 {
			a.Seqs = append(a.Seqs, c.Seq)
		}
	}
	if at, charge := diagnosis.Offending(story, in); at >= 0 {
		step, _ := v.Step(charge.Seq)
		a.Step = api.Step(step)
		a.Race = diagnosis.RaceAt(p.req.Deviation, story, at)
	}
	return a
}
