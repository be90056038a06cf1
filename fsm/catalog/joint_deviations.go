package catalog

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/verdict/lookup"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// jointJudgementProgress records how far the catalog's leader has judged the deviations of all shards together, for one model.
//
// The leader judges the deviations one by one, in the order in which they reached the catalog. Each deviation up to the position
// judgedThrough has its judgement, and none of the pending ones violates the specification together with those before it. This holds for
// one version of the model: once the model changes, the leader judges all deviations again.
//
// For example, one shard reports paid --[ship]-> sent. That is harmless, since sent is only another name for the terminal state shipped, so
// it becomes pending. Another shard reports sent --[pay]-> paid. That is harmless alone, since the model never reaches sent. But together
// they let an order be paid twice, so the second is reported, and does not become pending.
type jointJudgementProgress struct {
	// modelVersion is the version of the model against which the deviations were judged. Once the model has another version, the other
	// fields are outdated.
	modelVersion uint64
	// judgedThrough is the number of the last deviation that was judged, or 0 if none was. The deviations of a model are numbered from 1,
	// in the order in which they reached the catalog.
	judgedThrough uint64
	// pending has the deviations that were found harmless so far: taken together, they do not violate the specification. It has at most
	// machine.MaxPending. pendingVersion counts the additions to it, so that a judgement against an older set is recognised as outdated.
	pending        machine.VersionedSet
	pendingVersion uint64
}

// currentJoint returns how far the catalog's leader has judged the model's deviations together, under the current version of the model. If
// the model has changed since the last judgement, it returns a fresh value in which nothing is judged.
func (m *specVersionModel) currentJoint() jointJudgementProgress {
	if m.joint.modelVersion == m.version && !m.joint.pending.IsZero() {
		return m.joint
	}
	return jointJudgementProgress{modelVersion: m.version, pending: machine.NewVersionedSet()}
}

// JointTask is a batch of work for the catalog's leader: the next deviations from one model, each of which it must judge together with the
// earlier, harmless ones. It has the data that these judgements depend on.
type JointTask struct {
	// Definition is the specification whose behaviour the model must still have when the deviations are added to it.
	Definition *typesv1.Specification
	// ModelVersion and PendingVersion are the versions of the model and of its set of pending deviations when the task was made. Each
	// judgement must name both, so that the catalog can ignore it if either has changed meanwhile.
	ModelVersion, PendingVersion uint64
	// Pending has the deviations that were found harmless so far. Each new deviation is judged together with them.
	Pending []model.Transition
	// Next has the deviations to judge, in the order in which they reached the catalog. It is empty when all were judged.
	Next []model.Transition
}

// JointTask returns the next deviations, at most limit, that the catalog's leader must judge together for a version of a specification. It
// reports false if there are none. Only deviations from a sealed model are judged: a learning model keeps changing, and each change would
// need new judgements. Nor is there a task for a specification that is its own model, since each of its steps is looked up by itself.
func (c *Catalog) JointTask(key machine.SpecKey, limit int) (JointTask, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	m, ok := c.models.Get(&specVersionModel{key: key})
	v, found := c.specs.Get(&specVersion{key: key})
	if !ok || !found || m.mode != typesv1.ModelMode_MODEL_MODE_SEALED || c.featureLevel >= feature.Lookup && lookup.Judges(v.definition) {
		return JointTask{}, false
	}
	progress := m.currentJoint()
	task := JointTask{
		Definition:     v.definition,
		ModelVersion:   progress.modelVersion,
		PendingVersion: progress.pendingVersion,
		Next:           m.unjudged(progress.judgedThrough, limit),
	}
	if len(task.Next) > 0 {
		task.Pending = progress.pending.Through(progress.pendingVersion)
	}
	return task, len(task.Next) > 0
}

// Judge decides for each new deviation of the task, in order, whether it violates the specification together with the pending (so far
// harmless) deviations. checker compares the model with the specification, and must have version task.ModelVersion of the model. A harmless
// deviation counts as pending when the next one is judged; the catalog does the same when it applies the judgements. Judge may take long.
// The judgements depend only on the task and the checker.
//
// Judge calls stop before every comparison of a model with the specification. Once stop returns true, it returns the judgements that are
// complete.
func (task JointTask) Judge(stop func() bool, checker *model.Checker) []*typesv1.JointJudgement {
	pending, version := task.Pending, task.PendingVersion
	joint := checker
	if len(pending) > 0 {
		joint = checker.With(pending)
	}
	out := make([]*typesv1.JointJudgement, 0, len(task.Next))
	for _, t := range task.Next {
		if stop() {
			return out
		}
		j := &typesv1.JointJudgement{Verdict: stillEquivalent, ModelVersion: task.ModelVersion, PendingVersion: version}
		out = append(out, j)
		if joint.Decide(t).Verdict != notEquivalent {
			if len(pending) < machine.MaxPending {
				pending = append(pending[:len(pending):len(pending)], t)
				joint = joint.With([]model.Transition{t})
				version++
			}
			continue
		}
		j.Verdict = notEquivalent
		if checker.Decide(t).Verdict != stillEquivalent {
			continue // the deviation t violates the specification alone, which the verdict of its step already explains
		}
		j.Joint = true
		with := findCulprits(stop, checker, pending, t)
		if stop() {
			return out[:len(out)-1]
		}
		j.Explanation = explainJointViolation(checker, t, with, len(pending))
		for _, p := range with {
			j.With = append(j.With, &typesv1.Transition{From: p.From, Action: p.Action, To: p.To})
		}
	}
	return out
}

const (
	// stillEquivalent and notEquivalent are short names for the two verdicts about a deviation: with it, the model still behaves as the
	// specification says, or does not.
	stillEquivalent = typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT
	notEquivalent   = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
)

// findCulprits returns a minimal subset of the pending deviations with which the deviation t violates the specification: if any one of them
// is left out, t is harmless. It tries to leave out ever smaller parts of the list. It gives up and returns nil if it needs too many
// comparisons of model and specification (maxCulpritChecks), if the subset is too large (maxCulprits), or if stop returns true.
func findCulprits(stop func() bool, checker *model.Checker, pending []model.Transition, t model.Transition) []model.Transition {
	set := pending
	checks := 0
	for size := max(1, len(set)/2); ; {
		removed, needed := false, 0
		for start := 0; start < len(set); {
			if checks++; checks > maxCulpritChecks || stop() {
				return nil
			}
			rest := append(set[:start:start], set[min(len(set), start+size):]...)
			if violatesWith(checker, rest, t) {
				set, removed = rest, true
			} else {
				start += size
				// The violation vanishes without this part of the deviations, so the part has at least one that the result must name.
				if needed++; needed > maxCulprits {
					return nil
				}
			}
		}
		if size > 1 {
			size /= 2
		} else if !removed {
			break
		}
	}
	return set
}

const (
	// maxCulpritChecks and maxCulprits limit the search for the earlier deviations together with which a new one violates its
	// specification: how often the search may compare a model with the specification, and how many deviations it may name.
	maxCulpritChecks, maxCulprits = 256, 16
)

// violatesWith reports whether the deviation t violates the specification once other transitions, the parameter with, are added to the
// checker's model.
func violatesWith(checker *model.Checker, with []model.Transition, t model.Transition) bool {
	if len(with) > 0 {
		checker = checker.With(with)
	}
	return checker.Decide(t).Verdict == notEquivalent
}

// explainJointViolation returns the sentence that tells a person why the deviation t is allowed alone, but not together with certain
// earlier deviations, the parameter with. If that list is empty, because they could not be singled out, the sentence only says how many
// harmless deviations came before t, which is the parameter pending.
func explainJointViolation(checker *model.Checker, t model.Transition, with []model.Transition, pending int) string {
	if len(with) == 0 {
		return fmt.Sprintf("%s is allowed by itself, but not together with the %d deviations that came before it.", t, pending)
	}
	names := make([]string, len(with))
	for i, p := range with {
		names[i] = p.String()
	}
	_, reason := checker.With(append(with[:len(with):len(with)], t)).Equivalent()
	return fmt.Sprintf("%s is allowed by itself, but not together with %s: with all of them the model does not behave as the specification says (%s).",
		t, strings.Join(names, " and "), reason)
}

// applyJointJudgement records the joint judgement of a deviation: whether it violates the specification together with the pending
// deviations. It ignores an outdated judgement: one made for another version of the model or of the pending deviations, or about a
// deviation that is not the next to be judged.
func (c *Catalog) applyJointJudgement(j *statev1.JudgeDeviation) machine.Result {
	m, ok := c.models.Get(&specVersionModel{key: machine.SpecKeyOf(j.GetSpec())})
	if !ok {
		return machine.Refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND,
			"there is no version %d of the specification %q", j.GetSpec().GetVersion(), j.GetSpec().GetName())
	}
	verdict := j.GetJudgement().GetVerdict()
	if verdict != typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT && verdict != typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "%s is not a verdict about a deviation", verdict)
	}
	progress, t := m.currentJoint(), machine.TransitionOf(j.GetTransition())
	if j.GetJudgement().GetModelVersion() != progress.modelVersion ||
		j.GetJudgement().GetPendingVersion() != progress.pendingVersion ||
		!slices.Equal(m.unjudged(progress.judgedThrough, 1), []model.Transition{t}) {
		return c.success(progress.pendingVersion, false)
	}
	old, _ := m.deviations.Get(&machine.DeviationStats{T: t})
	d := *old
	d.Joint = j.GetJudgement()
	m.deviations.Set(&d)
	c.reportJoint(m, old, &d)
	progress.judgedThrough = d.Order
	if verdict == typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT && progress.pending.Len() < machine.MaxPending &&
		progress.pending.Add(t, progress.pendingVersion+1) {
		progress.pendingVersion++
	}
	m.joint = progress
	return c.success(progress.pendingVersion, true)
}

// reportJoint adds a report to the catalog's own feed if a deviation violates its specification only together with others. No shard could
// report that, since the others may be on different shards. The parameters old and judged are the deviation before and after its new
// judgement. A change of the model has all deviations judged again, so there is no second report if the previous judgement had the same
// result.
func (c *Catalog) reportJoint(m *specVersionModel, old, judged *machine.DeviationStats) {
	if !judged.Joint.GetJoint() || old.Joint.GetJoint() {
		return
	}
	c.reports.Add(&statev1.ReportRecord{
		Kind: typesv1.ReportKind_REPORT_KIND_JOINT_DEVIATION, Spec: m.key.Proto(), Step: judged.First.Proto(), State: judged.T.To,
		Transition: machine.TransitionProto(judged.T), Joint: judged.Joint,
	}, c.machine.Now)
}

// Joint returns the judgement of whether the deviation t violates its specification together with earlier deviations of all shards, and nil
// until there is one. The caller must not change the message.
func (c *Catalog) Joint(key machine.SpecKey, t model.Transition) *typesv1.JointJudgement {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	m, ok := c.models.Get(&specVersionModel{key: key})
	if !ok {
		return nil
	}
	if d, ok := m.deviations.Get(&machine.DeviationStats{T: t}); ok {
		return d.Joint
	}
	return nil
}

// deviationByArrival is one deviation of a model in the queue from which the catalog's leader takes them for the joint judgement. The
// queue has the order in which the catalog received them.
type deviationByArrival struct {
	// order is the position of the deviation among those of its model, in the order in which they reached the catalog, from 1.
	order      uint64
	transition model.Transition
}

// newArrivals returns an empty queue for the deviations of a model, sorted by the order in which they reach the catalog.
func newArrivals() sorted.Tree[deviationByArrival] {
	return machine.NewTree(func(a, b deviationByArrival) bool { return a.order < b.order })
}

// addDeviation adds a deviation that the model does not list yet, and puts it at the end of the queue for the joint judgement.
func (m *specVersionModel) addDeviation(d *machine.DeviationStats) {
	m.lastOrder++
	d.Order = m.lastOrder
	m.deviations.Set(d)
	m.arrivals.Set(deviationByArrival{d.Order, d.T})
}

// removeDeviation removes the deviation with the transition t from those that the model lists, and reports whether there was one.
func (m *specVersionModel) removeDeviation(t model.Transition) bool {
	d, ok := m.deviations.Delete(&machine.DeviationStats{T: t})
	if ok {
		m.arrivals.Delete(deviationByArrival{order: d.Order})
	}
	return ok
}

// unjudged lists up to limit deviations that await their joint judgement, in the order in which they reached the catalog. They are numbered
// in that order, and the parameter through is the number of the last one that was judged.
func (m *specVersionModel) unjudged(through uint64, limit int) []model.Transition {
	var list []model.Transition
	m.arrivals.Ascend(deviationByArrival{order: through + 1}, func(a deviationByArrival) bool {
		if len(list) < limit {
			list = append(list, a.transition)
		}
		return len(list) < limit
	})
	return list
}
