package ingest

import (
	"context"
	"errors"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// markLost marks the instances of a skipped record as lacking a step. An instance that has not begun gets no mark: its next record adopts
// it, and no second reading with a mended mapping would end that mark.
func (p *Pipeline) markLost(ctx context.Context, lost []*spexv1.MissingStep) error {
	// A mark without a time stands between the steps that arrive before it and those after it.
	if err := p.flush(ctx); err != nil {
		return err
	}
	return memory{p}.persist(ctx, func(ctx context.Context) error {
		var known []*spexv1.MissingStep
		for _, step := range lost {
			_, err := p.Cluster.Get(ctx, step.Id)
			switch {
			case errors.Is(err, client.ErrInstanceNotFound):
			case err == nil, errors.Is(err, client.ErrPermissionDenied): // a token that may not read the instance may still mark it
				known = append(known, step)
			default:
				return err
			}
		}
		if len(known) == 0 {
			return nil
		}
		return p.Relaying.MarkMissing(ctx, known)
	})
}
