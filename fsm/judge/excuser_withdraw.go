package judge

import (
	"cmp"
	"math"
	"slices"

	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Spex may learn that a step is missing only after it has counted findings that the step could explain. Where no replay reaches these
// findings, this file withdraws them directly. An instance with too many missing steps merges their entries. A merged entry seems to
// explain more than its parts did, so it withdraws nothing unless a newly reported missing step has a part in the explanation.

// WithdrawSteps withdraws and excuses, without a replay, the forbidden steps and the broken rules that the instance's missing steps could
// explain. m is the missing step that was just reported, which the instance must list already. No later replay can begin before this
// change, since it would lose it.
func (x FaultExcuser) WithdrawSteps(rec *InstanceRecord, m *statev1.MissingStep) {
	in, h, w := x.In, &x.In.History, x.beginWithdrawal(rec)
	in.BlockReplay()
	in.Possible = missingstep.Crossing{}.After(in.Possible, "")
	since, reached := m.From, false
	for _, seq := range h.UpTo(in.Latest(), h.Len()) {
		if seq > 1 {
			then := x.withVersionOfStep(w.versions, seq)
			c := then.crossMissingSteps(seq, h.At(seq), since)
			adjoins := m.Until >= since && slices.Contains(x.missingStepsBefore(seq, h.At(seq)), m)
			reached = adjoins || reached && len(in.Possible.GetStates()) > 0
			if !x.transitionMayDeviate(seq) || !reached && in.Missing.AnyMerged() {
				c.To = nil
			}
			if !c.Explains() && missingstep.Doubts(m, seq) && x.transitionMayDeviate(seq) {
				c.To = []string{h.At(seq).T.To}
			}
			if c.Explains() {
				x.withdrawStep(w, seq)
			}
			x.applyCrossing(seq, *h.At(seq).T, then.Version, c)
			x.withdrawBroken(w, seq, m)
		} else if x.Version.mayHaveMissedBeginning(in, m) {
			x.withdrawStep(w, seq)
			name := possible.FoundBy(possible.OfStep(*h.At(seq).T, seq), x.Version.Key.Version)
			x.excuse(&typesv1.Finding{Seq: seq, Action: h.At(seq).T.Action}, name)
		}
		since = x.EarliestTimeAfter(seq)
	}
	x.withdrawForgotten(w, x.EarliestRecentMissing(m))
	if len(w.withdrawn) == 0 {
		return
	}
	x.recomputeFaultSummary()
	rec.Window.Revise(rec.Incarnation, h.At(h.First).Time, func(e *requests.Request) {
		if h.Has(e.Seq) {
			st := h.At(e.Seq)
			e.Verdict, e.Broken, e.AfterForbidden = st.Verdict, st.Broken(), x.Version.AfterForbidden(h, e.Seq, x.Judge.Entry.Level)
		}
	})
}

// withdrawStep takes the step seq, which a missing step explains, out of the shard's counts, gives it the verdict OK, and removes the
// violations of the run that were noticed at it. A step that still awaits the verdict of a learned model keeps awaiting it: the shard
// excuses it when the verdict comes (Shard.applyVerdict).
func (x FaultExcuser) withdrawStep(w *findingWithdrawal, seq uint64) {
	in := x.In
	st := *in.History.At(seq)
	if st.Verdict != typesv1.Verdict_VERDICT_PENDING {
		w.takeBackStep(seq)
		if st.Verdict == typesv1.Verdict_VERDICT_OK { // a learning model took the step, but the run violates the spec
			w.takeBackFromDeviation(x.Version.Key, x.Judge.DeviatingStepAt(x.Version, x.Key, in, seq))
		}
		st.Verdict, st.Judgement, st.Origin = typesv1.Verdict_VERDICT_OK, nil, nil
		in.History.Set(seq, st)
	}
	if in.Run.ViolationProvedBy(seq) == nil {
		return
	}
	others := slices.DeleteFunc(slices.Clone(in.Run.Violations), func(v *RunViolation) bool { return v.Record.GetSeq() == seq })
	in.Run = new(*in.Run)
	in.Run.Violations = others
	if len(others) == 0 {
		in.Run.Frontier, in.Run.Anywhere = x.Version.internFrontier(x.Version.Frontiers.Anywhere()), true
	}
}

// withdrawBroken withdraws and excuses the findings of the rules that the step seq has broken, if missing steps could explain them. m, the
// missing step that was just reported, must have a part in the explanation.
func (x FaultExcuser) withdrawBroken(w *findingWithdrawal, seq uint64, m *statev1.MissingStep) {
	h := &x.In.History
	for _, f := range h.At(seq).Findings.List() {
		if f.Kind != rules.Broken || !missingstep.Doubts(m, seq) && !x.explainsFinding(w.versionOf(f), f, seq, m) {
			continue
		}
		w.takeBackFinding(f, false)
		st := *h.At(seq)
		st.Findings = FindingsOf(slices.DeleteFunc(slices.Clone(st.Findings.List()), func(o *typesv1.Finding) bool { return o == f }))
		h.Set(seq, st)
		x.excuse(f, possible.FoundBy(possible.OfFinding(f), w.versionOf(f).Key.Version))
	}
}

// recomputeFaultSummary updates what the instance keeps about its faults as a whole, after findings were withdrawn: the set of its broken
// rules, its worst conformance, and whether any of its steps deviates (OffModel).
func (x FaultExcuser) recomputeFaultSummary() {
	in, h := x.In, &x.In.History
	for _, rule := range x.Version.RuleSet.Names(in.Rules.GetBroken()) {
		counted := impact.Find(in.Deviations, x.deviationID(ledger.Key{Kind: ledger.Broken, Rule: rule})) != nil
		if !counted && !x.hasActiveFinding(rules.Broken, rule) {
			in.Rules.Broken &^= 1 << x.Version.RuleSet.Index(rule)
		}
	}
	if h.First > 1 && in.Deviations != nil { // the worst step may have left the history
		return
	}
	in.Worst, in.OffModel = "", false
	for seq := h.First; h.Has(seq); seq++ {
		st := h.At(seq)
		c, _ := x.Version.ConformanceAt(h, in.Run, seq)
		if st.Broken() || in.Rules.GetBroken() != 0 {
			in.Worst = conformance.Forbidden
		}
		if c != conformance.OK && c != conformance.Pending {
			in.Worst = conformance.Worse(in.Worst, c)
			in.OffModel = in.OffModel || st.Verdict != typesv1.Verdict_VERDICT_OK
		}
	}
}

// UncheckPassedRules handles the rules that steps have passed, but might have broken if Spex had had m, a missing step that was just
// reported. It records these rules as unchecked, and lowers their counts of passed checks. It looks at the steps from the sequence number
// first on. Below feature.Bounds it does nothing.
func (x FaultExcuser) UncheckPassedRules(rec *InstanceRecord, m *statev1.MissingStep, first uint64) {
	if x.Judge.Entry.Level < feature.Bounds {
		return
	}
	in, w := x.In, x.beginWithdrawal(rec)
	for seq := first; in.History.Has(seq); seq++ {
		kept := *in.History.At(seq)
		if kept.Kind == StepSetAside {
			continue
		}
		version := x.withVersionOfStep(w.versions, seq).Version
		st := x.Judge.RuleStep(version, in, seq, &StepRequest{StepPayload: kept.StepPayload, Arrived: kept.arrived()})
		for _, rule := range version.RuleSet.AffectedByMissing(&st, kept.Findings.List(), m) {
			i := x.Version.RuleSet.Index(rule)
			if i < 0 { // a migration has removed the rule, so only the history can keep this
				x.keepUnchecked(&typesv1.Finding{Seq: seq, Action: st.Action, Rule: rule})
				continue
			}
			x.Judge.ApplyRuleResult(x.Version, x.Key, in, x.Version.RuleSet.Uncheck(in.Rules, &st, rule, m))
			if seq > in.Migrated && version.RuleSet.SurelyApplies(&st, rule) {
				w.correctPassed([]uint64{1 << i}, nil)
			}
		}
	}
}

// WithdrawDeadlines withdraws and excuses the missed deadlines and the timeouts that a missing step may have met. If it withdraws any,
// apart from transition timeouts, it also drops the saved states that have an overdue deadline.
func (x FaultExcuser) WithdrawDeadlines(rec *InstanceRecord) {
	in, h, w := x.In, &x.In.History, x.beginWithdrawal(rec)
	exact := x.withoutMergedEntries()
	withdraw := func(findings []*typesv1.Finding) {
		for _, f := range findings {
			if exact.mayHaveMetDeadline(f) {
				in.KeepFinding(w.takeBackFinding(f, false))
				x.excusesDeadlineOf(w.versionOf(f), f)
			}
		}
	}
	for seq := h.First; h.Has(seq); seq++ {
		st := h.At(seq)
		if st.MissedTransitionTimeout() && exact.mayHaveLeftState(seq, st.T.To, x.Version.TimeoutDueAfter(st)) &&
			x.excusesTimeout(seq, x.Version.TimeoutDueAfter(st)) {
			in.KeepFinding(w.takeBackTimeout(x.Version, seq))
			in.TimedOut = FlagIf(in.TimedOut != seq, in.TimedOut)
		}
		withdraw(st.Findings.List())
	}
	withdraw(x.Version.RuleSet.Reported(in.Rules)) // for the deadlines whose steps have left the history
	if len(w.withdrawn) > 0 {
		in.Saved = slices.DeleteFunc(slices.Clone(in.Saved), func(old *statev1.SavedState) bool { return AnyOverdue(old.Rules) })
	}
}

// MayExcuseUntilArrival reports whether m, a missing step that the instance does not list, may explain a fault that is held against it,
// and a replay could judge that fault again if the step arrives. Any broken rule after m counts: what m may have done to a rule's totals,
// previous values and states is known only once a replay has followed the instance through m. With a learned model, no replay is asked
// for, since m will be too late for its rank in any case.
func (x FaultExcuser) MayExcuseUntilArrival(m *statev1.MissingStep) bool {
	learned := x.Judge.DoubtsLearnedOrder(x.Version)
	if !learned && !x.Judge.ReordersSteps(x.Version, x.In) || len(x.In.Missing) >= missingstep.MaxSteps {
		return false
	}
	h, first := &x.In.History, x.FirstSeqAfterMissing(m)
	bases := x.In.SavedStatesBefore(x.In.FirstRankFrom(first))
	inReach := len(bases) > 0 && !AnyOverdue(bases[0].Rules) && first > x.In.Migrated
	if !learned && !inReach {
		return false
	}
	x.In = new(*x.In)
	x.In.Missing = x.In.Missing.With(m)
	for seq := max(first-1, h.First); h.Has(seq); seq++ {
		st := h.At(seq)
		explainsTimeout := st.MissedTransitionTimeout() && x.mayHaveLeftState(seq, st.T.To, x.Version.TimeoutDueAfter(st))
		if explainsTimeout || seq >= first && (st.Broken() || x.ExplainsStep(seq)) {
			return true
		}
	}
	return slices.ContainsFunc(x.Version.RuleSet.Reported(x.In.Rules), x.mayHaveMetDeadline)
}

// AnyForgotten reports whether the missing step m may explain a finding whose step has left the history (a forgotten finding), which no
// replay can reach. That holds if the instance's first finding of the same deviation may have happened after m. Later findings of that
// deviation may still be in the history.
func (x FaultExcuser) AnyForgotten(m *statev1.MissingStep) bool {
	left := func(c *statev1.Charge) bool { return c.Seq != 0 && !x.In.History.Has(c.Seq) }
	return slices.ContainsFunc(x.In.Deviations.GetList(), func(one *statev1.Involvement) bool {
		return impact.Since(one) >= m.From && slices.ContainsFunc(one.Charges, left)
	})
}

// EarliestRecentMissing returns the missing step that may have happened first, among m, which was just reported, and those that were
// recorded within the instance's last MaxReplayed steps. Callers use it to decide about findings whose steps have left the history. These
// are withdrawn only once the findings in the history are, which may take several missing steps. The missing steps of an outage are
// reported in any order, so the last of them may have happened after those findings. Below feature.OneStep it returns m.
func (x FaultExcuser) EarliestRecentMissing(m *statev1.MissingStep) *statev1.MissingStep {
	if x.Judge.Entry.Level < feature.OneStep {
		return m
	}
	for _, other := range x.In.Missing {
		isRecent := x.In.History.Has(other.Seq) && x.In.Seq-other.Seq <= MaxReplayed
		if isRecent && other.From < m.From {
			m = other
		}
	}
	return m
}

// maxForgotten bounds the work when a missing step explains findings whose steps have left the history, of which the instance keeps little
// more than a count: at most this many of one deviation are withdrawn.
const maxForgotten = 10_000

// withdrawForgotten withdraws and excuses the forgotten findings, those whose steps have left the history, that missing steps could
// explain. It takes the findings of a deviation together, and only if the first of them may have happened after the missing step m.
func (x FaultExcuser) withdrawForgotten(w *findingWithdrawal, m *statev1.MissingStep) {
	in, h := x.In, &x.In.History
	if !x.AnyForgotten(m) {
		return
	}
	excuseFindings := func(k ledger.Key) []*statev1.Charge {
		id := x.deviationID(k)
		if !x.allForgotten(impact.Find(in.Deviations, id), m) {
			return nil
		}
		first := impact.Find(in.Deviations, id).Charges[0].Seq
		name := possible.OfFinding(&typesv1.Finding{Kind: k.Kind, Rule: k.Rule, Seq: first}) // its values have left with the step
		if k.Kind == ledger.Step {
			name = possible.FoundBy(possible.OfStep(k.Transition, first), w.versionThatCounts(k.Transition, first).Version)
		}
		x.excuse(&typesv1.Finding{}, name)
		in.Deviations = impact.Unfold(in.Deviations, id, maxForgotten)
		return impact.Find(in.Deviations, id).Charges
	}
	for _, rule := range x.Version.RuleSet.Names(in.Rules.GetBroken()) {
		f := &typesv1.Finding{Kind: rules.Broken, Rule: rule}
		if x.hasActiveFinding(rules.Broken, rule) || !x.explainsFinding(x.Version, f, h.First, m) {
			continue
		}
		for _, c := range excuseFindings(ledger.Key{Kind: ledger.Broken, Rule: rule}) {
			f.Seq = c.Seq
			w.takeBackFinding(f, false)
		}
	}
	versions := w.versions
	if versions == nil {
		versions = VersionSpans{{Spec: x.Version, lastSeq: math.MaxUint64}}
	}
	for _, t := range x.withoutMergedEntries().explainedTransitions(versions) {
		all := excuseFindings(ledger.Key{Kind: ledger.Step, Transition: t})
		for _, c := range all {
			w.takeBackForgotten(t, c, cmp.Or(c.Seq, all[0].Seq)) // a finding without a seq follows the first finding
		}
	}
}

// allForgotten reports whether the steps of all the instance's findings of one deviation have left the history, and the first of them may
// have happened after the missing step m. The parameter one lists these findings, and may be nil.
func (x FaultExcuser) allForgotten(one *statev1.Involvement, m *statev1.MissingStep) bool {
	kept := func(c *statev1.Charge) bool { return c.Seq == 0 || x.In.History.Has(c.Seq) }
	return len(one.GetCharges()) > 0 && impact.Since(one) >= m.From && !slices.ContainsFunc(one.Charges, kept)
}

// explainedTransitions returns the instance's deviating transitions that would be allowed after its missing steps. versions lists the
// versions that have judged the instance, and each transition is checked against a version in which it has deviated.
func (x FaultExcuser) explainedTransitions(versions VersionSpans) (explained []model.Transition) {
	for _, e := range versions {
		then := x
		if !e.Spec.Retired {
			then.Version = e.Spec
		}
		for _, t := range x.deviatingTransitions(e.Spec) {
			id := x.deviationID(ledger.Key{Kind: ledger.Step, Transition: t})
			if impact.Find(x.In.Deviations, id) == nil { // spares a search for each deviation that only other instances have
				continue
			}
			crossed := x.In.Missing.Cross(then.Version.Graph(), nil, missingstep.Step{From: []string{t.From}, Leads: then.targetsOfStep(&Step{T: &t})})
			if crossed.Explains() && !slices.Contains(explained, t) {
				explained = append(explained, t)
			}
		}
	}
	if x.Judge.Entry.Level >= feature.SortedWithdrawals { // the instance stores this order, so other instances must not decide it
		slices.SortFunc(explained, model.Compare)
	}
	return explained
}

// deviatingTransitions returns the transitions that may have deviated in a version, in any instance. For a retired version (one that was
// removed) it returns those of all retired versions of the specification, since the shard counts them together.
func (x FaultExcuser) deviatingTransitions(version *SpecVersionState) (list []model.Transition) {
	if version.Retired {
		for _, e := range x.Judge.Ledger.Of(version.Key.Namespace, version.Key.Name) {
			if e.Key == retiredStepKey(version.Key, e.Transition) {
				list = append(list, e.Transition)
			}
		}
		return list
	}
	for _, d := range version.Deviations.Items() {
		list = append(list, d.T)
	}
	if x.Judge.Entry.Level >= feature.AllHoles { // after a split, another shard may have the deviation
		list = append(list, version.candidateTransitions()...)
	}
	return list
}

// beginWithdrawal returns the helper that takes findings of the instance of rec out of the shard's counts because a step is missing. Its
// reports say why the most recently recorded missing step is missing.
func (x FaultExcuser) beginWithdrawal(rec *InstanceRecord) *findingWithdrawal {
	return newWithdrawal(x.Judge, rec, x.Version, x.In.Missing.Reason())
}

// withVersionOfStep returns a copy of the excuser that uses the version which judged the step seq, perhaps before a migration. If that
// version has been removed (retired), the copy keeps the excuser's version.
func (x FaultExcuser) withVersionOfStep(versions VersionSpans, seq uint64) FaultExcuser {
	if version, _ := versions.At(seq, x.Version, nil); !version.Retired {
		x.Version = version
	}
	return x
}

// withoutMergedEntries returns an excuser that ignores each entry of the instance's missing steps that was merged from several, since such
// an entry seems to explain more than its parts did. The result may have a copy of the instance, so do not use it to change anything.
func (x FaultExcuser) withoutMergedEntries() FaultExcuser {
	if x.In.Missing.AnyMerged() {
		x.In = new(*x.In)
		x.In.Missing = x.In.Missing.Where(func(m *statev1.MissingStep) bool { return !m.Merged })
	}
	return x
}

// transitionMayDeviate reports whether the transition of the step seq counts as a deviation, or still awaits the verdict of a learned
// model. The step must be in the history.
func (x FaultExcuser) transitionMayDeviate(seq uint64) bool {
	st := x.In.History.At(seq)
	return st.Verdict != typesv1.Verdict_VERDICT_OK || x.In.Run.ViolationProvedBy(seq) != nil
}

// deviationID returns the id of a deviation of the instance's specification. k needs no namespace and no specification.
func (x FaultExcuser) deviationID(k ledger.Key) string {
	k.Namespace, k.Spec = x.Key.Namespace, x.Version.Key.Name
	return k.ID()
}
