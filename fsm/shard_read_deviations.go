package fsm

import (
	"cmp"
	"math"
	"slices"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Deviations lists the distinct deviating transitions of a namespace; an empty
// spec matches all.
func (s *Shard) Deviations(namespace, spec string) []judge.DeviationView {
	list, _ := s.SelectDeviations(DeviationSelection{Namespace: namespace, Spec: spec, Most: math.MaxInt})
	return list
}

// SelectDeviations lists the distinct deviating transitions that sel selects. To bound the memory of the list, it returns at most sel.Most
// of them. cut is set if that limit has left out a wanted deviation.
func (s *Shard) SelectDeviations(sel DeviationSelection) (list []judge.DeviationView, cut bool) {
	// The sentences that explain the deviations are built from copies, without the lock, so that thousands of them do not delay Apply.
	copies, cut := s.copyDeviations(sel)
	list = slices.Grow(list, len(copies))
	for _, d := range copies {
		if sel.Unexplained {
			list = append(list, d.version.UnexplainedView(d.DeviationStats))
		} else {
			list = append(list, d.version.DeviationView(d.DeviationStats))
		}
	}
	return list, cut
}

// DeviationSelection says which deviations of a shard a reader wants, and how many at most. Its functions run under the shard's lock, so
// they must call neither a shard nor the catalog.
type DeviationSelection struct {
	// Namespace and Spec name the specification whose deviations are wanted. An empty Spec means all specifications of the namespace.
	Namespace, Spec string
	// Wants reports whether the reader wants the deviation of a version and a transition. If it is nil, the reader wants all.
	Wants func(machine.SpecKey, model.Transition) bool
	// Most is how many deviations the reader gets at most. If there are more, it gets those with the worst conformance, and among equals
	// the most frequent, then the latest.
	Most int
	// LeftOut, if set, is called with the counts of each deviation that the reader does not get, because it does not want it, or because
	// there are more deviations than it has asked for.
	LeftOut func(DeviationCount)
	// Unexplained saves the work of building the sentence that explains each deviation. A listed deviation then has an explanation only if
	// the shard has stored one.
	Unexplained bool
}

// DeviationCount has the counts of a deviation that a reader's filter or limit (DeviationSelection) has left out of a list, so that the
// reader can still count the deviation's steps as checked.
type DeviationCount struct {
	Spec       machine.SpecKey
	Transition model.Transition
	// Steps counts the steps that took the deviating transition, and the later steps that were forbidden only as their consequence.
	// LastStored is when the newest of all these was stored, in Unix nanoseconds.
	Steps      uint64
	LastStored int64
	// Course is a histogram of the deviation's steps over time.
	Course ledger.Course
	// Withdrawn counts the steps of the deviation, and their consequences, that this shard has withdrawn although another shard has counted
	// them, as before a split. Readers subtract it from the sum of all shards.
	Withdrawn uint64
	// WhileLearning is set if steps of the deviation came while the model was learning, so that only the run of their instance showed them
	// to be forbidden. Verdict is then OK, unless further steps with the transition were judged since.
	WhileLearning bool
	Verdict       typesv1.Verdict
}

// deviationWithVersion is a deviation that a reader's filter has let pass, with a copy of its version of the specification, by which the
// deviation can be explained without the shard's lock.
type deviationWithVersion struct {
	*machine.DeviationStats
	version *judge.SpecVersionState
	// severity is higher for a deviation with a worse conformance. It is set only when there are too many deviations, to keep the worst.
	severity int
}

// copyDeviations returns copies of the deviations that sel selects, which can be read without the lock. It takes the read lock. cut is set
// if sel.Most has left out a wanted deviation.
func (s *Shard) copyDeviations(sel DeviationSelection) (kept []deviationWithVersion, cut bool) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	for _, sv := range s.versionsOf(sel.Namespace, sel.Spec) {
		if sv.Deviations.Len() == 0 {
			continue
		}
		version := new(*sv)
		sv.Deviations.Scan(func(d *machine.DeviationStats) bool {
			if d.Empty() {
				return true
			}
			if sel.Wants == nil || sel.Wants(sv.Key, d.T) {
				if len(kept) == cap(kept) {
					kept = slices.Grow(kept, sv.Deviations.Len())
				}
				kept = append(kept, deviationWithVersion{DeviationStats: d, version: version})
			} else {
				sel.leaveOut(sv.Key, d)
			}
			return true
		})
		if len(kept) > sel.Most {
			kept, cut = sel.keepWorst(kept), true
		}
	}
	for i := range kept {
		kept[i].DeviationStats = new(*kept[i].DeviationStats)
	}
	return kept, cut
}

// keepWorst cuts a list of more than sel.Most deviations down to that many: those with the worst conformance, then the most frequent, then
// the latest. It passes the counts of the others to the reader's callback sel.LeftOut.
func (sel DeviationSelection) keepWorst(all []deviationWithVersion) []deviationWithVersion {
	for i, d := range all {
		all[i].severity = conformance.Severity(d.version.ConformanceOfDeviation(d.DeviationStats))
	}
	slices.SortFunc(all, func(a, b deviationWithVersion) int {
		if c := cmp.Or(cmp.Compare(b.severity, a.severity), cmp.Compare(b.Count, a.Count), cmp.Compare(b.LastStored(), a.LastStored())); c != 0 {
			return c
		}
		return cmp.Or(model.Compare(a.T, b.T), a.version.Key.Compare(b.version.Key))
	})
	for _, d := range all[sel.Most:] {
		sel.leaveOut(d.version.Key, d.DeviationStats)
	}
	return all[:sel.Most]
}

// leaveOut tells the reader the counts of a deviation that it does not get in its list, if it has set the callback sel.LeftOut.
func (sel DeviationSelection) leaveOut(key machine.SpecKey, d *machine.DeviationStats) {
	if sel.LeftOut != nil {
		sel.LeftOut(DeviationCount{
			Spec: key, Transition: d.T, Steps: d.Count + d.Consequences, LastStored: d.LastStored(), Course: d.Histogram,
			Withdrawn: d.Withdrawn + d.WithdrawnConsequences,
			Verdict:   d.Verdict, WhileLearning: d.RunViolation.GetWhileLearning(),
		})
	}
}

// CountDeviations returns the number of the shard's deviating transitions in a namespace, plus that of its counters for broken rules,
// timeouts and the like (the entries of its ledger). An empty spec matches all specifications.
func (s *Shard) CountDeviations(namespace, spec string) (n int) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	for _, version := range s.versionsOf(namespace, spec) {
		n += version.Deviations.Len()
	}
	if s.machine.Level >= feature.Ledger {
		n += len(s.judge.Ledger.Of(namespace, spec))
	}
	return n
}

// OverflowView has the sum of those deviating steps of a specification's version that a shard does not list by transition, because the
// version had more distinct deviations than a shard keeps (MaxDeviations).
type OverflowView struct {
	Spec machine.SpecKey
	// Counts has the numbers of the unlisted steps. It is shared with the shard, and must not be changed.
	Counts *statev1.OverflowRecord
}

// Overflow lists the versions of specifications in a namespace that had more distinct deviations than a shard keeps (MaxDeviations), each
// with the sum of the deviating steps that are therefore not listed by transition. An empty spec matches all specifications.
func (s *Shard) Overflow(namespace, spec string) (list []OverflowView) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	for _, version := range s.versionsOf(namespace, spec) {
		if version.Overflow != nil {
			list = append(list, OverflowView{version.Key, version.Overflow})
		}
	}
	return list
}

// Unlisted returns how many deviating steps of a specification's version the shard does not list by transition, because the version had
// more distinct deviations than a shard keeps (MaxDeviations).
func (s *Shard) Unlisted(key machine.SpecKey) uint64 {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	if version := s.judge.Spec(key); version != nil {
		return version.Overflow.GetSteps()
	}
	return 0
}

// Ledger returns the shard's counters in a namespace for everything but deviating transitions: broken rules, timeouts, held steps that
// could not be applied, and so on. If spec is not empty, it returns only the counters of that specification, and those of steps that may
// have been meant for any. The caller must not change them. complete is false below feature.Ledger, where the shard does not count
// timeouts.
func (s *Shard) Ledger(namespace, spec string) (entries []*ledger.Entry, complete bool) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	l, complete := s.judge.Ledger, s.machine.Level >= feature.Ledger
	if !complete {
		l = s.initialLedger()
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

// initialLedger reconstructs the counters of findings (the ledger) for a shard from before feature.Ledger, which kept none. It goes by the
// reports that the shard still has, and by the counts of its rules.
func (s *Shard) initialLedger() ledger.Ledger {
	l := ledger.New()
	_ = s.judge.Reports.Each(func(r *statev1.ReportRecord) error { // Each fails only if this callback does
		l.TakeOld(r)
		return nil
	})
	for _, version := range s.sortedSpecs() {
		l.Complete(version.Key.Proto(), version.Definition.GetRules(), version.RuleCounts)
	}
	return l
}

// RefusingNamespaces returns the namespaces in which the shard has refused a step, or could not apply a held one. It leaves out the
// namespaces that the parameter except lists. A returned namespace need not have any specification.
func (s *Shard) RefusingNamespaces(except []string) []string {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.judge.Ledger.RefusingNamespaces(except)
}

// Reports returns a page of the shard's feed of events, such as findings: up to limit reports that pass the filter, and whose ids are
// greater than the parameter after. One call examines a bounded number of reports, so the page may be short or empty although it says that
// there are more.
func (s *Shard) Reports(after uint64, filter reports.Filter, limit int) reports.Page {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.judge.Reports.Page(after, filter, limit)
}

// LastReport returns the id of the newest report, 0 if there was none yet.
func (s *Shard) LastReport() uint64 {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.judge.Reports.Last()
}

// LostReports returns the id of the newest report about a finding that the shard no longer has, since it keeps only so many reports. It
// returns 0 if the shard still has all.
func (s *Shard) LostReports() uint64 {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	n := s.judge.Reports.Numbers()
	return max(n.Lost, n.LostTimeouts)
}

// Outcome returns the verdict, as users see it, of the step that a report of a deviation or of a run violation is about, and the step's
// judgement with a sentence that explains it. For other reports both results are empty.
func (s *Shard) Outcome(r *statev1.ReportRecord) (judge.Outcome, *typesv1.Judgement) {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	version, t, judgement := s.judge.Spec(machine.SpecKeyOf(r.GetSpec())), machine.TransitionOf(r.GetTransition()), r.GetJudgement()
	f, o := version.ConformanceFacts(t, judgement.GetVerdict(), judgement), judge.Outcome{Origin: r.GetOrigin()}
	if r.GetRunViolation() != nil {
		f.Proven, o.Proof = true, version.ExplainViolation(r.GetRunViolation())
	}
	o.Conformance = conformance.Of(f)
	return o, version.WithExplanation(t, judgement)
}

// Finding returns the finding of a report, with its explanation added. The report must have a finding, or a possible deviation. For that
// it returns the finding that the step would have if the fault were proved, whose explanation is empty if the shard has kept too little.
func (s *Shard) Finding(r *statev1.ReportRecord) *typesv1.Finding {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	if d := r.GetPossible(); d != nil {
		key := machine.SpecKeyOf(r.GetSpec())
		versionOf := func(number uint64) *judge.SpecVersionState {
			return s.judge.Spec(machine.SpecKey{Namespace: key.Namespace, Name: key.Name, Version: number})
		}
		return judge.ExplainPossible(d, r.GetStep().GetKey().GetId(), r.GetStep().GetSeq(), key.Version, versionOf)
	}
	var set *rules.Set
	if version := s.judge.Spec(machine.SpecKeyOf(r.GetSpec())); version != nil {
		set = version.RuleSet
	}
	return set.Explain(r.GetFinding(), r.GetStep().GetKey().GetId())
}

// RunViolation converts rec, the stored proof that the run of an instance violates its specification, into the message for clients, with a
// sentence that explains it. key names the version of the specification. It returns nil if rec is nil.
func (s *Shard) RunViolation(key machine.SpecKey, rec *statev1.RunViolationRecord) *typesv1.RunViolation {
	if rec == nil {
		return nil
	}
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return s.judge.Spec(key).ExplainViolation(rec)
}

// versionsOf returns the versions of the specification name in a namespace, sorted by key. An empty name matches all. It filters before it
// sorts, since a shard may have thousands of versions. The caller holds the shard's lock.
func (s *Shard) versionsOf(namespace, name string) (list []*judge.SpecVersionState) {
	for key, version := range s.judge.Specs {
		if key.Namespace == namespace && (name == "" || key.Name == name) {
			list = append(list, version)
		}
	}
	slices.SortFunc(list, func(a, b *judge.SpecVersionState) int { return a.Key.Compare(b.Key) })
	return list
}
