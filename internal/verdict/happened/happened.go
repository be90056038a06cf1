// Package happened keeps the transitions that instances really took in a file beside an exported model. With `model: specification`, the
// model begins with all transitions of its specification and never takes a forbidden step, so to compare it with the specification would
// check nothing.
package happened

import (
	"context"
	"errors"
	"fmt"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/lookup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Source is the part of a client.Manager that Write needs.
type Source interface {
	GetSpecification(ctx context.Context, name string, version uint64) (*typesv1.Specification, uint64, error)
	ReadModel(ctx context.Context, req *spexv1.GetModelRequest) (*spexv1.GetModelResponse, error)
	Deviations(ctx context.Context, spec string, limit int) (*spexv1.ListDeviationsResponse, error)
}

// maxDeviations is the most that a server lists at once.
const maxDeviations = 10_000

var errIncomplete = errors.New("not all shards could say which steps have happened: see 'spex cluster status'")

// fetchTransitions asks the server which transitions instances have taken under a version of a specification, forbidden ones too, and
// returns them sorted. A learned model has only such transitions anyway: the list is then nil, and ok is false.
func fetchTransitions(ctx context.Context, from Source, name string, version uint64) (list []model.Transition, ok bool, err error) {
	s, version, err := from.GetSpecification(ctx, name, version)
	if err != nil || !lookup.Judges(s) {
		return nil, false, err
	}
	m, err := from.ReadModel(ctx, &spexv1.GetModelRequest{Spec: name, SpecVersion: version})
	if err != nil {
		return nil, false, err
	}
	deviations, err := from.Deviations(ctx, name, maxDeviations)
	switch {
	case err != nil:
		return nil, false, err
	case len(m.GetFailures())+len(deviations.GetFailures()) > 0, len(m.GetActivity()) != len(m.GetTransitions()):
		return nil, false, errIncomplete
	case deviations.GetTruncated() && !deviations.GetOnlyOverflow():
		return nil, false, fmt.Errorf("there are more than %d kinds of deviations: see 'spex deviations'", maxDeviations)
	}
	for i, t := range m.GetTransitions() {
		if m.GetActivity()[i].GetCount() > 0 {
			list = append(list, transition(t))
		}
	}
	for _, d := range deviations.GetDeviations() {
		if d.GetSpecVersion() == version && d.GetTransition() != nil {
			list = append(list, transition(d.GetTransition()))
		}
	}
	return model.Union(list), true, nil
}

func transition(t *typesv1.Transition) model.Transition {
	return model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}
