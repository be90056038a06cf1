package deviations

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/node/api"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// place is a place in the list of the instances of a deviation. It holds on every shard, so a split between two pages does no harm.
// Without an id it is no place.
type place struct {
	at int64
	id string
}

func placeOf(a *spexv1.AffectedInstance) place { return place{api.UnixNanos(a.Time), a.Id} }

func (p place) compare(o place) int { return cmp.Or(cmp.Compare(o.at, p.at), cmp.Compare(p.id, o.id)) }

func (p place) token() string {
	if p.id == "" {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(append(binary.BigEndian.AppendUint64(nil, uint64(p.at)), p.id...))
}

func parsePlace(token string) (place, error) {
	if token == "" {
		return place{}, nil
	}
	raw, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(raw) <= 8 || !utf8.Valid(raw[8:]) {
		return place{}, api.Malformed("page_token", "is not a token of this list", "use next_page_token of the page before")
	}
	return place{int64(binary.BigEndian.Uint64(raw)), string(raw[8:])}, nil
}

// ListAffected returns a page of the instances of a deviation.
func (s Service) ListAffected(ctx context.Context, req *spexv1.ListAffectedRequest) (*spexv1.ListAffectedResponse, error) {
	after, err := parsePlace(req.PageToken)
	if err != nil {
		return nil, err
	}
	d, err := s.find(ctx, req.Namespace, req.Id)
	if err != nil {
		return nil, err
	}
	const spare = 16 // the instances of a page are not spread evenly
	isFirst := req.PageToken == ""
	got := s.Probe(ctx, &peerv1.ProbeRequest{
		Namespace: req.Namespace, Spec: d.Spec, Deviation: d, Impacts: []string{d.Id}, Count: isFirst,
		List: min(req.PageSize, s.perShard(req.PageSize*5/4)+spare), AfterTime: after.at, AfterId: after.id,
	})
	if len(got.Failures) > 0 {
		return nil, silent(got.Failures, "the list would lack instances")
	}
	list, next := mergePage(got.Shards, int(req.PageSize))
	settings := s.Catalog.Settings()
	for _, a := range list {
		api.LinkTraces(settings, a.Step)
	}
	resp := &spexv1.ListAffectedResponse{NextPageToken: next.token()}
	if isFirst {
		resp.Affected, _ = got.counts(req.Namespace, d)
	}
	if req.Csv {
		resp.Csv = affectedCSV(list, isFirst)
	} else {
		resp.Instances = list
	}
	return resp, nil
}

// mergePage returns the first instances of all shards, as far as every shard has read, and the place after which the list goes on.
func mergePage(shards []*peerv1.ProbeResponse, limit int) (list []*spexv1.AffectedInstance, next place) {
	for _, resp := range shards {
		list = append(list, resp.GetInstances()...)
		reached := place{resp.GetReachedTime(), resp.GetReachedId()}
		if reached.id != "" && (next.id == "" || reached.compare(next) < 0) {
			next = reached
		}
	}
	slices.SortFunc(list, func(a, b *spexv1.AffectedInstance) int { return placeOf(a).compare(placeOf(b)) })
	size := 0
	for i, a := range list {
		if next.id != "" && placeOf(a).compare(next) > 0 {
			return list[:i], next
		}
		if i == limit || size > maxProbeBytes {
			return list[:i], placeOf(list[i-1])
		}
		size += proto.Size(a)
	}
	return list, next
}
