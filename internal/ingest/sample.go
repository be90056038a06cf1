package ingest

import (
	"context"
	"errors"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// sampleSize is how many instances of each specification Sample looks at.
const sampleSize = 10_000

var _ source.Sampler = sink{}

// Sample implements source.Sampler.
func (p sink) Sample(ctx context.Context) (last map[string]source.Position, ok bool, err error) {
	last = map[string]source.Position{}
	for _, spec := range p.Mapping.Specs() {
		if !p.mayList(ctx, spec) {
			return nil, false, nil
		}
		seen := 0
		if err := p.visit(ctx, []string{spec}, "", func(in *spexv1.Instance) (bool, error) {
			for _, at := range in.Positions {
				stream, own := strings.CutPrefix(at.Source, p.Mapping.SourceOf(""))
				if next := (source.Position{Stream: stream, Offset: at.Major, Index: at.Minor >> 8}); own && compare(next, last[stream]) >= 0 {
					last[stream] = next
				}
			}
			seen++
			return seen < sampleSize, nil
		}); err != nil {
			return nil, false, err
		}
	}
	return last, true, nil
}

// mayList is false if Spex says that the token may not read the instances of a specification.
func (p sink) mayList(ctx context.Context, spec string) bool {
	for _, err := range p.Cluster.List(ctx, client.ListFilter{Spec: spec, PageSize: 1}) {
		return !errors.Is(err, client.ErrPermissionDenied)
	}
	return true
}
