package fsm

import (
	"math"
	"strings"

	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
)

// What was not checked stays listed while instances are in doubt. The classes of the index count these instances, so the counts need
// no care when an instance finishes, migrates, moves with a split, or is pruned, deleted or erased.

// uncheckedReasons is the part of a class that says what the ledger does not know about its instances. The values are stored.
type uncheckedReasons struct {
	// unchecked is the set of the rules that are in doubt. unreported has the rules whose missed deadline has no finding, as after a
	// migration by an earlier release.
	unchecked, unreported uint64
	flags                 uint64
}

// The flags of doubts.
const (
	uncheckedOrder = 1 << iota
	uncheckedTime
	// uncheckedTimeout is set for every instance that has timed out, since the ledger lacks the timeouts from before feature.Ledger.
	// uncheckedUnreportedTimeout is set too if the timeout is known to have no finding.
	uncheckedTimeout
	uncheckedUnreportedTimeout
	uncheckedExcused
	uncheckedRestored
)

// unnamedReasonFlags has the flag for each kind of doubt that was counted without a name.
var unnamedReasonFlags = map[ledger.Outcome]uint64{ledger.OrderUnknown: uncheckedOrder, ledger.LacksStep: uncheckedExcused}

// catchAll returns doubts that the instances of many classes can share.
func (d uncheckedReasons) catchAll() uncheckedReasons {
	d.unchecked = flagIf(d.unchecked != 0, math.MaxUint64)
	return d
}

// uncheckedReasonsOf returns the doubts about an instance of p.
func (sv *specVersionState) uncheckedReasonsOf(in *instance) uncheckedReasons {
	d := uncheckedReasons{unchecked: in.rules.GetUnchecked(), flags: flagIf(in.missing.Has(missingstep.Restore), uncheckedRestored)}
	for _, one := range in.possibleDeviations() {
		if possible.IsUnnamed(one) { // the ledger knows how many instances a named one still has
			d.flags |= unnamedReasonFlags[possible.OutcomeOf(one)]
		}
	}
	impossible := in.rules.GetImpossibleSeq() != 0
	hasDoubts := d.unchecked != 0 || impossible
	if hasDoubts && sv.isFinal(in.state) && !in.hasSurelyStayed(MaxReplayed) {
		d.unchecked, impossible = sv.uncheckedAtTheEnd(in)
	}
	d.flags |= flagIf(impossible, uncheckedTime)
	for _, deadline := range in.rules.GetDeadlines() {
		unreported := deadline.Unreported && len(deadline.Earlier) == 0 && !deadline.Repeats
		switch {
		case !deadline.Overdue:
		case deadline.Rule == rules.StateTimeout:
			d.flags |= uncheckedTimeout | flagIf(unreported, uncheckedUnreportedTimeout)
		case unreported:
			d.unreported |= 1 << uint(deadline.Rule)
		}
	}
	if last := in.latest(); in.timedOut == last && in.history.has(last) {
		d.flags |= uncheckedTimeout | flagIf(in.stayIsUnreported(), uncheckedUnreportedTimeout)
	}
	return d
}

// stayIsUnreported reports whether the history proves that no timeout was reported since the instance entered its state. A migration
// or a gap carries a reported timeout to a later step.
func (in *instance) stayIsUnreported() bool {
	seq := in.latest()
	for n := 0; n < MaxReplayed && in.history.has(seq); n++ {
		st := in.history.at(seq)
		if st.timedOut || st.t.From != in.state {
			return !st.timedOut
		}
		seq = in.history.before(seq)
	}
	return false
}

func (sv *specVersionState) isFinal(state string) bool {
	return sv.table().HasState(state) && sv.table().Final(state)
}

// uncheckedAtTheEnd returns what is unchecked in the step that finished an instance, and in later steps. To end these doubts with the
// instance would hide them before anyone could see them. If the history does not tell, all doubts stay.
func (sv *specVersionState) uncheckedAtTheEnd(in *instance) (unchecked uint64, impossible bool) {
	seq := in.latest()
	for n := 0; n < MaxReplayed && in.history.has(seq); n++ {
		st := in.history.at(seq)
		impossible = impossible || seq == in.rules.ImpossibleSeq
		for _, f := range st.findings.List() {
			if f.Kind == rules.Unchecked && !f.Withdrawn {
				unchecked |= 1 << uint(sv.ruleSet.Index(f.Rule))
			}
		}
		if st.t.From != in.state {
			return unchecked & in.rules.Unchecked, impossible
		}
		seq = in.history.before(seq)
	}
	return in.rules.Unchecked, in.rules.ImpossibleSeq != 0
}

// ImpossibleTime reports whether a step has opened or closed a deadline with an event time that cannot be true.
func (v *InstanceView) ImpossibleTime() bool { return v.rules.GetImpossibleSeq() != 0 }

// maxUnindexed bounds the overdue instances that Doubts reads because their classes are from before feature.Accounts.
const maxUnindexed = 1000

// Doubts counts the instances of a namespace that are in doubt, in no order. An empty spec matches all. Its time does not grow with
// the number of instances.
func (s *Shard) Doubts(namespace, spec string) (list []ledger.Doubt) {
	counts := map[bucketKey]int{}
	q := instanceSearch{namespace: namespace, spec: spec, only: Only{Overdue: true}, unindexed: true, order: byLastStep, limit: maxUnindexed}
	for more := true; more && q.limit > 0; {
		q.after, more = s.find(q, func(hits []searchHit) {
			q.limit -= max(len(hits), 1)
			for _, h := range hits {
				if in := s.records.recordOf(h.cacheEntry).instance(); in != nil {
					counts[bucketKey{h.summary.spec, strings.Clone(in.state), hasUncheckedReasons, s.judge.spec(in.spec).uncheckedReasonsOf(in)}]++
				}
			}
		})
	}
	s.withReadLock(func() {
		s.records.eachBucket(namespace, spec, func(c *bucketKey, n int) {
			counts[bucketKey{c.spec, c.state, c.flags & hasUncheckedReasons, c.unchecked}] += n
		})
		for c, n := range counts {
			if n <= 0 || s.judge.spec(c.spec) == nil { // the version may be gone since its instances were read
				continue
			}
			version, d := s.judge.spec(c.spec), c.unchecked
			unknown := !c.flags.has(hasUncheckedReasons) && !version.isFinal(c.state)
			if d == (uncheckedReasons{}) && !unknown {
				continue
			}
			list = append(list, ledger.Doubt{
				Spec: c.spec.Name, Version: c.spec.Version, State: c.state, Instances: uint64(n), Unknown: unknown,
				Unchecked: version.ruleSet.Names(d.unchecked), OrderUnknown: d.flags&uncheckedOrder != 0, ImpossibleTime: d.flags&uncheckedTime != 0,
				Unreported: version.ruleSet.Names(d.unreported), TimedOut: d.flags&uncheckedTimeout != 0, TimeoutUnreported: d.flags&uncheckedUnreportedTimeout != 0,
				Excused: d.flags&uncheckedExcused != 0, Restored: d.flags&uncheckedRestored != 0, RestoreTime: s.restore.ended,
				Recovered: s.restore.recovery != nil,
			})
		}
	})
	return list
}
