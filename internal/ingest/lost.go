package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The marks for a skipped record wait in the lanes like steps. So they keep their order, and the source confirms no record before its
// marks are stored. They count as no steps.

// withMarks puts each mark of a record before the steps that later entries of the mapping have made.
func withMarks(steps, marks []*spexv1.TransitionRequest) []*spexv1.TransitionRequest {
	for _, mark := range marks {
		i := slices.IndexFunc(steps, func(step *spexv1.TransitionRequest) bool {
			return step.Position.GetSource() == mark.Position.GetSource() && step.Position.GetMinor() > mark.Position.GetMinor()
		})
		if i < 0 {
			i = len(steps)
		}
		steps = slices.Insert(steps, i, mark)
	}
	return steps
}

// splitMarks separates the steps of a record from its marks.
func splitMarks(all []*spexv1.TransitionRequest) (steps, marks []*spexv1.TransitionRequest) {
	if !slices.ContainsFunc(all, protocol.Skipped) {
		return all, nil
	}
	for _, request := range all {
		if protocol.Skipped(request) {
			marks = append(marks, request)
		} else {
			steps = append(steps, request)
		}
	}
	return steps, marks
}

// markApart sends the marks of a record as dropped steps, to a cluster that takes none in its batches. An instance that has not begun
// gets no mark there, since no second reading would end it.
func (p *Pipeline) markApart(ctx context.Context, marks []*spexv1.TransitionRequest, r *source.Record) error {
	if len(marks) == 0 || p.Relaying == nil || p.level.Load() < feature.MissingSteps {
		return nil
	}
	// A mark without a time stands between the steps that arrive before it and those after it.
	if err := p.flush(ctx); err != nil {
		return err
	}
	return memory{p}.persist(ctx, func(ctx context.Context) error {
		var known []*spexv1.MissingStep
		for i, mark := range marks {
			_, err := p.Cluster.Get(ctx, mark.Id)
			switch {
			case errors.Is(err, client.ErrInstanceNotFound):
			case err == nil, errors.Is(err, client.ErrPermissionDenied): // a token that may not read the instance may still mark it
				name := protocol.NameLostStep(mark)
				name.RequestId = idOfMark(mark, i, r)
				known = append(known, name)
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

// idOfMark returns a request id for the mark i of a record, which is the same when the record is read again.
func idOfMark(mark *spexv1.TransitionRequest, i int, r *source.Record) string {
	name := fmt.Sprint(r.Place, " ", i)
	switch at := mark.Position; {
	case mark.RequestId != "":
		return mark.RequestId
	case mark.Once != nil:
		name = fmt.Sprint(mark.Once.Key)
	case at != nil:
		name = fmt.Sprint(at.Source, " ", at.Major, " ", at.Minor)
	}
	return fmt.Sprintf("skipped:%x", xxhash.Sum64String(name))
}
