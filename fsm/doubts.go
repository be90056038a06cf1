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

// doubts is the part of a class that says what the ledger does not know about its instances. The values are stored.
type doubts struct {
	// unchecked is the set of the rules that are in doubt. unreported has the rules whose missed deadline has no finding, as after a
	// migration by an earlier release.
	unchecked, unreported uint64
	flags                 uint64
}

// The flags of doubts.
const (
	doubtsOrder = 1 << iota
	doubtsTime
	// doubtsTimeout is set for every instance that has timed out, since the ledger lacks the timeouts from before feature.Ledger.
	// doubtsUnreportedTimeout is set too if the timeout is known to have no finding.
	doubtsTimeout
	doubtsUnreportedTimeout
	doubtsExcused
	doubtsRestored
)

// unnamedDoubts has the flag for each kind of doubt that was counted without a name.
var unnamedDoubts = map[ledger.Outcome]uint64{ledger.OrderUnknown: doubtsOrder, ledger.LacksStep: doubtsExcused}

// lumped returns doubts that the instances of many classes can share.
func (d doubts) lumped() doubts {
	d.unchecked = flagIf(d.unchecked != 0, math.MaxUint64)
	return d
}

// doubtsOf returns the doubts about an instance of p.
func (p *specState) doubtsOf(in *instance) doubts {
	d := doubts{unchecked: in.rules.GetUnchecked(), flags: flagIf(in.missing.Has(missingstep.Restore), doubtsRestored)}
	for _, one := range in.unproved() {
		if possible.IsUnnamed(one) { // the ledger knows how many instances a named one still has
			d.flags |= unnamedDoubts[possible.DoubtOf(one)]
		}
	}
	impossible := in.rules.GetImpossibleSeq() != 0
	hasDoubts := d.unchecked != 0 || impossible
	if hasDoubts && p.isFinal(in.state) && !in.hasSurelyStayed(MaxReplayed) {
		d.unchecked, impossible = p.doubtsAtTheEnd(in)
	}
	d.flags |= flagIf(impossible, doubtsTime)
	for _, deadline := range in.rules.GetDeadlines() {
		unreported := deadline.Unreported && len(deadline.Earlier) == 0 && !deadline.Repeats
		switch {
		case !deadline.Overdue:
		case deadline.Rule == rules.StateTimeout:
			d.flags |= doubtsTimeout | flagIf(unreported, doubtsUnreportedTimeout)
		case unreported:
			d.unreported |= 1 << uint(deadline.Rule)
		}
	}
	if last := in.latest(); in.timedOut == last && in.history.has(last) {
		d.flags |= doubtsTimeout | flagIf(in.stayIsUnreported(), doubtsUnreportedTimeout)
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

func (p *specState) isFinal(state string) bool {
	return p.table().HasState(state) && p.table().Final(state)
}

// doubtsAtTheEnd returns what is unchecked in the step that finished an instance, and in later steps. To end these doubts with the
// instance would hide them before anyone could see them. If the history does not tell, all doubts stay.
func (p *specState) doubtsAtTheEnd(in *instance) (unchecked uint64, impossible bool) {
	seq := in.latest()
	for n := 0; n < MaxReplayed && in.history.has(seq); n++ {
		st := in.history.at(seq)
		impossible = impossible || seq == in.rules.ImpossibleSeq
		for _, f := range st.findings.List() {
			if f.Kind == rules.Unchecked && !f.Withdrawn {
				unchecked |= 1 << uint(p.ruleSet.Index(f.Rule))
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
	counts := map[classKey]int{}
	q := search{namespace: namespace, spec: spec, only: Only{Overdue: true}, unindexed: true, order: byLastStep, limit: maxUnindexed}
	for more := true; more && q.limit > 0; {
		q.after, more = s.find(q, func(hits []hit) {
			q.limit -= max(len(hits), 1)
			for _, h := range hits {
				if in := s.records.recordOf(h.cached).instance(); in != nil {
					counts[classKey{h.summary.spec, strings.Clone(in.state), knowsDoubts, s.judge.spec(in.spec).doubtsOf(in)}]++
				}
			}
		})
	}
	s.reading(func() {
		s.records.eachClass(namespace, spec, func(c *classKey, n int) {
			counts[classKey{c.spec, c.state, c.traits & knowsDoubts, c.doubts}] += n
		})
		for c, n := range counts {
			if n <= 0 || s.judge.spec(c.spec) == nil { // the version may be gone since its instances were read
				continue
			}
			p, d := s.judge.spec(c.spec), c.doubts
			unknown := !c.traits.has(knowsDoubts) && !p.isFinal(c.state)
			if d == (doubts{}) && !unknown {
				continue
			}
			list = append(list, ledger.Doubt{
				Spec: c.spec.Name, Version: c.spec.Version, State: c.state, Instances: uint64(n), Unknown: unknown,
				Unchecked: p.ruleSet.Names(d.unchecked), OrderUnknown: d.flags&doubtsOrder != 0, ImpossibleTime: d.flags&doubtsTime != 0,
				Unreported: p.ruleSet.Names(d.unreported), TimedOut: d.flags&doubtsTimeout != 0, TimeoutUnreported: d.flags&doubtsUnreportedTimeout != 0,
				Excused: d.flags&doubtsExcused != 0, Restored: d.flags&doubtsRestored != 0, RestoreTime: s.restore.ended,
				Recovered: s.restore.recovery != nil,
			})
		}
	})
	return list
}
