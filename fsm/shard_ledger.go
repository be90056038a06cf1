package fsm

import (
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// firstLedger returns the ledger of a shard that has had none, as far as its reports and counts tell.
func (s *Shard) firstLedger() ledger.Ledger {
	l := ledger.New()
	_ = s.judge.reports.Each(func(r *statev1.ReportRecord) error { // only this function could fail
		l.TakeOld(r)
		return nil
	})
	for _, version := range s.sortedSpecs() {
		l.Complete(version.key.Proto(), version.definition.GetRules(), version.ruleCounts)
	}
	return l
}

// retiredStepKey returns the key under which a ledger counts a deviating transition of a retired version.
func retiredStepKey(version SpecKey, t model.Transition) ledger.Key {
	return ledger.Key{Namespace: version.Namespace, Spec: version.Name, Kind: ledger.Step, Transition: t}
}

// retireInto leaves to a ledger what deviated in a version that the shard drops. It is no less wrong because its instances are gone.
func (sv *specVersionState) retireInto(l ledger.Ledger, level uint32) {
	var names []string
	if level >= feature.Accounts {
		for _, r := range sv.definition.GetRules() {
			names = append(names, r.GetName())
		}
	}
	l.Retire(sv.key.Namespace, sv.key.Name, sv.key.Version, names...)
	key := func(t model.Transition) ledger.Key { return retiredStepKey(sv.key, t) }
	sv.deviations.Scan(func(d *deviationCount) bool {
		if d.withdrawn > 0 {
			l.Add(ledger.Entry{Key: key(d.t), Withdrawn: d.withdrawn})
		}
		if c := sv.listedAs(d); c != conformance.New && d.count+d.consequences > 0 {
			first := &statev1.ReportRecord{Spec: sv.key.Proto(), Step: d.first.Proto(), Time: d.firstAt, EventTime: d.firstEvent}
			last := &statev1.ReportRecord{
				Spec: first.Spec, Step: d.last.Proto(), Time: d.lastAt, EventTime: d.lastEvent, Judgement: &typesv1.Judgement{Explanation: d.explanation},
			}
			l.Add(ledger.Entry{Key: key(d.t), Count: d.count, Last: d.lastStored(), Conformance: c, First: first, Recent: []*statev1.ReportRecord{last}, Course: d.histogram})
		}
		return true
	})
	if n := sv.overflow.GetForbiddenSteps() + sv.overflow.GetUnclearSteps(); n > 0 {
		l.Add(ledger.Entry{Key: key(model.Transition{}), Count: n, Last: sv.overflow.GetLastStoredTime(), Conformance: conformance.Forbidden})
	}
}

// Ledger returns what the shard has counted in a namespace besides Deviations, for one specification unless spec is empty. It also has
// the lost steps that may have been meant for any. The caller must not change the entries. complete is false until the shard has
// reached the feature level at which it counts timeouts.
func (s *Shard) Ledger(namespace, spec string) (entries []*ledger.Entry, complete bool) {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	l, complete := s.judge.ledger, s.machine.level >= feature.Ledger
	if !complete {
		l = s.firstLedger()
	}
	all := l.Of(namespace, "")
	if s.outcomes.active() {
		all = append(all, s.outcomes.heldEntries(namespace)...)
	}
	for _, e := range all {
		if spec == "" || e.Spec == spec || e.Spec == "" {
			entries = append(entries, e)
		}
	}
	return append(entries, l.Of("", "")...), complete
}

// Unjudged returns how many steps of a namespace await a verdict, by specification, and how many wait for their causes.
func (s *Shard) Unjudged(namespace string) (pending map[string]uint64, held uint64) {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	pending = map[string]uint64{}
	s.judge.awaiting.Scan(func(w *awaitingStep) bool {
		if w.spec.Namespace == namespace {
			pending[w.spec.Name]++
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
