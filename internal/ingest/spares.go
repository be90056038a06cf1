package ingest

import (
	"context"

	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// spares is the source.Spares of a Pipeline.
type spares struct{ *Pipeline }

// IsSpare implements source.Spares.
func (p spares) IsSpare(ctx context.Context, c source.Column) bool {
	newest := p.newestSpecs(ctx)
	p.mapMu.Lock()
	defer p.mapMu.Unlock()
	return p.mapper.IsSpare(c, newest)
}

// newestSpecs returns the specifications that Spex sends in time. Those of the Mapper are as old as the last record.
func (p spares) newestSpecs(ctx context.Context) (newest []*typesv1.Specification) {
	if p.Look != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, specsFresh)
	defer cancel()
	for _, name := range p.Mapping.Specs() {
		if def, _, err := p.Cluster.GetSpecification(ctx, name, 0); err == nil { // the lanes report outages
			newest = append(newest, def)
		}
	}
	return newest
}

// DoWithout implements source.Spares.
func (p spares) DoWithout(columns []source.Column) {
	p.mapMu.Lock()
	defer p.mapMu.Unlock()
	p.mapper.DoWithout(columns)
}
