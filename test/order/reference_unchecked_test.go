package order

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/deviations"
	"github.com/spexio/spex/internal/testkit/reference"
	"github.com/spexio/spex/internal/verdict/missingstep"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file compares the entries of the list for what is not checked.

// list returns the list of deviations, as a node makes it.
func (m *machines) list() *spexv1.ListDeviationsResponse {
	service := deviations.Service{
		Catalog: m.catalog, Now: m.now,
		Ask: func(_ context.Context, req *spexv1.ListDeviationsRequest) (all deviations.Answers) {
			for _, g := range m.groups {
				all.Shards = append(all.Shards, deviations.OfShard(g.leader, m.catalog, req, math.MaxInt, m.now()))
			}
			return all
		},
		Probe: func(ctx context.Context, req *peerv1.ProbeRequest) (all deviations.Probes) {
			for _, g := range m.groups {
				resp, err := deviations.ProbeShard(ctx, g.leader, req, m.now())
				m.must(err)
				all.Shards = append(all.Shards, resp)
			}
			return all
		},
	}
	return service.List(m.Context(), &spexv1.ListDeviationsRequest{Namespace: namespace, OnlyList: true, Limit: api.MaxDeviations})
}

// The cases that the comparison of the list must meet.
const (
	nothingListed   = "a correct life that lists nothing"
	neededField     = "a lacking field that a rule needs"
	unneededField   = "a lacking field that no rule needs"
	openByPast      = "a pass that the past before an adoption could overturn"
	openOnlyByHoles = "a pass that a hole could overturn, in a life without a possible deviation"
)

// entries describes the entries of the list.
func (c *comparison) entries() (names []string) {
	for _, b := range c.got.listed {
		names = append(names, fmt.Sprintf("%s %s: %d cases, %d instances", b.GetKind(), b.GetRule(), b.GetCount(), b.GetInstances()))
	}
	return names
}

// lists reports whether the list has an entry of one of some kinds.
func (c *comparison) lists(kinds ...string) bool {
	return slices.ContainsFunc(c.got.listed, func(b *spexv1.BlindSpot) bool { return slices.Contains(kinds, b.GetKind()) })
}

// isBeforeAdoption reports whether a step is a hole in the past of an adopted instance.
func (l *life) isBeforeAdoption(st reference.Step) bool {
	follows := func(o reference.Step) bool { return o.Action == reference.Adoption && o.Number > st.Number }
	return st.Hole && slices.ContainsFunc(l.Steps, follows)
}

// isMissing reports whether a step is any other hole.
func (l *life) isMissing(st reference.Step) bool { return st.Hole && !l.isBeforeAdoption(st) }

// checkEntries demands that each entry of the list has its cause in the life, and that no cause has two entries. checkNames and checkCounts
// do that for the possible deviations.
func (c *comparison) checkEntries() {
	hasCause := map[string]bool{
		"adoption":    c.has(reference.Adoption),
		"unseen":      slices.ContainsFunc(c.Steps, c.isMissing),
		"restored":    c.has(reference.Restore) || c.has(reference.Recovery),
		"cause_lost":  slices.ContainsFunc(c.Steps, func(st reference.Step) bool { return c.step(st.Cause).Hole }),
		"no_steps":    !slices.ContainsFunc(c.Steps, func(st reference.Step) bool { return st.Process != "" && !st.Hole }),
		"refused":     slices.Contains(slices.Collect(maps.Values(c.losses)), missingstep.Refused) || c.rival,
		"source_lost": slices.Contains(slices.Collect(maps.Values(c.losses)), ofAnyInstance),
	}
	ahead := uint64(len(slices.DeleteFunc(slices.Clone(c.Steps), func(st reference.Step) bool { return !st.Ahead })))
	hasCause["impossible_time"] = ahead > 0
	// The step that meets the deadline of such a step may count too, since it seems to precede its cause.
	countsAll := func(b *spexv1.BlindSpot) bool { return b.GetKind() == "impossible_time" && b.GetCount() >= ahead }
	if ahead > 0 && !slices.ContainsFunc(c.got.listed, countsAll) {
		c.fail("%d times in the future are not all listed", ahead)
	}
	isCorrect := len(c.plain) == 0 && c.countHoles() == 0
	if isCorrect && len(c.got.listed) == 0 {
		c.seen[nothingListed]++
	}
	for _, b := range c.got.listed {
		switch kind := b.GetKind(); {
		case b.GetPossible() != nil, kind == "rule_unchecked":
		case b.GetSpec() == rivalName: // its beginning is refused, so it has no steps
			continue
		case kind == "rule_never_ran": // this is about the specification, and a short life leaves out some actions
		case !hasCause[kind]:
			c.fail("%s is listed without a cause, or twice", kind)
		case kind == "adoption" && b.GetCount() != 1:
			c.fail("the adoption counts %d instances", b.GetCount())
		}
		hasCause[b.GetKind()] = false
	}
}

// checkUncheckedRules demands that a rule has an entry that counts the instance exactly if the rule needs a field that a step lacks.
func (c *comparison) checkUncheckedRules() {
	var got []string
	for _, b := range c.got.listed {
		if b.GetKind() != "rule_unchecked" {
			continue
		}
		got = append(got, b.GetRule())
		if b.GetInstances() != 1 {
			c.fail("the entry of %s counts %d instances", b.GetRule(), b.GetInstances())
		}
	}
	slices.Sort(got)
	want := c.Unchecked()
	if !slices.Equal(got, want) {
		c.fail("the rules %v are listed as unchecked, but the reports leave %v undecided", got, want)
	}
	switch {
	case len(want) > 0:
		c.seen[neededField]++
		c.seen[c.flaw]++
	case slices.ContainsFunc(c.Steps, func(st reference.Step) bool { return st.Lacks != "" }):
		c.seen[unneededField]++
	}
}

// checkOpenPasses demands an entry if steps that Spex has not seen could overturn a pass. For the past of an adopted instance, that entry
// is the adoption.
func (c *comparison) checkOpenPasses() {
	if f, isOpen := c.Overturned(c.isBeforeAdoption); isOpen {
		c.seen[openByPast]++
		if !c.lists("adoption") {
			c.fail("%v depends on the past, but the adoption is not listed", f)
		}
	}
	if f, isOpen := c.Overturned(c.isMissing); isOpen {
		if !c.lists("unseen", "restored", "cause_lost", "refused", "lacks_step", "rule_unchecked", "source_lost") {
			c.fail("%v depends on a hole, but nothing is listed for that", f)
		}
		if len(c.want.Doubts) == 0 {
			c.seen[openOnlyByHoles]++
		}
	}
}
