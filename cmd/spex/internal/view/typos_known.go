package view

import (
	"context"
	"slices"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// known reads the names of a namespace as they are needed.
type known struct {
	c *client.Client
	// only limits the names to those of one specification, unless it is empty.
	only string

	// counts is nil until load has succeeded, and failed is set if it has not.
	counts *spexv1.CountInstancesResponse
	failed bool
	// versions has the newest version of each specification, and those that instances have.
	versions []*version
}

// version is a version of a specification. The fields after number are set by read.
type version struct {
	spec   string
	number uint64

	table         *lookup.Table
	states, rules []string
}

// load reads which versions there are, and reports whether it could.
func (k *known) load(ctx context.Context) bool {
	if k.counts != nil || k.failed {
		return !k.failed
	}
	k.failed = true
	list, err := k.c.FindSpecifications(ctx, &spexv1.ListSpecificationsRequest{WithoutDeviations: true})
	if err != nil {
		return false
	}
	counts, err := k.c.Count(ctx, client.CountFilter{Spec: k.only, Limit: protocol.MaxStates})
	if err != nil || counts.GetTruncated() {
		return false
	}
	add := func(spec string, number uint64) {
		if (k.only == "" || spec == k.only) && !slices.ContainsFunc(k.versions, func(v *version) bool { return v.spec == spec && v.number == number }) {
			k.versions = append(k.versions, &version{spec: spec, number: number})
		}
	}
	for _, s := range list.GetSpecifications() {
		add(s.GetName(), s.GetVersion())
	}
	for _, s := range counts.GetStates() {
		add(s.GetSpec(), s.GetSpecVersion())
	}
	k.counts, k.failed = counts, false
	return true
}

// lacks reports whether a constant is certainly none of the names of its kind, and then returns these. load must have succeeded.
func (k *known) lacks(ctx context.Context, c constant) (names []string, lacks bool) {
	if c.of == ofState {
		// A forbidden step can lead anywhere.
		for _, s := range k.counts.GetStates() {
			if s.GetOther() || s.GetState() == c.text {
				return nil, false
			}
			names = append(names, s.GetState())
		}
	}
	for _, v := range k.versions {
		switch {
		case c.of == ofSpec:
			names = append(names, v.spec)
		case !v.read(ctx, k.c), c.of == ofState && v.table.HasState(c.text):
			return nil, false
		case c.of == ofState:
			names = append(names, v.states...)
		default:
			names = append(names, v.rules...)
		}
	}
	return names, !slices.Contains(names, c.text)
}

// read reads the names of a version, and reports whether it could. It cannot if the specification was deleted.
func (v *version) read(ctx context.Context, c *client.Client) bool {
	if v.table != nil {
		return true
	}
	s, _, err := c.GetSpecification(ctx, v.spec, v.number)
	if err != nil {
		return false
	}
	transitions := s.GetTransitions()
	if !lookup.Judges(s) { // a learned model may have its own states
		_, learned, err := c.GetModel(ctx, v.spec, v.number)
		if err != nil {
			return false
		}
		transitions = slices.Concat(transitions, learned)
	}
	for _, t := range transitions {
		v.states = append(v.states, t.GetFrom(), t.GetTo())
	}
	v.states = slices.DeleteFunc(v.states, func(state string) bool { return state == "" })
	for _, r := range s.GetRules() {
		v.rules = append(v.rules, r.GetName())
	}
	v.table = lookup.New(s)
	return true
}
