// Package workflows adds up, for metrics, what happens to the instances of each specification on one node.
package workflows

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/verdict/tally"
	"github.com/spexio/spex/internal/wire/protocol"
)

// maxSpecs bounds the specifications with counts of their own: each one is ten time series on each node.
const maxSpecs = 500

// Counts is what a node knows about a specification in all its versions.
type Counts struct {
	// Activity counts the entries that the node has proposed since it started.
	judge.Activity
	// LastStep is when a replica on the node stored the newest step, in Unix nanoseconds; 0 if there was none.
	LastStep int64
	// Unlisted counts the deviating steps that are in no listed deviation, on the shards that the node leads.
	Unlisted uint64
	// Rules has the counts by the name of the rule. The empty name stands for the rules beyond the limit.
	Rules map[string]judge.RuleActivity
}

// Reading has the counts by specification. The zero key is always there. It stands for the steps without an instance,
// and for the specifications beyond the limit. It has no LastStep. Deleted specifications and drills count nowhere.
type Reading map[tally.Spec]Counts

// Catalog is what a Meter reads of an catalog.Catalog.
type Catalog interface {
	Models() []catalog.ModelStatus
	Spec(namespace, name string, version uint64) (catalog.SpecView, bool)
	FirstVersion(machine.SpecKey) uint64
}

// Shard is what a Meter reads of an fsm.Shard.
type Shard interface {
	TakeActivity() map[tally.Spec]*judge.Activity
	TakeRuleActivity() map[judge.RuleName]*judge.RuleActivity
	LastStep(first machine.SpecKey, versions []uint64) int64
	Unlisted(machine.SpecKey) uint64
}

// Replica is a shard on the node.
type Replica struct {
	Shard
	Leading bool
}

// Meter keeps the counts of a node. The zero value is ready, and safe for concurrent use.
type Meter struct {
	mu     sync.Mutex // guards the fields below
	totals map[tally.Spec]*judge.Activity
	// beyond has the specifications beyond the limit.
	beyond map[tally.Spec]bool
	rules  ruleTotals
}

// Keep takes the last counts of a replica that has closed.
func (m *Meter) Keep(catalog Catalog, s Shard) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.followLocked(specsOf(catalog))
	m.takeLocked(s)
}

// Read returns the counts, also of specifications without any step: a counter must be seen at 0 for its first
// increase to be seen.
func (m *Meter) Read(catalog Catalog, replicas []Replica) Reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	specs := specsOf(catalog)
	m.followLocked(specs)
	for _, r := range replicas {
		m.takeLocked(r)
	}
	reading := Reading{}
	others := Counts{Activity: *m.totals[tally.Spec{}], Rules: maps.Clone(m.rules[tally.Spec{}])}
	for _, s := range specs {
		total := m.totals[s.Spec]
		if total == nil {
			others.Unlisted += s.unlisted(replicas)
			continue
		}
		c := Counts{Activity: *total, Unlisted: s.unlisted(replicas), Rules: maps.Clone(m.rules[s.Spec])}
		for _, r := range replicas {
			c.LastStep = max(c.LastStep, r.LastStep(s.key(s.first), s.versions))
		}
		reading[s.Spec] = c
	}
	reading[tally.Spec{}] = others
	return reading
}

// followLocked keeps totals for the first maxSpecs specifications, and forgets all others.
func (m *Meter) followLocked(specs []*spec) {
	next := map[tally.Spec]*judge.Activity{{}: {}}
	for _, s := range specs[:min(len(specs), maxSpecs)] {
		next[s.Spec] = &judge.Activity{}
	}
	for name, total := range m.totals {
		if next[name] != nil {
			next[name] = total
		}
	}
	m.rules = m.rules.follow(specs)
	m.totals, m.beyond = next, map[tally.Spec]bool{}
	for _, s := range specs[min(len(specs), maxSpecs):] {
		m.beyond[s.Spec] = true
	}
}

func (m *Meter) takeLocked(s Shard) {
	for name, a := range s.TakeActivity() {
		total := m.totals[name]
		if total == nil {
			if name.Name != "" && !m.beyond[name] {
				continue
			}
			total = m.totals[tally.Spec{}]
		}
		total.OK += a.OK
		total.New += a.New
		total.Unclear += a.Unclear
		total.Forbidden += a.Forbidden
		total.Timeouts += a.Timeouts
		total.Held += a.Held
		total.Lost += a.Lost
		total.WithdrawnTimeouts += a.WithdrawnTimeouts
		total.WithdrawnSteps += a.WithdrawnSteps
	}
	for name, a := range s.TakeRuleActivity() {
		if m.beyond[name.Spec] {
			name = judge.RuleName{}
		}
		m.rules.add(name, a)
	}
}

// spec is a specification with its versions since it was last deleted.
type spec struct {
	tally.Spec
	first    uint64
	versions []uint64
	// applied is when the first of these versions was applied.
	applied time.Time
	// rules has the names of the rules of these versions, with repetitions.
	rules []string
}

func (s *spec) key(version uint64) machine.SpecKey {
	return machine.SpecKey{Namespace: s.Namespace, Name: s.Name, Version: version}
}

func (s *spec) unlisted(replicas []Replica) (steps uint64) {
	for _, r := range replicas {
		if !r.Leading {
			continue
		}
		for _, v := range s.versions {
			steps += r.Unlisted(s.key(v))
		}
	}
	return steps
}

// specsOf lists the specifications that are neither deleted nor of a drill, the oldest first. So all nodes choose the
// same ones, and new specifications displace none.
func specsOf(catalog Catalog) (list []*spec) {
	var s *spec
	for _, m := range catalog.Models() { // in the order of their keys
		if name := (tally.Spec{Namespace: m.Key.Namespace, Name: m.Key.Name}); s == nil || s.Spec != name {
			s = &spec{Spec: name}
			if newest, ok := catalog.Spec(s.Namespace, s.Name, 0); ok && s.Name != protocol.DrillSpec {
				s.first, list = catalog.FirstVersion(newest.Key), append(list, s)
			}
		}
		if m.Key.Version < s.first {
			continue
		}
		v, _ := catalog.Spec(s.Namespace, s.Name, m.Key.Version)
		for _, r := range v.Definition.GetRules() {
			s.rules = append(s.rules, r.GetName())
		}
		if s.versions = append(s.versions, m.Key.Version); len(s.versions) == 1 {
			s.applied = v.AppliedAt
		}
	}
	slices.SortStableFunc(list, func(a, b *spec) int { return a.applied.Compare(b.applied) })
	return list
}
