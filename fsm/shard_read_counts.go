package fsm

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/tally"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Stats says how much a shard holds: the numbers of its instances, waiting steps and versions of specifications.
type Stats struct {
	// Instances counts the live instances, and Awaiting the steps that await the verdict of a learned model. Outbox counts the learned
	// transitions and deviations that the catalog has yet to acknowledge, and has nothing to do with a user's outbox table. Specs counts
	// the versions of specifications, including dropped ones that the shard remembers.
	Instances, Awaiting, Outbox, Specs int
	// Held counts the steps that wait for their causes, or for their instance to begin.
	Held int
}

// Stats returns how many instances, waiting steps and versions of specifications the shard holds.
func (s *Shard) Stats() Stats {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return Stats{
		Instances: s.liveCount,
		Awaiting:  s.judge.Awaiting.Len(),
		Outbox:    s.judge.CatalogQueue.Len(),
		Specs:     len(s.judge.Specs) + s.dropped.Len(),
		Held:      s.heldCount,
	}
}

// StateCount counts the instances of a version of a specification that are in one state.
type StateCount struct {
	Spec  machine.SpecKey
	State string
	// Other is set if the count is no single state's, but the sum of the states that a shard with thousands of states does not count one by
	// one. State is empty then.
	Other bool
	// Of the Instances, OffModel counts those that have deviated from their model, and Overdue those that have missed a deadline or timed
	// out and still lack the step.
	Instances, OffModel, Overdue int
	// Deviating counts the instances that are off their model or overdue, or have a forbidden step, a broken rule or a missed deadline.
	Deviating int
	// Heir is set if State is terminal and the version has a lazy migration: it is the number of the version to which each of the counted
	// instances moves if it takes another step. Otherwise it is 0.
	Heir uint64
}

// CountStates counts the instances of a namespace by version and state, sorted in that order. An empty spec matches all specifications. The
// cost does not depend on the number of instances.
func (s *Shard) CountStates(namespace, spec string) []StateCount {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	counts := map[recordstore.BucketKey]*StateCount{}
	s.records.EachBucket(namespace, spec, func(of *recordstore.BucketKey, n int) {
		name := recordstore.BucketKey{Spec: of.Spec, State: of.State, Flags: of.Flags & recordstore.IsCatchAll}
		c := counts[name]
		if c == nil {
			c = &StateCount{Spec: of.Spec, State: of.State, Other: of.Flags.Has(recordstore.IsCatchAll)}
			counts[name] = c
		}
		c.Instances += n
		if of.Flags.Has(recordstore.IsOffModel) {
			c.OffModel += n
		}
		if of.Flags.Has(recordstore.IsOverdue) {
			c.Overdue += n
		}
		if of.Flags.Has(recordstore.HasFindings | recordstore.IsOverdue) {
			c.Deviating += n
		}
	})
	var list []StateCount
	for _, c := range counts {
		version := s.judge.Spec(c.Spec)
		movesLazily := s.lazyMigrator().successorOf(version) != nil && !isForOtherStepsOnly(version)
		if movesLazily && s.judge.TerminalStatusOf(version, c.State) == judge.IsTerminal {
			c.Heir = version.Successor.Record.Version
		}
		if c.Instances > 0 {
			list = append(list, *c)
		}
	}
	slices.SortFunc(list, func(a, b StateCount) int { return cmp.Or(a.Spec.Compare(b.Spec), strings.Compare(a.State, b.State)) })
	return list
}

// maxLegacyOverdue limits the work of counting the instances that are not fully checked (Shard.Doubts). The index does not say what is
// unchecked in an instance that was stored before feature.Accounts. So the overdue ones among them are read one by one, up to this many.
const maxLegacyOverdue = 1000

// Doubts counts the instances of a namespace that are not fully checked, or that have a timeout or a missed deadline which the shard's
// counts of findings (its ledger) may lack. It groups them by version, state and reason, in no order. An empty spec matches all
// specifications. The cost does not grow with the number of instances.
func (s *Shard) Doubts(namespace, spec string) (list []ledger.Doubt) {
	counts := map[recordstore.BucketKey]int{}
	q := instanceSearch{namespace: namespace, spec: spec, only: Only{Overdue: true}, onlyLegacyBuckets: true, order: byLastStep, limit: maxLegacyOverdue}
	for more := true; more && q.limit > 0; {
		q.after, more = s.findInstances(q, func(hits []listedInstanceRecord) {
			q.limit -= max(len(hits), 1)
			for _, h := range hits {
				if in := s.records.RecordOf(h.CacheEntry).Instance(); in != nil {
					counts[recordstore.BucketKey{
						Spec:      h.Summary.Spec,
						State:     strings.Clone(in.State),
						Unchecked: s.judge.Spec(in.Spec).UncheckedReasonsOf(in),
					}]++
				}
			}
		})
	}
	s.withReadLock(func() {
		s.records.EachBucket(namespace, spec, func(c *recordstore.BucketKey, n int) {
			counts[recordstore.BucketKey{Spec: c.Spec, State: c.State, Unchecked: c.Unchecked}] += n
		})
		for c, n := range counts {
			// A version of a specification may have been dropped since its overdue instances were read above.
			if n <= 0 || s.judge.Spec(c.Spec) == nil {
				continue
			}
			version, d := s.judge.Spec(c.Spec), c.Unchecked
			if d == (judge.UncheckedReasons{}) {
				continue
			}
			list = append(list, ledger.Doubt{
				Spec: c.Spec.Name, Version: c.Spec.Version, State: c.State, Instances: uint64(n),
				Unchecked:         version.RuleSet.Names(d.UncheckedRules),
				OrderUnknown:      d.Flags&judge.UncheckedOrder != 0,
				ImpossibleTime:    d.Flags&judge.UncheckedTime != 0,
				Unreported:        version.RuleSet.Names(d.UnreportedRules),
				TimedOut:          d.Flags&judge.UncheckedTimeout != 0,
				TimeoutUnreported: d.Flags&judge.UncheckedUnreportedTimeout != 0,
				Excused:           d.Flags&judge.UncheckedExcused != 0,
				Restored:          d.Flags&judge.UncheckedRestored != 0,
				Adoption:          d.Flags&judge.UncheckedAdoption != 0,
				Unseen:            d.Flags&judge.UncheckedUnseen != 0,
				RestoreTime:       s.restore.Ended,
				Recovered:         s.restore.recovery != nil,
			})
		}
	})
	return list
}

// HeldCount counts steps that wait for their causes, or for their instance to begin.
type HeldCount struct {
	Steps uint64
	// Since is when the oldest of them arrived, in Unix nanoseconds.
	Since int64
}

// add counts a step that arrived at a time.
func (c HeldCount) add(arrived int64) HeldCount {
	return HeldCount{c.Steps + 1, min(cmp.Or(c.Since, arrived), arrived)}
}

// CountHeld counts the held steps of a namespace that may be meant for the specification spec, or all of them if spec is empty. A step whose
// instance has yet to begin need not name its specification. So bySpec counts each of them under all that it may be meant for, and under ""
// if that is any.
func (s *Shard) CountHeld(namespace, spec string) (all HeldCount, bySpec map[string]HeldCount) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	bySpec = map[string]HeldCount{}
	s.held.Ascend(&heldSteps{key: machine.Key{Namespace: namespace}}, func(h *heldSteps) bool {
		if h.key.Namespace != namespace {
			return false
		}
		for _, st := range h.steps {
			scope := scopeOf(st.cmd)
			if spec != "" && !scope.Has(spec) {
				continue
			}
			all = all.add(st.arrived)
			if len(scope) == 0 || spec != "" {
				scope = machine.SpecScope{spec}
			}
			for _, name := range scope {
				bySpec[name] = bySpec[name].add(st.arrived)
			}
		}
		return true
	})
	return all, bySpec
}

// CountPending counts the steps of a namespace that await the verdict of a learned model, by the name of their specification.
func (s *Shard) CountPending(namespace string) map[string]uint64 {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	pending := map[string]uint64{}
	s.judge.Awaiting.Scan(func(w *judge.AwaitingStep) bool {
		if w.Spec.Namespace == namespace {
			pending[w.Spec.Name]++
		}
		return true
	})
	return pending
}

// Tallies returns how often each transition of a specification was taken on the shard. If series is set, it adds the counts for each minute
// of the last day and each hour of the last 30 days. These periods end at the parameter now, and not at the last log entry, which may be
// old on a quiet shard.
//
// The parameter first names the specification, and its oldest version whose steps count (Catalog.FirstVersion). That version matters if the
// specification was deleted and introduced again: a shard that has seen no newer version still has the counts from before.
func (s *Shard) Tallies(first machine.SpecKey, series bool, now time.Time) []*statev1.Tally {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.judge.Tallies.List(judge.TalliedSpec(first), first.Version, series, max(s.machine.Now, now.UnixNano()))
}

// LastStep returns when the shard stored the newest step of a specification, in Unix nanoseconds, or 0. All replicas give the same answer
// at the same log index. The parameter first names the specification and its first version since it was last deleted, and the parameter
// versions lists all its versions since then.
func (s *Shard) LastStep(first machine.SpecKey, versions []uint64) (last int64) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	last = s.judge.Tallies.Last(judge.TalliedSpec(first), first.Version)
	for _, version := range versions {
		sv := s.judge.Spec(machine.SpecKey{Namespace: first.Namespace, Name: first.Name, Version: version})
		if sv == nil {
			continue
		}
		last = max(last, sv.Overflow.GetLastStoredTime())
		sv.Deviations.Scan(func(d *machine.DeviationStats) bool {
			last = max(last, d.LastStored())
			return true
		})
	}
	return last
}

// RuleView is a rule of one version of a specification, with one shard's counts of the rule's results. The caller must not change the rule.
type RuleView struct {
	Spec   machine.SpecKey
	Rule   *typesv1.Rule
	Counts *typesv1.RuleCounts
}

// Rules lists the rules of the shard's versions of the specification name, each with the counts of its results on this shard. An empty
// namespace or name means all.
func (s *Shard) Rules(namespace, name string) (list []RuleView) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	versions := s.versionsOf(namespace, name)
	if namespace == "" {
		versions = s.sortedSpecs()
	}
	for _, version := range versions {
		if name != "" && version.Key.Name != name {
			continue
		}
		for i, c := range version.RuleCounts {
			list = append(list, RuleView{version.Key, version.Definition.GetRules()[i], proto.CloneOf(c)})
		}
	}
	return list
}

// TakeActivity returns the counts of steps and timeouts since the last call, by specification, and resets them. They are for metrics, and
// cover only the log entries whose results a caller on this node waits for (Apply, but not ApplyUnread), so that the counts of all nodes
// add up. The zero key has the steps without an instance.
func (s *Shard) TakeActivity() map[tally.Spec]*judge.Activity {
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	taken := s.judge.Activity.BySpec
	s.judge.Activity.BySpec = nil
	return taken
}

// TakeRuleActivity returns the counts of each rule's results since the last call, and resets them. They are for metrics, and cover only the
// log entries whose results a caller on this node waits for (Apply, but not ApplyUnread). Only a limited number of rules is counted one by
// one; the zero key has the sum for the others.
func (s *Shard) TakeRuleActivity() map[judge.RuleName]*judge.RuleActivity {
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	taken := s.judge.Activity.ByRule
	s.judge.Activity.ByRule = nil
	return taken
}

// MissingSince estimates from which event time on steps of a specification may still be on their way to the shard, so that findings from
// then on have not settled. It returns Unix nanoseconds, or math.MaxInt64 if nothing points to such steps. There are two signs: steps with
// old event times have just arrived, or the shard could take no steps until just now, because of a change of leader or a restore. The
// parameter last, of up to 15 seconds, says how far back from now such a sign counts.
func (s *Shard) MissingSince(key machine.SpecKey, now time.Time, last time.Duration) int64 {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	a, recent := &s.judge.ArrivalDelays, now.Add(-last).UnixNano()
	since := int64(math.MaxInt64)
	if a.LeaderBegan > recent {
		since = a.PausedAt - int64(last)
	}
	if seconds := a.BySpec[judge.TalliedSpec(key)]; seconds != nil {
		for _, one := range seconds {
			if one.At > recent {
				since = min(since, one.Happened)
			}
		}
	}
	return since
}
