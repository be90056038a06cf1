package fsm

import (
	"github.com/spexio/spex/internal/conformance"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A learning model accepts every step, even one that its specification forbids. The machine begins to follow an
// instance through the specification at the first step that the specification does not have. Before that step there
// is nothing to check, because the specification has all earlier steps.

// learns reports whether two conditions hold: the model accepts steps that it does not know, and the feature level of
// the entry allows the machine to check such steps against the specification.
func (s *Shard) learns(p *specState) bool {
	return s.level >= levelCounts && p.mode == typesv1.ModelMode_MODEL_MODE_LEARNING
}

// learnsForbidden reports whether a learning model accepts a step that the specification does not have.
func (s *Shard) learnsForbidden(p *specState, t model.Transition) bool {
	return s.learns(p) && !p.specifies(t)
}

// specifies reports whether the specification has the transition.
func (p *specState) specifies(t model.Transition) bool {
	_, ok := p.specified[t]
	return ok
}

// noteTaken records the conformance of a step with the verdict OK. A run proves nothing after its first violation, so
// noteTaken also finds the later steps whose action the specification lacks.
func (s *Shard) noteTaken(p *specState, key Key, in *instance, seq uint64) {
	if in.trail == nil {
		s.noteConformance(p, in, conformance.OK)
		return
	}
	c, _ := p.conformanceAt(&in.history, in.trail, seq)
	st := *in.history.at(seq)
	if c == conformance.OK && s.level >= LevelLookup && s.learns(p) && !s.looksUp(p) && !p.table().HasAction(st.t.Action) && !p.exempts(*st.t) {
		st.judgement = &typesv1.Judgement{Verdict: st.verdict, Reason: model.ReasonActionNotInSpec, SpecVersion: p.key.Version, ModelVersion: p.modelVersion}
		in.history.set(seq, st)
		c, _ = p.conformanceAt(&in.history, in.trail, seq)
		s.reportViolations(p, key, in, []*violation{{record: &statev1.RunViolationRecord{
			Kind: typesv1.RunViolationKind_RUN_VIOLATION_KIND_FORBIDDEN, Seq: seq, FoundSeq: seq, Action: st.t.Action, WhileLearning: true,
		}}})
	}
	s.noteConformance(p, in, c)
}

// forbidByRun makes the last step of an instance a deviation if the sealed model has it and the run forbids it. Then the
// last step that the model did not have is its origin: that one led to the wrong state.
func (s *Shard) forbidByRun(p *specState, in *instance) {
	v := in.trail.provedBy(in.seq)
	if v == nil || v.record.GetWhileLearning() || s.level < LevelLookup || in.history.at(in.seq).verdict != typesv1.Verdict_VERDICT_OK {
		return
	}
	st := *in.history.at(in.seq)
	st.verdict = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
	st.judgement = &typesv1.Judgement{Verdict: st.verdict, Reason: model.ReasonRunViolation, Rule: string(model.RuleN), SpecVersion: p.key.Version, ModelVersion: p.modelVersion}
	for seq := in.seq - 1; in.history.has(seq) && st.origin == nil; seq-- {
		if o := p.originAt(in, seq); o.GetDeviates() {
			st.origin = o
		}
	}
	in.history.set(in.seq, st)
}

// settleForbidden removes deviations that a learning model accepted and that the sealed model still has: a
// person has answered for them.
func (s *Shard) settleForbidden(p *specState) {
	for _, d := range p.deviations.Items() {
		if _, known := p.model.Get(d.t); known && d.run != nil {
			p.deviations.Delete(d)
		}
	}
}

// StepContext describes the instance of a deviating step, for the person who reviews the deviation.
type StepContext struct {
	Meta map[string]string
	// LastSteps ends with the deviating step.
	LastSteps []StepView
}

// contextSteps bounds StepContext.LastSteps.
const contextSteps = 10

// addContext adds the context of a deviating step to its result.
func (s *Shard) addContext(rec *record, res *StepResult) {
	if rec.live == nil || rec.live.incarnation != res.Ref.Incarnation {
		return
	}
	v := s.viewOf(rec)
	res.Context = &StepContext{Meta: v.Meta}
	for seq := max(v.FirstKept, res.Ref.Seq-min(res.Ref.Seq, contextSteps)+1); seq <= res.Ref.Seq; seq++ {
		if step, ok := v.Step(seq); ok {
			res.Context.LastSteps = append(res.Context.LastSteps, step)
		}
	}
}
