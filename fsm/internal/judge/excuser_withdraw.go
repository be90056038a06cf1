package judge

import (
	"cmp"
	"math"
	"slices"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/possible"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// WithdrawSteps withdraws the forbidden steps and the broken rules that the marks could explain. m is the new mark.
func (x FaultExcuser) WithdrawSteps(rec *InstanceRecord, m *statev1.MissingStep) {
	in, h, w := x.In, &x.In.History, x.withdrawal(rec)
	in.BlockReplay()
	in.Possible = missingstep.Crossing{}.After(in.Possible, "")
	since, reached := m.From, false
	for _, seq := range h.UpTo(in.Latest(), h.Len()) {
		if seq > 1 {
			c := x.atTheTimeOf(w.versions, seq).cross(seq, h.At(seq), since)
			adjoins := m.Until >= since && slices.Contains(x.missingStepsBefore(seq, h.At(seq)), m)
			reached = adjoins || reached && len(in.Possible.GetStates()) > 0
			if !x.accuses(seq) || !reached && in.Missing.AnyMerged() {
				c.To = nil
			}
			if c.Explains() {
				x.withdrawStep(w, seq)
			}
			x.applyCrossing(seq, *h.At(seq).T, c)
			x.withdrawBroken(w, seq, m)
		}
		since = x.Since(seq)
	}
	x.withdrawForgotten(w, x.EarliestBeside(m))
	if len(w.withdrawn) == 0 {
		return
	}
	x.recount()
	rec.Window.Revise(rec.Incarnation, h.At(h.First).Time, func(e *requests.Request) {
		if h.Has(e.Seq) {
			st := h.At(e.Seq)
			e.Verdict, e.Broken, e.AfterForbidden = st.Verdict, st.Broken(), x.Version.AfterForbidden(h, e.Seq, x.Judge.Entry.Level)
		}
	})
}

// withdrawStep takes back the ruling of a step. A step that awaits its verdict is left to applyVerdict.
func (x FaultExcuser) withdrawStep(w *findingWithdrawal, seq uint64) {
	in := x.In
	st := *in.History.At(seq)
	if st.Verdict != typesv1.Verdict_VERDICT_PENDING {
		w.takeBackStep(seq)
		if st.Verdict == typesv1.Verdict_VERDICT_OK { // a learning model has taken it
			w.takeBackOccurrence(x.Version.Key, x.Judge.OccurrenceAt(x.Version, x.Key, in, seq))
		}
		st.Verdict, st.Judgement, st.Origin = typesv1.Verdict_VERDICT_OK, nil, nil
		in.History.Set(seq, st)
	}
	if in.Run.ProvedBy(seq) == nil {
		return
	}
	others := slices.DeleteFunc(slices.Clone(in.Run.Violations), func(v *RunViolation) bool { return v.Record.GetSeq() == seq })
	in.Run = new(*in.Run)
	in.Run.Violations = others
	if len(others) == 0 {
		in.Run.At, in.Run.Anywhere = x.Version.internFrontier(x.Version.Frontiers.Anywhere()), true
	}
}

// withdrawBroken withdraws the rules that a step has broken, as far as missing steps could explain that. m is the new mark.
func (x FaultExcuser) withdrawBroken(w *findingWithdrawal, seq uint64, m *statev1.MissingStep) {
	h := &x.In.History
	for _, f := range h.At(seq).Findings.List() {
		if f.Kind != rules.Broken || !x.explains(w.versionOf(f), f, seq, m) {
			continue
		}
		w.takeBackFinding(f, false)
		st := *h.At(seq)
		st.Findings = FindingsOf(slices.DeleteFunc(slices.Clone(st.Findings.List()), func(o *typesv1.Finding) bool { return o == f }))
		h.Set(seq, st)
		x.excuse(f, possible.OfFinding(f))
	}
}

// recount lets the instance forget the findings that were withdrawn.
func (x FaultExcuser) recount() {
	in, h := x.In, &x.In.History
	for _, rule := range x.Version.RuleSet.Names(in.Rules.GetBroken()) {
		charged := impact.Find(in.Deviations, x.deviationID(ledger.Key{Kind: ledger.Broken, Rule: rule})) != nil
		if !charged && !x.hasActiveFinding(rules.Broken, rule) {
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

// WithdrawPasses leaves unchecked the rules that the steps from first on have passed without the step of the new mark m.
func (x FaultExcuser) WithdrawPasses(rec *InstanceRecord, m *statev1.MissingStep, first uint64) {
	if x.Judge.Entry.Level < feature.Bounds {
		return
	}
	in, w := x.In, x.withdrawal(rec)
	for seq := first; in.History.Has(seq); seq++ {
		kept := *in.History.At(seq)
		if kept.Kind == StepSetAside {
			continue
		}
		version := x.atTheTimeOf(w.versions, seq).Version
		st := x.Judge.RuleStep(version, in, seq, &StepRequest{StepInput: kept.StepInput, Arrived: kept.arrived()})
		for _, rule := range version.RuleSet.AffectedByMissing(&st, kept.Findings.List(), m) {
			i := x.Version.RuleSet.Index(rule)
			if i < 0 { // a migration has removed the rule, so no list has it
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

// WithdrawDeadlines withdraws the missed deadlines and the timeouts that a missing step may have met.
func (x FaultExcuser) WithdrawDeadlines(rec *InstanceRecord) {
	in, h, w := x.In, &x.In.History, x.withdrawal(rec)
	exact := x.unmerged()
	withdraw := func(findings []*typesv1.Finding) {
		for _, f := range findings {
			if exact.mayHaveMet(f) {
				in.KeepFinding(w.takeBackFinding(f, false))
				x.ExcusesDeadline(f)
			}
		}
	}
	for seq := h.First; h.Has(seq); seq++ {
		st := h.At(seq)
		if st.MissedTransitionTimeout() && exact.mayHaveLeft(seq, st.T.To, x.Version.TimeoutDueAfter(st)) && x.excusesTimeout(seq, x.Version.TimeoutDueAfter(st)) {
			in.KeepFinding(w.takeBackTimeout(x.Version, seq))
			in.TimedOut = FlagIf(in.TimedOut != seq, in.TimedOut)
		}
		withdraw(st.Findings.List())
	}
	withdraw(x.Version.RuleSet.Reported(in.Rules)) // their steps have left the history
	if len(w.withdrawn) > 0 {
		in.Saved = slices.DeleteFunc(slices.Clone(in.Saved), func(old *statev1.SavedState) bool { return AnyOverdue(old.Rules) })
	}
}

// AnyForgotten reports whether a finding follows a missing step, and has left the history. Later findings of its deviation may be kept.
func (x FaultExcuser) AnyForgotten(m *statev1.MissingStep) bool {
	left := func(c *statev1.Charge) bool { return c.Seq != 0 && !x.In.History.Has(c.Seq) }
	return slices.ContainsFunc(x.In.Deviations.GetList(), func(one *statev1.Involvement) bool {
		return impact.Since(one) >= m.From && slices.ContainsFunc(one.Charges, left)
	})
}

// EarliestBeside returns the earliest among a new mark and those that have arrived just before it. The marks of an outage come in any
// order, and findings that have left the history go only after the kept ones.
func (x FaultExcuser) EarliestBeside(m *statev1.MissingStep) *statev1.MissingStep {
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

// A mark can come after the findings that its step could explain. Where no replay reaches them, this file withdraws them in place.
// A merged mark seems to explain more than its parts did, so it withdraws nothing without the help of a new mark.

// maxForgotten bounds the findings of one deviation that a mark withdraws although their steps have left the history.
const maxForgotten = 10_000

// withdrawForgotten withdraws the findings whose steps have left the history, if the first of their deviation follows a missing step.
func (x FaultExcuser) withdrawForgotten(w *findingWithdrawal, m *statev1.MissingStep) {
	in, h := x.In, &x.In.History
	if !x.AnyForgotten(m) {
		return
	}
	charges := func(k ledger.Key, name *possible.Deviation) []*statev1.Charge {
		id := x.deviationID(k)
		if !x.forgotten(impact.Find(in.Deviations, id), m) {
			return nil
		}
		name.Seqs = []uint64{impact.Find(in.Deviations, id).Charges[0].Seq}
		x.excuse(&typesv1.Finding{}, name)
		in.Deviations = impact.Unfold(in.Deviations, id, maxForgotten)
		return impact.Find(in.Deviations, id).Charges
	}
	for _, rule := range x.Version.RuleSet.Names(in.Rules.GetBroken()) {
		f := &typesv1.Finding{Kind: rules.Broken, Rule: rule}
		if x.hasActiveFinding(rules.Broken, rule) || !x.explains(x.Version, f, h.First, m) {
			continue
		}
		for _, c := range charges(ledger.Key{Kind: ledger.Broken, Rule: rule}, possible.OfFinding(f)) {
			f.Seq = c.Seq
			w.takeBackFinding(f, false)
		}
	}
	versions := w.versions
	if versions == nil {
		versions = VersionSpans{{Spec: x.Version, last: math.MaxUint64}}
	}
	for _, t := range x.unmerged().explainedTransitions(versions) {
		all := charges(ledger.Key{Kind: ledger.Step, Transition: t}, possible.OfStep(t, 0))
		for _, c := range all {
			w.takeBackForgotten(t, c, cmp.Or(c.Seq, all[0].Seq)) // an unfolded charge is only known to follow the first
		}
	}
}

// forgotten reports whether the findings of a deviation follow a missing step, and their steps have left the history.
func (x FaultExcuser) forgotten(one *statev1.Involvement, m *statev1.MissingStep) bool {
	kept := func(c *statev1.Charge) bool { return c.Seq == 0 || x.In.History.Has(c.Seq) }
	return len(one.GetCharges()) > 0 && impact.Since(one) >= m.From && !slices.ContainsFunc(one.Charges, kept)
}

// explainedTransitions returns the instance's deviating transitions that the missing steps would allow in their version.
func (x FaultExcuser) explainedTransitions(versions VersionSpans) (explained []model.Transition) {
	for _, e := range versions {
		then := x
		if !e.Spec.Retired {
			then.Version = e.Spec
		}
		for _, t := range x.deviating(e.Spec) {
			id := x.deviationID(ledger.Key{Kind: ledger.Step, Transition: t})
			if impact.Find(x.In.Deviations, id) == nil { // spares a search for each deviation of a flood
				continue
			}
			crossed := x.In.Missing.Cross(then.Version.Graph(), nil, missingstep.Step{From: []string{t.From}, Leads: then.leads(&Step{T: &t})})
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

// deviating returns the transitions of a version's deviations. The ledger has those of all retired versions.
func (x FaultExcuser) deviating(version *SpecVersionState) (list []model.Transition) {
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
		list = append(list, version.misplacedSteps()...)
	}
	return list
}

// withdrawal returns what takes back the counts of the instance of a record, for its newest mark.
func (x FaultExcuser) withdrawal(rec *InstanceRecord) *findingWithdrawal {
	return newWithdrawal(x.Judge, rec, x.Version, x.In.Missing.Reason())
}

// atTheTimeOf returns an excuser with the version that has judged a step, unless that is retired.
func (x FaultExcuser) atTheTimeOf(versions VersionSpans, seq uint64) FaultExcuser {
	if version, _ := versions.At(seq, x.Version, nil); !version.Retired {
		x.Version = version
	}
	return x
}

// unmerged returns an excuser for questions, whose instance has no merged mark.
func (x FaultExcuser) unmerged() FaultExcuser {
	if x.In.Missing.AnyMerged() {
		x.In = new(*x.In)
		x.In.Missing = x.In.Missing.Where(func(m *statev1.MissingStep) bool { return !m.Merged })
	}
	return x
}

// accuses reports whether the transition of a step is held against the instance, or may be once it has its verdict.
func (x FaultExcuser) accuses(seq uint64) bool {
	st := x.In.History.At(seq)
	return st.Verdict != typesv1.Verdict_VERDICT_OK || x.In.Run.ProvedBy(seq) != nil
}

func (x FaultExcuser) deviationID(k ledger.Key) string {
	k.Namespace, k.Spec = x.Key.Namespace, x.Version.Key.Name
	return k.ID()
}
