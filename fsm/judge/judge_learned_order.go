package judge

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A learned model judges no step again, so it cannot try another order. It therefore asks before it judges a step whether the end of the
// history is only a guess that would accuse the instance. The shard drops such a step, and records it as missing.

// DoubtsLearnedOrder reports whether a version has a learned model, for which an order that is not proved is no ground for a finding.
func (j *Judge) DoubtsLearnedOrder(version *SpecVersionState) bool {
	return j.Entry.Level >= feature.LearnedOrder && !j.LooksUp(version) && j.UsesOrderEvidence(version)
}

// FitsOnlyEarlier reports whether the new step c leaves a fault at the end of the history that an earlier rank may avoid, and that rank
// fits the evidence. The version must have a learned model.
func (j *Judge) FitsOnlyEarlier(rec *InstanceRecord, version *SpecVersionState, c *statev1.Step, req *StepRequest) bool {
	in := rec.Live
	rivals := in.rivalsOf(&Step{Time: j.Entry.Now, StepPayload: req.StepPayload, OrderEvidence: req.OrderEvidence}, j.CloseStepCriteria(version, in))
	if len(rivals) == 0 || version.Frontiers == nil {
		return false
	}
	steps, err := j.PlanSteps(nil, rec.Key, version, in.State, c)
	if err != nil || len(steps) == 0 {
		return false
	}
	own := steps[len(steps)-1]
	fits := len(steps) == 1 && j.FitsAtEnd(version, in, own, req, !own.Kind.jumps(&own.T))
	if fits && in.Run == nil && !j.learnsForbidden(version, own.T) {
		return false
	}
	run, action := version.recentRun(in), actionInRun(own.Kind, &own.T)
	atEnd := run.violationsWith(0, action)
	violates := atEnd > run.violations(run.actions)
	// Other steps that belong before a rival may be missing, or still on their way.
	moved := []string{action}
	if violates || version.Table().Moves(action) {
		moved = []string{furtherSteps, action, furtherSteps}
	}
	for i, rival := range rivals[:min(len(rivals), len(run.actions))] {
		isOther := rival.T.Action != own.T.Action
		if isOther && run.violationsWith(i+1, moved...) < atEnd {
			return true
		}
		// If the actions alone do not forbid the step, its state or a rule does, and the rival may have changed what these depend on.
		changes := isOther && (rival.T.From != rival.T.To || version.RuleSet.Counts(rival.T.Action))
		mayDecide := !fits && !violates && (changes || version.RuleSet.Follows())
		if mayDecide && run.violationsWith(i+1, moved...) == atEnd {
			return true
		}
	}
	return false
}

// rivalsOf returns the steps at the end of the history, the last one first, up to the first that the new step next may have happened
// before. A step that arrived after a later one hides no rival.
func (in *Instance) rivalsOf(next *Step, c closeStepCriteria) (rivals []*Step) {
	when, n := next.TimelineStep(in.Seq+1, 0), 0
	for seq := in.Seq; seq > 1 && in.History.Has(seq) && len(rivals) < MaxCloseSteps; seq-- {
		st := in.History.At(seq)
		old := st.TimelineStep(seq, 0)
		isEarlier := old.Time <= when.Time && !st.IsCloseTo(next, c)
		if when.Follows(&old, true) || isEarlier && st.HasFlag(NewestSoFar) {
			break
		}
		rivals = append(rivals, st)
		if !isEarlier {
			n = len(rivals)
		}
	}
	return rivals[:n]
}

// actionRun is the recent steps of an instance without their states, whose names a learned model may choose freely.
type actionRun struct {
	frontiers *model.Frontiers
	// start is where in the specification the instance was before the actions.
	start   model.Frontier
	actions []string
}

// In an actionRun, anySteps stands for steps that may lead anywhere, and furtherSteps for any number of allowed ones.
const (
	anySteps     = spec.Resync
	furtherSteps = ""
)

func (sv *SpecVersionState) recentRun(in *Instance) actionRun {
	run := actionRun{frontiers: sv.Frontiers, start: sv.Frontiers.Anywhere()}
	for _, seq := range in.History.UpTo(in.Latest(), MaxReplayed) {
		st := in.History.At(seq)
		if seq == 1 && !in.Adopted && st.Verdict == typesv1.Verdict_VERDICT_OK {
			run.start = sv.Frontiers.Start()
			continue
		}
		run.actions = append(run.actions, actionInRun(st.Kind, st.T))
	}
	return run
}

// actionInRun returns the action of a step as an actionRun has it.
func actionInRun(kind StepKind, t *model.Transition) string {
	if kind.jumps(t) {
		return anySteps
	}
	return t.Action
}

// violationsWith counts the violations of the run with more actions, which go before the given number of its last ones.
func (r actionRun) violationsWith(overtaken int, more ...string) int {
	return r.violations(slices.Insert(slices.Clone(r.actions), len(r.actions)-overtaken, more...))
}

// violations counts the actions that the specification forbids. After each of them, the instance may be anywhere.
func (r actionRun) violations(actions []string) (n int) {
	at := r.start
	for _, action := range actions {
		next, violations := r.after(at, action)
		at, n = next, n+violations
	}
	return n
}

// after returns where an action leads from a frontier, and 1 if it is forbidden there.
func (r actionRun) after(at model.Frontier, action string) (_ model.Frontier, violations int) {
	switch action {
	case anySteps:
		at = r.frontiers.Anywhere()
	case furtherSteps:
		at = r.ahead(at)
	default:
		at = r.frontiers.Step(at, action)
	}
	if at.Violation() == model.Forbidden {
		return r.frontiers.Anywhere(), 1
	}
	return at, 0
}

// ahead returns a frontier with the nodes of f, and all that any steps lead to from there.
func (r actionRun) ahead(f model.Frontier) model.Frontier {
	steps := r.frontiers.Table().Steps
	nodes, seen := slices.Clone(f.Weak), make([]bool, len(steps))
	for i := 0; i < len(nodes); i++ {
		for _, step := range steps[nodes[i]] {
			if !seen[step.To] {
				nodes, seen[step.To] = append(nodes, step.To), true
			}
		}
	}
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)
	return model.Frontier{Strict: nodes, Weak: nodes}
}

// RowsThatTiesExplain returns the last rows of an export, those of one tie, if that tie is complete and has a fault which another order of
// the recent ties may avoid. A row with a time of its own is a tie of one. The version must have a learned model.
func (x FaultExcuser) RowsThatTiesExplain() (seqs []uint64) {
	in := x.In
	last := in.History.At(in.Seq)
	first := max(last.Extra.GetMajor(), in.History.First)
	if x.Version.Frontiers == nil || !last.isExported() || in.Seq+1 < last.Extra.GetMajor()+last.Extra.GetMinor() {
		return nil
	}
	for seq := first; seq <= in.Seq; seq++ {
		seqs = append(seqs, seq)
	}
	if !slices.ContainsFunc(seqs, func(seq uint64) bool { return x.transitionMayDeviate(seq) || in.History.At(seq).Broken() }) {
		return nil
	}
	run := x.Version.recentRun(in)
	own := max(len(run.actions)-len(seqs), 0)
	// The earlier rows may have faults in every order.
	earlier, unavoidable := in.tiedRun(run, 0, own), 0
	for !earlier.fits(run.start, 0, unavoidable, false) {
		unavoidable++
	}
	// If the actions alone are right, a state or a rule is at fault, which only another order of this tie may change.
	tiedFrom := 0
	if run.violations(run.actions) == unavoidable {
		tiedFrom = own
	}
	if !in.tiedRun(run, tiedFrom, len(run.actions)).fits(run.start, 0, unavoidable, true) {
		return nil
	}
	return seqs
}

// maxTiedSteps bounds the steps that one tiedRun tries. Beyond it, some order is assumed to fit.
const maxTiedSteps = 20_000

// tiedRun is an actionRun in which the actions of each tie may have any order.
type tiedRun struct {
	actionRun
	// tieEnds has, for each action, the index after the last action of its tie.
	tieEnds []int
	tried   int
}

// tiedRun returns the actions of the instance's recent run before the index end, with the ties from the index tiedFrom on.
func (in *Instance) tiedRun(run actionRun, tiedFrom, end int) *tiedRun {
	stepAt := func(i int) *Step { return in.History.At(in.Seq + 1 - uint64(len(run.actions)-i)) }
	r := &tiedRun{actionRun: actionRun{run.frontiers, run.start, slices.Clone(run.actions[:end])}, tieEnds: make([]int, end)}
	for i := end - 1; i >= 0; i-- {
		r.tieEnds[i] = i + 1
		if i >= tiedFrom && i+1 < end && stepAt(i).isTiedWith(&stepAt(i+1).OrderEvidence) {
			r.tieEnds[i] = r.tieEnds[i+1]
		}
	}
	return r
}

// fits reports whether the actions from the index i on, taken at a frontier, have an order with at most spare violations. If needsOther is
// set, their present order does not count.
func (r *tiedRun) fits(at model.Frontier, i, spare int, needsOther bool) bool {
	if i == len(r.actions) {
		return !needsOther
	}
	for k := i; k < r.tieEnds[i]; k++ {
		if slices.Contains(r.actions[i:k], r.actions[k]) {
			continue
		}
		r.tried++
		r.actions[i], r.actions[k] = r.actions[k], r.actions[i]
		next, violations := r.after(at, r.actions[i])
		stillNeedsOther := needsOther && k == i
		fits := r.tried > maxTiedSteps || violations <= spare && r.fits(next, i+1, spare-violations, stillNeedsOther)
		r.actions[i], r.actions[k] = r.actions[k], r.actions[i]
		if fits {
			return true
		}
	}
	return false
}
