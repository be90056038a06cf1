package fsm

import (
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A step may be held before its instance begins, when nobody knows the specification of the identifier yet. The instance may then
// begin with a specification that the sender has no role for. So a held step has a scope, and stays apart from all that is outside.

// specScope has the specifications that a step may be meant for. An empty scope stands for all.
type specScope []string

// scopeOf returns the specification that a step names, or else the specifications that its sender is limited to.
func scopeOf(c *statev1.Step) specScope {
	if name := c.GetObservation().GetSpec(); name != "" {
		return specScope{name}
	}
	return c.GetSpecs()
}

// has reports whether the step may be meant for a specification.
func (sc specScope) has(spec string) bool { return len(sc) == 0 || slices.Contains(sc, spec) }

// within reports whether a caller has a role for each specification of the scope. specs are the only specifications of the
// caller; none means all.
func (sc specScope) within(specs []string) bool {
	if len(specs) == 0 {
		return true
	}
	foreign := func(name string) bool { return !slices.Contains(specs, name) }
	return len(sc) > 0 && !slices.ContainsFunc(sc, foreign)
}

// openTo reports whether a caller that may use an identifier may also see and remove one of its held steps. rec may be nil.
func (st heldStep) openTo(rec *instanceRecord, specs []string) bool {
	sc := scopeOf(st.cmd)
	if rec.instance() != nil && sc.has(rec.spec.Name) {
		return true
	}
	return sc.within(specs)
}

// loseForeign ends the holds of the steps that cannot be meant for an instance which has just begun. While they were held, they
// would delay its own steps, keep it pending, and be shown to its readers.
func (s *Shard) loseForeign(key Key, spec string) {
	foreign := func(_ *instanceRecord, st heldStep) bool { return !scopeOf(st.cmd).has(spec) }
	for _, st := range s.unhold(key, foreign) {
		s.takeHeld(key, st) // it finds the reason of the loss
	}
}

// likelySpecs leaves out of a scope the specifications that are known to lack an action, unless none would remain.
func (s *Shard) likelySpecs(namespace string, sc specScope, action string) specScope {
	if len(sc) == 1 {
		return sc
	}
	hasAction := map[string]bool{}
	for key, version := range s.judge.specs {
		if key.Namespace == namespace && version.definition != nil && sc.has(key.Name) {
			hasAction[key.Name] = hasAction[key.Name] || version.table().HasAction(action)
		}
	}
	var likely specScope
	for _, name := range sc {
		if has, known := hasAction[name]; has || !known {
			likely = append(likely, name)
		}
	}
	if len(likely) == 0 {
		return sc
	}
	return likely
}

// HeldFor is Held for a caller with a role for only some specifications; none means all. It leaves out the steps that may be
// meant for another specification.
func (s *Shard) HeldFor(key Key, specs []string) (list []*HeldView) {
	defer endAtFailedRead()
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	rec := s.records.peek(key)
	for _, st := range s.heldBy(key).all() {
		if scopeOf(st.cmd).within(specs) {
			list = append(list, s.heldView(rec, st))
		}
	}
	return list
}

// CountHeld returns how many held steps of a namespace may be meant for a specification.
func (s *Shard) CountHeld(namespace, spec string) (n uint64) {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	s.held.Ascend(&heldSteps{key: Key{Namespace: namespace}}, func(h *heldSteps) bool {
		if h.key.Namespace != namespace {
			return false
		}
		for _, st := range h.steps {
			if scopeOf(st.cmd).has(spec) {
				n++
			}
		}
		return true
	})
	return n
}
