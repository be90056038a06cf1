package models

import (
	"context"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Checker returns the checker of the model of v from the judge's cache; see api.Checker.
func (j *Judge) Checker(catalog *catalog.Catalog, v catalog.SpecView) (*model.Checker, error) {
	return api.Checker(j.cacheAfter(catalog.Restored()), catalog, v)
}

// Equivalent reports whether the model of v is equivalent to its specification, and nil if that is not known before ctx ends.
func (j *Judge) Equivalent(ctx context.Context, catalog *catalog.Catalog, v catalog.SpecView) *bool {
	c, err := j.Checker(catalog, v)
	if err != nil || j.Compute(ctx, c, v.Key, func() { c.Equivalent() }) != nil {
		return nil
	}
	// The computation has stored its result in the checker.
	eq, _ := c.Equivalent()
	return &eq
}

// CompareAccepted compares a model with its specification, first without the transitions of
// list and then with them. It fails if ctx ends first.
func (j *Judge) CompareAccepted(ctx context.Context, catalog *catalog.Catalog, v catalog.SpecView, list []*typesv1.Transition) (before, after *api.Comparison, err error) {
	checker, err := j.Checker(catalog, v)
	if err != nil {
		return nil, nil, err
	}
	type result struct{ before, after *api.Comparison }
	found := &result{} // owned by the computation until it has ended
	if j.Compute(ctx, found, v.Key, func() { found.before, found.after = api.Compare(checker, list) }) != nil {
		return nil, nil, api.NotCompared(v.Key.Name)
	}
	if found.after == nil {
		return nil, nil, refusal.Errorf(typesv1.Reason_REASON_INTERNAL, "the comparison of the model of %q with its specification failed: see the log of this node", v.Key.Name)
	}
	return found.before, found.after, nil
}
