package fsm

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/tally"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Stats has the sizes of a shard's contents.
type Stats struct {
	// Instances counts the live instances, Awaiting the steps that await a verdict, Outbox the queued items that the catalog has not
	// acknowledged, and Specs the versions of specifications, including dropped ones that the shard remembers.
	Instances, Awaiting, Outbox, Specs int
	// Held counts the steps that wait for their causes, or for their instance to begin.
	Held int
}

// Stats counts the contents of the shard.
func (s *Shard) Stats() Stats {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return Stats{Instances: s.liveCount, Awaiting: s.judge.Awaiting.Len(), Outbox: s.judge.CatalogQueue.Len(), Specs: len(s.judge.Specs) + s.dropped.Len(), Held: s.heldCount}
}

// StateCount counts the instances of a version of a specification that are in one state.
type StateCount struct {
	Spec  SpecKey
	State string
	// Other is set for the sum of the states that a shard does not count one by one, because it has thousands. State is empty then.
	Other bool
	// Of the Instances, OffModel counts those that have deviated from their model, and Overdue those that have missed a deadline or timed
	// out and still lack the step.
	Instances, OffModel, Overdue int
	// Deviating counts the instances that are off their model or overdue, or have a forbidden step, a broken rule or a missed deadline.
	Deviating int
	// Heir is the successor version to which a lazy migration moves these finished instances with their next step, or 0.
	Heir uint64
}

// CountStates counts the instances of a namespace by version and state, in that order. An empty spec matches all. Its time does
// not depend on the number of instances.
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
		if version := s.judge.Spec(c.Spec); s.lazyMigrator().successorOf(version) != nil && s.judge.TerminalStatusOf(version, c.State) == judge.IsTerminal {
			c.Heir = version.Successor.Record.Version
		}
		if c.Instances > 0 {
			list = append(list, *c)
		}
	}
	slices.SortFunc(list, func(a, b StateCount) int { return cmp.Or(a.Spec.Compare(b.Spec), strings.Compare(a.State, b.State)) })
	return list
}

// maxLegacyOverdue bounds the overdue instances that Shard.Doubts reads one by one. It has to read those in buckets from before
// feature.Accounts, which do not say what is unchecked.
const maxLegacyOverdue = 1000

// Doubts counts the instances of a namespace that are not fully checked, or whose timeout or missed deadline the ledger may lack. It groups
// them by version, state and reason, in no order. An empty spec matches all. Its time does not grow with the number of instances.
func (s *Shard) Doubts(namespace, spec string) (list []ledger.Doubt) {
	counts := map[recordstore.BucketKey]int{}
	q := instanceSearch{namespace: namespace, spec: spec, only: Only{Overdue: true}, onlyLegacyBuckets: true, order: byLastStep, limit: maxLegacyOverdue}
	for more := true; more && q.limit > 0; {
		q.after, more = s.findInstances(q, func(hits []foundInstance) {
			q.limit -= max(len(hits), 1)
			for _, h := range hits {
				if in := s.records.RecordOf(h.CacheEntry).Instance(); in != nil {
					counts[recordstore.BucketKey{Spec: h.Summary.Spec, State: strings.Clone(in.State), Flags: recordstore.HasUncheckedReasons, Unchecked: s.judge.Spec(in.Spec).UncheckedReasonsOf(in)}]++
				}
			}
		})
	}
	s.withReadLock(func() {
		s.records.EachBucket(namespace, spec, func(c *recordstore.BucketKey, n int) {
			counts[recordstore.BucketKey{Spec: c.Spec, State: c.State, Flags: c.Flags & recordstore.HasUncheckedReasons, Unchecked: c.Unchecked}] += n
		})
		for c, n := range counts {
			if n <= 0 || s.judge.Spec(c.Spec) == nil { // the version may be gone since its instances were read
				continue
			}
			version, d := s.judge.Spec(c.Spec), c.Unchecked
			unknown := !c.Flags.Has(recordstore.HasUncheckedReasons) && !version.IsFinal(c.State)
			if d == (judge.UncheckedReasons{}) && !unknown {
				continue
			}
			list = append(list, ledger.Doubt{
				Spec: c.Spec.Name, Version: c.Spec.Version, State: c.State, Instances: uint64(n), Unknown: unknown,
				Unchecked: version.RuleSet.Names(d.UncheckedRules), OrderUnknown: d.Flags&judge.UncheckedOrder != 0, ImpossibleTime: d.Flags&judge.UncheckedTime != 0,
				Unreported: version.RuleSet.Names(d.UnreportedRules), TimedOut: d.Flags&judge.UncheckedTimeout != 0, TimeoutUnreported: d.Flags&judge.UncheckedUnreportedTimeout != 0,
				Excused: d.Flags&judge.UncheckedExcused != 0, Restored: d.Flags&judge.UncheckedRestored != 0, RestoreTime: s.restore.Ended,
				Recovered: s.restore.recovery != nil,
			})
		}
	})
	return list
}

// CountHeld returns how many held steps of a namespace may be meant for a specification.
func (s *Shard) CountHeld(namespace, spec string) (n uint64) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	s.held.Ascend(&heldSteps{key: Key{Namespace: namespace}}, func(h *heldSteps) bool {
		if h.key.Namespace != namespace {
			return false
		}
		for _, st := range h.steps {
			if scopeOf(st.cmd).Has(spec) {
				n++
			}
		}
		return true
	})
	return n
}

// Unjudged returns how many steps of a namespace await a verdict, by specification, and how many wait for their causes.
func (s *Shard) Unjudged(namespace string) (pending map[string]uint64, held uint64) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	pending = map[string]uint64{}
	s.judge.Awaiting.Scan(func(w *judge.AwaitingStep) bool {
		if w.Spec.Namespace == namespace {
			pending[w.Spec.Name]++
		}
		return true
	})
	s.held.Scan(func(h *heldSteps) bool {
		if h.key.Namespace == namespace {
			held += uint64(len(h.steps))
		}
		return true
	})
	return pending, held
}

// Tallies returns how often each transition of a specification happened on the shard. If series is set, it adds the counts for each minute
// of the last day and each hour of the last 30 days. These periods end at now, not at the last log entry, which may be old on a quiet
// shard. first names the specification and the first version whose steps count (Catalog.FirstVersion). That matters if the specification
// was deleted: a shard that has seen no newer version still has the counts from before.
func (s *Shard) Tallies(first SpecKey, series bool, now time.Time) []*statev1.Tally {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.judge.Tallies.List(judge.TalliedSpec(first), first.Version, series, max(s.machine.Now, now.UnixNano()))
}

// LastStep returns when the shard stored the newest step of a specification, in Unix nanoseconds, or 0. It reads replicated state. first
// names the specification and its first version since it was last deleted, and versions lists all versions since then.
func (s *Shard) LastStep(first SpecKey, versions []uint64) (last int64) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	last = s.judge.Tallies.Last(judge.TalliedSpec(first), first.Version)
	for _, version := range versions {
		sv := s.judge.Spec(SpecKey{Namespace: first.Namespace, Name: first.Name, Version: version})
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

// RuleView is a rule with its counts on one shard. The caller must not change the rule.
type RuleView struct {
	Spec   SpecKey
	Rule   *typesv1.Rule
	Counts *typesv1.RuleCounts
}

// Rules lists the rules of the versions that the shard has, each with its counts. An empty namespace or name means all.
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

// TakeActivity returns the counts of steps and timeouts since the last call, by specification, and resets them. They are for metrics: Apply
// counts, but ApplyUnread does not. The zero key has the steps without an instance.
func (s *Shard) TakeActivity() map[tally.Spec]*Activity {
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	taken := s.judge.Activity.BySpec
	s.judge.Activity.BySpec = nil
	return taken
}

// TakeRuleActivity returns the counts of each rule's results since the last call, and resets them. They are for metrics: Apply counts, but
// ApplyUnread does not. The zero key has the sum for the rules beyond a limit on their number.
func (s *Shard) TakeRuleActivity() map[RuleName]*RuleActivity {
	s.machine.Mu.Lock()
	defer s.machine.Mu.Unlock()
	taken := s.judge.Activity.ByRule
	s.judge.Activity.ByRule = nil
	return taken
}

// MissingSince returns the earliest event time of steps of a specification that may still be on their way, in Unix nanoseconds, or
// math.MaxInt64 if nothing points to such steps. It goes by what happened in the period last before now, which may be up to 15 seconds: the
// arrival of steps with old event times, and a new leader or a restore, before which no step could arrive.
func (s *Shard) MissingSince(key SpecKey, now time.Time, last time.Duration) int64 {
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
