package graph

import (
	"cmp"
	"container/heap"
	"slices"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Bounds of the main routes.
const (
	mainShare  = 0.95
	mainStates = 40
	// nearby is how many transitions the neighbourhood of one has.
	nearby = 8
)

func heaviest(list []*move) []*move {
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(a, b *move) int { return -cmp.Compare(a.count, b.count) })
	return list
}

func sum(list []*move) (n uint64) {
	for _, m := range list {
		n += m.count
	}
	return n
}

func share(all, shown []*move) float64 {
	if total := sum(all); total > 0 {
		return float64(sum(shown)) / float64(total)
	}
	return 1
}

// mainRoutes returns the moves that make up most of the steps, with the ways from the beginning to them.
func mainRoutes(all []*move) []*move {
	total, have := float64(sum(all)), 0.0
	states := map[string]bool{}
	var picked []*move
	for _, m := range heaviest(all) {
		if len(picked) > 0 && (have >= mainShare*total || m.count == 0) {
			break
		}
		fresh := 0
		for _, s := range slices.Compact([]string{m.from, m.to}) {
			if !states[s] {
				fresh++
			}
		}
		if len(states)+fresh > mainStates {
			continue
		}
		states[m.from], states[m.to] = true, true
		picked = append(picked, m)
		have += float64(m.count)
	}
	return ways(all, picked)
}

// aroundDeviations returns the deviations, the ways from the beginning to them, and what follows most often.
func aroundDeviations(all []*move) []*move {
	var picked []*move
	for _, d := range all {
		if !d.odd() {
			continue
		}
		picked = append(picked, d)
		var next *move
		for _, m := range all {
			if m.from == d.to && (next == nil || m.count > next.count) {
				next = m
			}
		}
		if next != nil {
			picked = append(picked, next)
		}
	}
	return ways(all, picked)
}

// around returns the moves that lead to the state in which a transition begins, and those that leave it.
func around(all []*move, t *typesv1.Transition) []*move {
	var near []*move
	for _, m := range all {
		if m.is(t) || m.to == t.GetFrom() && m.from != t.GetFrom() || m.from == t.GetFrom() {
			near = append(near, m)
		}
	}
	most := heaviest(near)
	most = most[:min(len(most), nearby)]
	return slices.DeleteFunc(near, func(m *move) bool { return !m.is(t) && !slices.Contains(most, m) })
}

// ways adds to some moves the most used way from the beginning to each of them. The result has the order of all.
func ways(all, picked []*move) []*move {
	leaving := map[string][]*move{}
	for _, m := range all {
		leaving[m.from] = append(leaving[m.from], m)
	}
	// by has the move by which the tree of the most used ways reaches a state.
	by := map[string]*move{"": nil}
	open := byCount(slices.Clone(leaving[""]))
	heap.Init(&open)
	for len(open) > 0 {
		m := heap.Pop(&open).(*move)
		if _, reached := by[m.to]; !reached {
			by[m.to] = m
			for _, next := range leaving[m.to] {
				heap.Push(&open, next)
			}
		}
	}
	out := map[*move]bool{}
	for _, p := range picked {
		out[p] = true
		for m := by[p.from]; m != nil && !out[m]; m = by[m.from] {
			out[m] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(m *move) bool { return !out[m] })
}

// WithoutUnusedStays leaves out of a model those loops of stays that never happened. The same loop at every state would hide the rest.
func WithoutUnusedStays(model *spexv1.GetModelResponse, def *typesv1.Specification) *spexv1.GetModelResponse {
	if len(model.GetActivity()) != len(model.GetTransitions()) {
		return model
	}
	out, places := &spexv1.GetModelResponse{Info: model.GetInfo()}, spec.NewMap(def)
	for i, t := range model.GetTransitions() {
		if a := model.GetActivity()[i]; a.GetCount() > 0 || t.GetFrom() != t.GetTo() || !places.Stays(t.GetFrom(), t.GetAction()) {
			out.Transitions, out.Activity = append(out.Transitions, t), append(out.Activity, a)
		}
	}
	return out
}

// Way returns the steps of an instance in the form of a model and its deviations. Of a transaction with a fold, it has only the
// changes of state.
func Way(history *spexv1.GetHistoryResponse) (*spexv1.GetModelResponse, []*spexv1.DeviationInfo) {
	version := history.GetInstance().GetSpecVersion()
	model := &spexv1.GetModelResponse{Info: &spexv1.ModelInfo{Spec: history.GetInstance().GetSpec(), SpecVersion: version}}
	var deviations []*spexv1.DeviationInfo
	type key struct{ from, action, to, conformance string }
	counts := map[key]*uint64{}
	folded := map[uint64]bool{}
	for _, step := range history.GetSteps() {
		for _, seq := range step.GetFold().GetSeqs() {
			folded[seq] = true
		}
	}
	for _, step := range slices.Backward(history.GetSteps()) {
		bringsRows := folded[step.GetSeq()] && step.GetFromState() == step.GetState()
		if step.GetKind() == typesv1.StepKind_STEP_KIND_SET_ASIDE || bringsRows {
			continue
		}
		k := key{step.GetFromState(), step.GetAction(), step.GetState(), step.GetConformance()}
		if blamedForRows(step) {
			k.conformance = conformance.OK
		}
		if n := counts[k]; n != nil {
			*n++
			continue
		}
		t := &typesv1.Transition{From: k.from, Action: k.action, To: k.to}
		switch k.conformance {
		case conformance.Forbidden, conformance.Unclear, conformance.New:
			d := &spexv1.DeviationInfo{
				SpecVersion: version, Transition: t, Conformance: k.conformance, Count: 1,
				Verdict: step.GetVerdict(), Reason: step.GetJudgement().GetReason(), Allowed: step.GetAllowed(), RunViolation: step.GetRunViolation(),
			}
			deviations, counts[k] = append(deviations, d), &d.Count
		default:
			a := &spexv1.Activity{Count: 1}
			model.Transitions, model.Activity, counts[k] = append(model.Transitions, t), append(model.Activity, a), &a.Count
		}
	}
	return model, deviations
}

// blamedForRows reports whether a step is forbidden only by findings about existing rows.
func blamedForRows(step *spexv1.Step) bool {
	rows := false
	for _, f := range step.GetFindings() {
		if f.GetKind() == typesv1.ReportKind_REPORT_KIND_RULE_BROKEN {
			if rows = f.GetExistingRows(); !rows {
				return false
			}
		}
	}
	return rows && step.GetVerdict() == typesv1.Verdict_VERDICT_OK
}

// byCount is a heap with the most frequent move on top.
type byCount []*move

func (h byCount) Len() int           { return len(h) }
func (h byCount) Less(i, j int) bool { return h[i].count > h[j].count }
func (h byCount) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *byCount) Push(m any) { *h = append(*h, m.(*move)) }

// Pop implements heap.Interface.
func (h *byCount) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
