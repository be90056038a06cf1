package api

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// explain returns the field explanation of a step. j is its judgement as the response has it.
func (w *originWords) explain(o judge.Outcome, j *typesv1.Judgement) string {
	if o.Findings == nil {
		return explainOutcome(o, j) + w.of(o, j)
	}
	var sentences []string
	for _, f := range o.Findings.List() {
		if f.GetKind() == rules.Broken || f.GetKind() == rules.Unchecked {
			sentences = append(sentences, f.GetExplanation())
		}
	}
	if j != nil || o.Proof != nil || o.Conformance == conformance.Pending {
		sentences = append(sentences, explainOutcome(o, j)+w.of(o, j))
	}
	return strings.Join(sentences, " ")
}

// explainOutcome returns the explanation without the sentence about the origin.
func explainOutcome(o judge.Outcome, j *typesv1.Judgement) string {
	switch {
	case o.Conformance == conformance.OK, o.Conformance == "":
		return ""
	case o.Conformance == conformance.Pending:
		return "The step is stored and not judged yet: send the request again, or read the history."
	case o.Proof != nil:
		return o.Proof.GetExplanation()
	case j == nil:
		return "The history no longer has the step and its judgement."
	}
	return j.GetExplanation()
}

// originWords makes the sentences about the origins in one history. It keeps the last one, since steps share it.
type originWords struct {
	seq       uint64
	how, text string
}

// of returns the sentence about the origin of a step with a leading blank, and "" if there is no origin.
func (w *originWords) of(o judge.Outcome, j *typesv1.Judgement) string {
	how := " The instance left the specification at step "
	switch {
	case o.Origin == nil:
		return ""
	case !o.Origin.GetDeviates():
		how = " An acceptance covers only the step that led there, step "
	case j.GetReason() == model.ReasonRunViolation:
		how = " The instance first deviated at step "
	}
	if seq := o.Origin.GetSeq(); w.seq != seq || w.how != how {
		*w = originWords{seq, how, how + strconv.FormatUint(seq, 10) + ": " + transitionOf(o.Origin.GetTransition()).String() + "."}
	}
	return w.text
}

// explainMove returns, with a leading blank, the sentences for a forbidden step that is not where it arrived, since a wrong clock
// may be to blame. late says that the step has passed others, and passed that others have passed it.
func explainMove(c string, late, passed bool) string {
	const advice = " If that order is wrong, check the clocks of the senders."
	switch {
	case c != conformance.Forbidden:
		return ""
	case late:
		return " The step was moved before a step that arrived earlier, but happened later." + advice
	case passed:
		return " The step was moved behind a step that arrived later, but happened earlier." + advice
	}
	return ""
}

// explainReportedMove is explainMove for the step of a report, as its history has it now.
func explainReportedMove(state *fsm.Shard, r *statev1.ReportRecord) string {
	if !r.GetRevisable() {
		return ""
	}
	ref := machine.StepRefOf(r.GetStep())
	v, _, ok := state.InstanceWith(ref.Key, func(_, _ uint64) (from, through uint64) { return ref.Seq, ref.Seq })
	if !ok || v.Incarnation != ref.Incarnation {
		return ""
	}
	s, _ := v.Step(ref.Seq) // a step that is not kept has no conformance
	return explainMove(s.Conformance, s.Late, s.Place > s.Seq)
}

func explainHeld(h *fsm.HeldView) string {
	return fmt.Sprintf("The step is stored, and is judged once %s has arrived or its hold ends.", wording.List(h.WaitsFor, "and"))
}

// explainLost says why a held step was not applied.
func explainLost(t *typesv1.Transition, reason typesv1.LossReason) string {
	why := ""
	switch reason {
	case typesv1.LossReason_LOSS_REASON_NO_INSTANCE:
		why = ": no instance had the identifier when its hold ended. Initialise the instance, and send the step again under the same request id"
	case typesv1.LossReason_LOSS_REASON_INSTANCE_GONE:
		why = ": it belongs to an instance that was deleted or pruned"
	case typesv1.LossReason_LOSS_REASON_PERMISSION_DENIED:
		why = ": its sender has no role for the specification of the instance. Send it again with another token, under the same request id"
	case typesv1.LossReason_LOSS_REASON_STATE_NEEDED:
		why = fmt.Sprintf(": it names no state, and from state %q the action does not determine one. Send it again with its state, under the same request id", t.GetFrom())
	case typesv1.LossReason_LOSS_REASON_MODEL_LIMIT:
		why = ": the model has reached its limit of transitions. Seal the model, and send the step again under the same request id"
	}
	if t.GetAction() == "" {
		return fmt.Sprintf("The held step to state %q could not be applied%s.", t.GetTo(), why)
	}
	return fmt.Sprintf("The held step %q could not be applied%s.", t.GetAction(), why)
}

// lostSteps converts lost steps for a response.
func lostSteps(records []*statev1.LostStepRecord) (list []*spexv1.LostStep) {
	for _, l := range records {
		t := l.GetTransition()
		list = append(list, &spexv1.LostStep{
			RequestId: l.GetRequestId(), Action: t.GetAction(), ToState: t.GetTo(), Reason: l.GetReason(), Explanation: explainLost(t, l.GetReason()),
			Time: timestampOf(l.GetTime()), EventTime: timestampOf(l.GetEventTime()), LostTime: timestampOf(l.GetLostTime()),
		})
	}
	return list
}

// onlyLost returns the error for an identifier that has lost steps and no instance.
func onlyLost(key machine.Key, records []*statev1.LostStepRecord) error {
	actions := make([]string, len(records))
	for i, l := range records {
		actions[i] = cmp.Or(l.GetTransition().GetAction(), l.GetTransition().GetTo())
	}
	return refusal.Errorf(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND,
		"there is no instance %q in the namespace %q. These held steps waited for it in vain and are lost: %s. Initialise the instance, and send them again under the same request ids",
		key.ID, key.Namespace, wording.List(actions, "and"))
}
