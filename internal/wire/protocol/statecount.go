package protocol

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/verdict/conformance"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file adds up how many instances are in each state: for servers from the counts of shards, and for clients from a list.

// DefaultStates is how many states a response has when the request gives no limit, and MaxStates the highest limit.
const DefaultStates, MaxStates = 1000, 10_000

// StateSum adds up counts. The zero value is ready, for one goroutine.
type StateSum struct{ states map[key]*spexv1.StateCount }

type key struct {
	spec, state string
	version     uint64
	other       bool
}

// Add adds a count, and takes it over.
func (s *StateSum) Add(c *spexv1.StateCount) {
	if s.states == nil {
		s.states = map[key]*spexv1.StateCount{}
	}
	k := key{c.Spec, c.State, c.SpecVersion, c.Other}
	if old := s.states[k]; old != nil {
		c.Instances += old.Instances
		c.OffModel += old.OffModel
		c.Overdue += old.Overdue
		c.Deviating += old.Deviating
	}
	s.states[k] = c
}

// Fullest returns the totals, and up to limit states, the fullest first.
func (s *StateSum) Fullest(limit int) *spexv1.CountInstancesResponse {
	resp := &spexv1.CountInstancesResponse{}
	resp.States = slices.SortedFunc(maps.Values(s.states), func(a, b *spexv1.StateCount) int {
		return cmp.Or(cmp.Compare(b.Instances, a.Instances), strings.Compare(a.Spec, b.Spec), cmp.Compare(b.SpecVersion, a.SpecVersion), strings.Compare(a.State, b.State))
	})
	for _, c := range resp.States {
		resp.Instances += c.Instances
		resp.OffModel += c.OffModel
		resp.Overdue += c.Overdue
		resp.Deviating += c.Deviating
	}
	if len(resp.States) > limit {
		resp.States, resp.Truncated = resp.States[:limit], true
	}
	return resp
}

// Overdue reports whether a step of an instance has not come whose deadline has passed, by a timeout or by a rule.
func Overdue(in *spexv1.Instance) bool {
	return in.GetTimedOut() || slices.ContainsFunc(in.GetExpected(), (*spexv1.Expectation).GetOverdue)
}

// Deviating reports whether an instance counts for StateCount.Deviating.
func Deviating(in *spexv1.Instance) bool {
	return in.GetOffModel() || in.GetConformance() == conformance.Forbidden || in.GetRunViolation() != nil ||
		len(in.GetBrokenRules())+len(in.GetOverdueRules()) > 0 || Overdue(in)
}
