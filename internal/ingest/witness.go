package ingest

import (
	"context"
	"strings"

	"github.com/spexio/spex/internal/ingest/source"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var _ source.Witness = sink{}

// Behind implements source.Witness.
func (p sink) Behind(ctx context.Context) (behind bool, err error) {
	_, behind, err = p.lookBack(ctx)
	return behind, err
}

// CannotGoBack implements source.Witness.
func (p sink) CannotGoBack(ctx context.Context, ranBefore bool) error {
	known, behind, err := p.lookBack(ctx)
	if err == nil && behind && (known || ranBefore) {
		p.noteGap(noteWentBack)
	}
	return err
}

// lookBack searches a cluster that has gone back for positions of the mapping. known is set if it has any, and behind unless one is
// from afterwards.
func (p sink) lookBack(ctx context.Context) (known, behind bool, err error) {
	wentBack, specs := p.destination.wentBack(), p.Mapping.Specs()
	if wentBack == 0 {
		return false, false, nil
	}
	if !p.mayList(ctx, specs[0]) {
		p.Log.Warn("Spex was once restored or recovered. Whether it lacks steps of this mapping is unknown, since the token may not read instances")
		return false, false, nil
	}
	behind = true
	err = p.visit(ctx, specs, "", func(in *spexv1.Instance) (bool, error) {
		for i, at := range in.Positions {
			if name, _, _ := strings.Cut(at.Source, "/"); name == p.Mapping.Name {
				known, behind = true, behind && i < len(in.PositionTimes) && in.PositionTimes[i].AsTime().UnixNano() <= wentBack
			}
		}
		return behind, nil
	})
	return known, behind, err
}
