package order

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// While a step is held, a fault that its awaited cause could explain is only a possible deviation (docs/verdicts.md, "The order of
// steps"). Log check knows of no held steps, so this file corrects its verdict. Once all causes have arrived, nothing is corrected.

// isAwaited reports whether a held step names an event as its cause, and that event has not arrived.
func (a *account) isAwaited(e *event) bool {
	namesIt := func(held *event) bool {
		cause, named := a.causes[held]
		return named && cause == e.number
	}
	return !slices.Contains(a.arrived, e) && slices.ContainsFunc(a.arrived, namesIt)
}

// isLeftOpen reports whether a cause is awaited, and Spex has for that reason not checked a rule at a place of the history. The empty rule
// stands for the step's transition.
func (i *inspection) isLeftOpen(place int, rule string) bool {
	forACause := func(f *typesv1.Finding) bool {
		isOpen := f.GetKind() == rules.Unchecked && !f.GetWithdrawn()
		return isOpen && f.GetRule() == rule && f.GetReason() == rules.MissingStep
	}
	return slices.ContainsFunc(i.log, i.isAwaited) && slices.ContainsFunc(i.steps[place].GetFindings(), forACause)
}

// withExcusedTargets returns the log in which each excused step names the state that Spex shows for it. Some state must allow such a step,
// or no cause could explain it.
func (i *inspection) withExcusedTargets(followed []*event) []*event {
	log := slices.Clone(followed)
	for place, e := range followed {
		if !i.isLeftOpen(place, "") {
			continue
		}
		shown := i.steps[place].GetState()
		allows := func(m move) bool { return m.action == e.action && m.to == shown }
		isAllowed := slices.ContainsFunc(i.moves, allows) || e.action == "close" && shown == "closed"
		if !isAllowed || e.to != "" && e.to != shown {
			i.fail("#%d is excused, although no cause could let it lead to %s", e.number, shown)
		}
		log[place] = new(*e)
		log[place].to = shown
	}
	return log
}

// excuseByAwaitedCauses returns the verdict of log check, with an unchecked remark for all that Spex has left open. A fault among that must
// be listed as a possible deviation, and a transition that is left open must be a fault.
func (i *inspection) excuseByAwaitedCauses(byLog verdict) verdict {
	want := slices.Clone(byLog)
	for _, open := range i.got {
		if open.deviates() || !i.isLeftOpen(open.place, open.subject) {
			continue
		}
		isReplaced := func(r remark) bool {
			return r.place == open.place && (r.subject == open.subject || open.subject == "" && r.kind == forbidden)
		}
		at := slices.IndexFunc(want, isReplaced)
		isFault := at >= 0 && want[at].deviates()
		switch {
		case isFault && !i.isPossibleByACause(want[at]):
			i.fail("%v is neither a deviation nor a possible one", want[at])
		case !isFault && open.subject == "":
			i.fail("#%d is excused, although it is allowed", open.event)
		}
		want = append(slices.DeleteFunc(want, isReplaced), open)
		i.meet(causeAwaited)
		i.unknownCounts = []string{tallied, passed} // log check has counted what Spex has left open
		if open.subject == "" {
			i.counts.subtract(1, ruled, "unchecked ") // no rule counts a transition
		}
	}
	return want
}

// isPossibleByACause reports whether Spex lists a fault as a possible deviation that a cause would explain. A step that names no state is
// listed with the target that it would have without the cause, so targets are not compared.
func (i *inspection) isPossibleByACause(r remark) bool {
	fault, _, _ := strings.Cut(r.kind+" "+r.subject, ">")
	return slices.ContainsFunc(i.instance.GetPossibleDeviations(), func(p *typesv1.PossibleDeviation) bool {
		listed, _, _ := strings.Cut(titleOf(p), ">")
		return p.GetReason() == missingstep.Cause && listed == fault && slices.Contains(p.GetSeqs(), i.steps[r.place].GetSeq())
	})
}

// checkOvertakers checks that a correct story is not accused of a step before which Spex lacks only held steps and their causes.
// Spex takes a cause to be no later than its held step, so a clock that is wrong by more than the tolerance may accuse the story.
func (i *inspection) checkOvertakers(judged []*event) {
	if !slices.ContainsFunc(i.log, i.isAwaited) || i.checker.check(i.log, i.now).deviates() {
		return
	}
	misleads := func(e *event) bool {
		if !slices.Contains(i.arrived, e) {
			return !i.isAwaited(e)
		}
		seemsLater := func(earlier *event) bool {
			return earlier.number < e.number && earlier.stamp.Sub(e.stamp) > i.tolerance
		}
		return !slices.Contains(judged, e) && slices.ContainsFunc(judged, seemsLater)
	}
	for _, r := range i.got {
		if r.deviates() && !slices.ContainsFunc(i.log[:r.event], misleads) {
			i.fail("#%d is accused, although it has only overtaken held steps and their causes", r.event)
		}
	}
}
