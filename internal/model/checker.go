package model

import (
	"slices"
	"sync"

	"github.com/spexio/spex/internal/lts"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Checker judges steps against one specification and one model. For its callers it is immutable,
// and it is safe for concurrent use. The first judgement that needs a shared result computes it for
// all later ones.
type Checker struct {
	base *base
	// over holds the transitions that the model has besides those of the base; it may be nil.
	over   *overlay
	limits limits

	// The diagnosis states why the model is not equivalent.
	diagnosisOnce     sync.Once
	diagnosisReason   string
	diagnosisSentence string

	completion completion

	// mu guards joint, the checker of the model with the pending transitions of the
	// last call; consecutive calls nearly always have the same ones. Likewise it guards
	// apart, the checker of the model without the accepted transitions.
	mu                sync.Mutex
	pending, accepted []Transition
	joint, apart      *Checker
}

// limits bound the work of rules N and L (see RuleN and RuleL). If a rule reaches its limit, the
// next rule decides.
type limits struct {
	// images bounds the pairs of a state and one of its images, which rules N and L need; see the
	// type images.
	images int
	// local and localMin bound the steps that rule L examines: local times the number of
	// transitions in the union (see base), but at least localMin.
	local, localMin int
}

// defaultLimits let rule L cost at most about as much as the full refinement of rule F.
var defaultLimits = limits{images: maxImages, local: 8, localMin: 1 << 12}

// NewChecker returns a checker. The specification must be valid. The model's transitions may be in
// any order. The caller must not change the specification or the model afterwards.
func NewChecker(s *spec.Specification, model []Transition) *Checker {
	return newChecker(s, model, defaultLimits)
}

func newChecker(s *spec.Specification, model []Transition, l limits) *Checker {
	return &Checker{base: newBase(s, model), limits: l}
}

// Judge judges one step, which must be one that Check accepts. pending has the pending deviations:
// the verdict ignores them, and Judgement.WithPending takes them into account. They may be in any
// order, and the caller must not change them afterwards.
//
// The verdict is exact: it states whether the model with the step has exactly one initialisation
// and is branching bisimilar to the specification. Decide returns the same verdict. The rest of the
// judgement costs more than the decision, so a caller that needs only the verdict should call
// Decide.
func (c *Checker) Judge(t Transition, pending []Transition) Judgement {
	if len(pending) == 0 {
		return c.JudgeWith(t, nil)
	}
	return c.JudgeWith(t, c.withPending(pending))
}

// JudgeWith is Judge for a caller that already has joint, the checker of the model together with
// the pending deviations. joint is the result of With, or nil if there are no pending deviations.
func (c *Checker) JudgeWith(t Transition, joint *Checker) Judgement {
	j := c.judge(t)
	j.BaselineEquivalent = c.equivalent()
	if joint == nil {
		return j
	}
	if j.Verdict == typesv1.Verdict_VERDICT_OK {
		j.WithPending = typesv1.Verdict_VERDICT_OK
		return j
	}
	j.WithPending = joint.Decide(t).Verdict
	if j.WithPending == typesv1.Verdict_VERDICT_OK { // t is one of the pending deviations
		j.WithPending = verdict(joint.equivalent())
	}
	if j.Verdict == still && j.WithPending == not {
		c.explainJoint(&j, t, joint)
	}
	return j
}

// withPending returns the checker of the model with the pending transitions.
func (c *Checker) withPending(pending []Transition) *Checker {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.joint == nil || !same(c.pending, pending) {
		c.joint, c.pending = c.With(pending), pending
	}
	return c.joint
}

// same reports whether two lists are equal. Nearly always they are the same slice.
func same(a, b []Transition) bool {
	if len(a) == len(b) && len(a) > 0 && &a[0] == &b[0] {
		return true
	}
	return slices.Equal(a, b)
}

// judge judges without pending transitions.
func (c *Checker) judge(t Transition) Judgement {
	d := c.Decide(t)
	j := Judgement{Verdict: d.Verdict, Rule: d.Rule, Grade: c.gradeOf(t, d)}
	if d.Verdict != typesv1.Verdict_VERDICT_OK {
		j.Reason, j.Explanation = c.reason(t, d)
		c.completeJudgement(t, &j)
		if allowed := c.allowedActions(t, &j); len(allowed) > 0 {
			j.AllowedActions = &allowed
		}
	}
	return j
}

// equivalent is Equivalent without the reason.
func (c *Checker) equivalent() bool {
	return len(c.base.initials) == 1 && (c.over == nil || c.over.culprit == nil) && c.base.classes().equivalent
}

// Equivalent reports whether the model has exactly one initialisation and is branching bisimilar to
// its specification. If not, reason is one of the Reason constants.
func (c *Checker) Equivalent() (equivalent bool, reason string) {
	if c.equivalent() {
		return true, ""
	}
	reason, _ = c.baseline()
	return false, reason
}

// Explain returns a sentence for people about the result of Equivalent.
func (c *Checker) Explain() string {
	if c.equivalent() {
		return "The model behaves as the specification says."
	}
	_, explanation := c.baseline()
	return explanation
}

// baseline returns the reason why the model is not equivalent, and a sentence about it. Call it
// only if equivalent returns false.
func (c *Checker) baseline() (reason, explanation string) {
	c.diagnosisOnce.Do(func() { c.diagnosisReason, c.diagnosisSentence = c.whole().diagnoseBaseline() })
	return c.diagnosisReason, c.diagnosisSentence
}

// located is a transition with the numbers that its states and its action have in the union (see
// base). A number is valid only if its flag is set.
type located struct {
	from, to                 lts.State
	label                    lts.Label
	hasFrom, hasTo, hasLabel bool
	known                    bool // the model has the transition
}

// locate looks a transition up. The transition must not be an initialisation.
func (c *Checker) locate(t Transition) (l located) {
	l.from, l.hasFrom = c.lookup(t.From)
	l.to, l.hasTo = c.lookup(t.To)
	l.label, l.hasLabel = c.base.label(t.Action)
	switch {
	case !l.hasFrom || !l.hasTo:
		return l
	case l.hasLabel && int(l.from) < c.base.graph.States() && hasStep(c.base.graph.Steps(l.from), lts.Step{Label: l.label, To: l.to}):
		l.known = true
	case c.over != nil:
		l.known = l.hasLabel && hasStep(c.over.out.at(l.from), lts.Step{Label: l.label, To: l.to})
		if !l.known && c.over.unclear() {
			_, l.known = c.over.apart[t]
		}
	}
	return l
}

// hasStep reports whether the sorted steps contain the step want.
func hasStep(steps []lts.Step, want lts.Step) bool {
	lo, hi := 0, len(steps)
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if x := steps[mid]; x.Label < want.Label || x.Label == want.Label && x.To < want.To {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo < len(steps) && steps[lo] == want
}

// lookup returns the number of a state and whether the model has it.
func (c *Checker) lookup(name string) (lts.State, bool) {
	s, ok := c.base.index[name]
	if !ok && c.over != nil {
		s, ok = c.over.states[name]
	}
	return s, ok
}

// class returns the equivalence class of a state of the model.
func (c *Checker) class(s lts.State) lts.Block {
	if int(s) < c.base.graph.States() {
		return c.base.classes().Block(s)
	}
	return c.base.classes().isolated
}

// reachable reports whether the model can reach a state.
func (c *Checker) reachable(s lts.State) bool {
	return int(s) < c.base.graph.States() && c.base.classes().reachable[s] || c.over != nil && c.over.reachable[s]
}

// steps returns the steps of a state in two parts: those of the base, and those of the overlay.
func (c *Checker) steps(s lts.State) (a, b []lts.Step) {
	if int(s) < c.base.graph.States() {
		a = c.base.graph.Steps(s)
	}
	if c.over != nil {
		b = c.over.out.at(s)
	}
	return a, b
}

// predecessors returns the steps that lead to a state, in the same two parts as steps. Their To is
// the source.
func (c *Checker) predecessors(s lts.State) (a, b []lts.Step) {
	if int(s) < c.base.graph.States() {
		a = c.base.graph.Incoming(s)
	}
	if c.over != nil {
		b = c.over.in.at(s)
	}
	return a, b
}

// images returns the images of the model's states. The model must have exactly one initialisation.
func (c *Checker) images() *images {
	if c.over != nil {
		return c.over.images(c)
	}
	return c.base.images(c.limits.images)
}
