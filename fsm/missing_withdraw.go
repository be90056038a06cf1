package fsm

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

// A mark can come after the findings that its step could explain. Where no replay reaches them, this file withdraws them in place.
// A merged mark seems to explain more than its parts did, so it withdraws nothing without the help of a new mark.

// maxForgotten bounds the findings of one deviation that a mark withdraws although their steps have left the history.
const maxForgotten = 10_000

// withdrawal returns what takes back the counts of the instance of a record, for its newest mark.
func (x faultExcuser) withdrawal(rec *instanceRecord) *findingWithdrawal {
	return newWithdrawal(x.judge, rec, x.version, x.in.missing.Reason())
}

// withdrawSteps withdraws the forbidden steps and the broken rules that the marks could explain. m is the new mark.
func (x faultExcuser) withdrawSteps(rec *instanceRecord, m *statev1.MissingStep) {
	in, h, w := x.in, &x.in.history, x.withdrawal(rec)
	in.blockReplay()
	in.possible = missingstep.Crossing{}.After(in.possible, "")
	since, reached := m.From, false
	for _, seq := range h.upTo(in.latest(), h.len()) {
		if seq > 1 {
			c := x.atTheTimeOf(w.versions, seq).cross(seq, h.at(seq), since)
			adjoins := m.Until >= since && slices.Contains(x.missingStepsBefore(seq, h.at(seq)), m)
			reached = adjoins || reached && len(in.possible.GetStates()) > 0
			if !x.accuses(seq) || !reached && in.missing.AnyMerged() {
				c.To = nil
			}
			if c.Explains() {
				x.withdrawStep(w, seq)
			}
			x.applyCrossing(seq, *h.at(seq).t, c)
			x.withdrawBroken(w, seq, m)
		}
		since = x.since(seq)
	}
	x.withdrawForgotten(w, x.earliestBeside(m))
	if len(w.withdrawn) == 0 {
		return
	}
	x.recount()
	rec.window.Revise(rec.incarnation, h.at(h.first).time, func(e *requests.Request) {
		if h.has(e.Seq) {
			st := h.at(e.Seq)
			e.Verdict, e.Broken, e.AfterForbidden = st.verdict, st.broken(), x.version.afterForbidden(h, e.Seq, x.judge.entry.level)
		}
	})
}

// atTheTimeOf returns an excuser with the version that has judged a step, unless that is retired.
func (x faultExcuser) atTheTimeOf(versions versionSpans, seq uint64) faultExcuser {
	if version, _ := versions.at(seq, x.version, nil); !version.retired {
		x.version = version
	}
	return x
}

// accuses reports whether the transition of a step is held against the instance, or may be once it has its verdict.
func (x faultExcuser) accuses(seq uint64) bool {
	st := x.in.history.at(seq)
	return st.verdict != typesv1.Verdict_VERDICT_OK || x.in.run.provedBy(seq) != nil
}

// withdrawStep takes back the ruling of a step. A step that awaits its verdict is left to applyVerdict.
func (x faultExcuser) withdrawStep(w *findingWithdrawal, seq uint64) {
	in := x.in
	st := *in.history.at(seq)
	if st.verdict != typesv1.Verdict_VERDICT_PENDING {
		w.takeBackStep(seq)
		if st.verdict == typesv1.Verdict_VERDICT_OK { // a learning model has taken it
			w.takeBackOccurrence(x.version.key, x.judge.occurrenceAt(x.version, x.key, in, seq))
		}
		st.verdict, st.judgement, st.origin = typesv1.Verdict_VERDICT_OK, nil, nil
		in.history.set(seq, st)
	}
	if in.run.provedBy(seq) == nil {
		return
	}
	others := slices.DeleteFunc(slices.Clone(in.run.violations), func(v *runViolation) bool { return v.record.GetSeq() == seq })
	in.run = new(*in.run)
	in.run.violations = others
	if len(others) == 0 {
		in.run.at, in.run.anywhere = x.version.internFrontier(x.version.frontiers.Anywhere()), true
	}
}

// withdrawBroken withdraws the rules that a step has broken, as far as missing steps could explain that. m is the new mark.
func (x faultExcuser) withdrawBroken(w *findingWithdrawal, seq uint64, m *statev1.MissingStep) {
	h := &x.in.history
	for _, f := range h.at(seq).findings.List() {
		if f.Kind != rules.Broken || !x.explains(w.versionOf(f), f, seq, m) {
			continue
		}
		w.takeBackFinding(f, false)
		st := *h.at(seq)
		st.findings = findingsOf(slices.DeleteFunc(slices.Clone(st.findings.List()), func(o *typesv1.Finding) bool { return o == f }))
		h.set(seq, st)
		x.excuse(f, possible.OfFinding(f))
	}
}

// withdrawPasses leaves unchecked the rules that the steps from first on have passed without the step of the new mark m.
func (x faultExcuser) withdrawPasses(rec *instanceRecord, m *statev1.MissingStep, first uint64) {
	if x.judge.entry.level < feature.Bounds {
		return
	}
	in, w := x.in, x.withdrawal(rec)
	for seq := first; in.history.has(seq); seq++ {
		kept := *in.history.at(seq)
		if kept.kind == stepSetAside {
			continue
		}
		version := x.atTheTimeOf(w.versions, seq).version
		st := x.judge.ruleStep(version, in, seq, &stepRequest{stepInput: kept.stepInput, arrived: kept.arrived()})
		for _, rule := range version.ruleSet.AffectedByMissing(&st, kept.findings.List(), m) {
			i := x.version.ruleSet.Index(rule)
			if i < 0 { // a migration has removed the rule, so no list has it
				x.keepUnchecked(&typesv1.Finding{Seq: seq, Action: st.Action, Rule: rule})
				continue
			}
			x.judge.applyRuleResult(x.version, x.key, in, x.version.ruleSet.Uncheck(in.rules, &st, rule, m))
			if seq > in.migrated && version.ruleSet.SurelyApplies(&st, rule) {
				w.correctPassed([]uint64{1 << i}, nil)
			}
		}
	}
}

// earliestBeside returns the earliest among a new mark and those that have arrived just before it. The marks of an outage come in any
// order, and findings that have left the history go only after the kept ones.
func (x faultExcuser) earliestBeside(m *statev1.MissingStep) *statev1.MissingStep {
	if x.judge.entry.level < feature.OneStep {
		return m
	}
	for _, other := range x.in.missing {
		isRecent := x.in.history.has(other.Seq) && x.in.seq-other.Seq <= MaxReplayed
		if isRecent && other.From < m.From {
			m = other
		}
	}
	return m
}

// forgotten reports whether the findings of a deviation follow a missing step, and their steps have left the history.
func (x faultExcuser) forgotten(one *statev1.Involvement, m *statev1.MissingStep) bool {
	kept := func(c *statev1.Charge) bool { return c.Seq == 0 || x.in.history.has(c.Seq) }
	return len(one.GetCharges()) > 0 && impact.Since(one) >= m.From && !slices.ContainsFunc(one.Charges, kept)
}

// anyForgotten reports whether a finding follows a missing step, and has left the history. Later findings of its deviation may be kept.
func (x faultExcuser) anyForgotten(m *statev1.MissingStep) bool {
	left := func(c *statev1.Charge) bool { return c.Seq != 0 && !x.in.history.has(c.Seq) }
	return slices.ContainsFunc(x.in.deviations.GetList(), func(one *statev1.Involvement) bool {
		return impact.Since(one) >= m.From && slices.ContainsFunc(one.Charges, left)
	})
}

// withdrawForgotten withdraws the findings whose steps have left the history, if the first of their deviation follows a missing step.
func (x faultExcuser) withdrawForgotten(w *findingWithdrawal, m *statev1.MissingStep) {
	in, h := x.in, &x.in.history
	if !x.anyForgotten(m) {
		return
	}
	charges := func(k ledger.Key, name *possible.Deviation) []*statev1.Charge {
		id := x.deviationID(k)
		if !x.forgotten(impact.Find(in.deviations, id), m) {
			return nil
		}
		name.Seqs = []uint64{impact.Find(in.deviations, id).Charges[0].Seq}
		x.excuse(&typesv1.Finding{}, name)
		in.deviations = impact.Unfold(in.deviations, id, maxForgotten)
		return impact.Find(in.deviations, id).Charges
	}
	for _, rule := range x.version.ruleSet.Names(in.rules.GetBroken()) {
		f := &typesv1.Finding{Kind: rules.Broken, Rule: rule}
		if x.hasActiveFinding(rules.Broken, rule) || !x.explains(x.version, f, h.first, m) {
			continue
		}
		for _, c := range charges(ledger.Key{Kind: ledger.Broken, Rule: rule}, possible.OfFinding(f)) {
			f.Seq = c.Seq
			w.takeBackFinding(f, false)
		}
	}
	versions := w.versions
	if versions == nil {
		versions = versionSpans{{spec: x.version, last: math.MaxUint64}}
	}
	for _, t := range x.unmerged().explainedTransitions(versions) {
		all := charges(ledger.Key{Kind: ledger.Step, Transition: t}, possible.OfStep(t, 0))
		for _, c := range all {
			w.takeBackForgotten(t, c, cmp.Or(c.Seq, all[0].Seq)) // an unfolded charge is only known to follow the first
		}
	}
}

// explainedTransitions returns the instance's deviating transitions that the missing steps would allow in their version.
func (x faultExcuser) explainedTransitions(versions versionSpans) (explained []model.Transition) {
	for _, e := range versions {
		then := x
		if !e.spec.retired {
			then.version = e.spec
		}
		for _, t := range x.deviating(e.spec) {
			id := x.deviationID(ledger.Key{Kind: ledger.Step, Transition: t})
			if impact.Find(x.in.deviations, id) == nil { // spares a search for each deviation of a flood
				continue
			}
			crossed := x.in.missing.Cross(then.version.graph(), nil, missingstep.Step{From: []string{t.From}, Leads: then.leads(&step{t: &t})})
			if crossed.Explains() && !slices.Contains(explained, t) {
				explained = append(explained, t)
			}
		}
	}
	if x.judge.entry.level >= feature.SortedWithdrawals { // the instance stores this order, so other instances must not decide it
		slices.SortFunc(explained, model.Compare)
	}
	return explained
}

// deviating returns the transitions of a version's deviations. The ledger has those of all retired versions.
func (x faultExcuser) deviating(version *specVersionState) (list []model.Transition) {
	if version.retired {
		for _, e := range x.judge.ledger.Of(version.key.Namespace, version.key.Name) {
			if e.Key == retiredStepKey(version.key, e.Transition) {
				list = append(list, e.Transition)
			}
		}
		return list
	}
	for _, d := range version.deviations.Items() {
		list = append(list, d.t)
	}
	if x.judge.entry.level >= feature.AllHoles { // after a split, another shard may have the deviation
		list = append(list, version.misplacedSteps()...)
	}
	return list
}

func (x faultExcuser) deviationID(k ledger.Key) string {
	k.Namespace, k.Spec = x.key.Namespace, x.version.key.Name
	return k.ID()
}

// recount lets the instance forget the findings that were withdrawn.
func (x faultExcuser) recount() {
	in, h := x.in, &x.in.history
	for _, rule := range x.version.ruleSet.Names(in.rules.GetBroken()) {
		charged := impact.Find(in.deviations, x.deviationID(ledger.Key{Kind: ledger.Broken, Rule: rule})) != nil
		if !charged && !x.hasActiveFinding(rules.Broken, rule) {
			in.rules.Broken &^= 1 << x.version.ruleSet.Index(rule)
		}
	}
	if h.first > 1 && in.deviations != nil { // the worst step may have left the history
		return
	}
	in.worst, in.offModel = "", false
	for seq := h.first; h.has(seq); seq++ {
		st := h.at(seq)
		c, _ := x.version.conformanceAt(h, in.run, seq)
		if st.broken() || in.rules.GetBroken() != 0 {
			in.worst = conformance.Forbidden
		}
		if c != conformance.OK && c != conformance.Pending {
			in.worst = conformance.Worse(in.worst, c)
			in.offModel = in.offModel || st.verdict != typesv1.Verdict_VERDICT_OK
		}
	}
}

// withdrawDeadlines withdraws the missed deadlines and the timeouts that a missing step may have met.
func (x faultExcuser) withdrawDeadlines(rec *instanceRecord) {
	in, h, w := x.in, &x.in.history, x.withdrawal(rec)
	exact := x.unmerged()
	withdraw := func(findings []*typesv1.Finding) {
		for _, f := range findings {
			if exact.mayHaveMet(f) {
				in.keepFinding(w.takeBackFinding(f, false))
				x.excusesDeadline(f)
			}
		}
	}
	for seq := h.first; h.has(seq); seq++ {
		st := h.at(seq)
		if st.missedTransitionTimeout() && exact.mayHaveLeft(seq, st.t.To, x.version.timeoutDueAfter(st)) && x.excusesTimeout(seq, x.version.timeoutDueAfter(st)) {
			in.keepFinding(w.takeBackTimeout(x.version, seq))
			in.timedOut = flagIf(in.timedOut != seq, in.timedOut)
		}
		withdraw(st.findings.List())
	}
	withdraw(x.version.ruleSet.Reported(in.rules)) // their steps have left the history
	if len(w.withdrawn) > 0 {
		in.saved = slices.DeleteFunc(slices.Clone(in.saved), func(old *statev1.SavedState) bool { return anyOverdue(old.Rules) })
	}
}

// unmerged returns an excuser for questions, whose instance has no merged mark.
func (x faultExcuser) unmerged() faultExcuser {
	if x.in.missing.AnyMerged() {
		x.in = new(*x.in)
		x.in.missing = x.in.missing.Where(func(m *statev1.MissingStep) bool { return !m.Merged })
	}
	return x
}
