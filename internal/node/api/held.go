package api

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MaxAfter bounds the request ids by which a step names the steps that it follows from.
const MaxAfter = protocol.MaxCauses

// after checks the ids of the requests that a step follows from, sorts them, and removes
// duplicates.
func (c *checks) after(r *spexv1.TransitionRequest) {
	if len(r.After) > MaxAfter {
		c.add(OverLimit("after", fmt.Sprintf("has %d request ids, the limit is %d", len(r.After), MaxAfter), "name only the last steps that this one follows from"))
		return
	}
	for i, id := range r.After {
		field := fmt.Sprintf("after[%d]", i)
		c.add(spec.CheckRequestID(field, id))
		if id == r.RequestId {
			c.add(Malformed(field, "is the request id of the step itself", "name the request that the step follows from"))
		}
	}
	if len(r.After) > 0 && r.ExpectedSeq != 0 {
		c.add(Malformed("after", "is set together with expected_seq", "leave one of them out: a caller that knows the number of the step does not need to name what it follows from"))
	}
	slices.Sort(r.After)
	r.After = slices.Compact(r.After)
}

// Held converts held steps for an answer.
func Held(steps []*fsm.HeldView) []*spexv1.HeldStep {
	var list []*spexv1.HeldStep
	for _, h := range steps {
		list = append(list, held(h))
	}
	return list
}

// waitsFor lists the requests that held steps wait for, at most MaxAfter. It leaves out requests
// whose steps are held too.
func waitsFor(steps []*fsm.HeldView) (ids []string) {
	for _, h := range steps {
		for _, id := range h.WaitsFor {
			isHeld := slices.ContainsFunc(steps, func(other *fsm.HeldView) bool { return other.RequestID == id })
			if !isHeld && !slices.Contains(ids, id) && len(ids) < MaxAfter {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// maxNamed bounds the steps that NoInstance names.
const maxNamed = 10

// NoInstance returns the error for an identifier that has no instance. It names the steps that wait
// for the initialisation.
func NoInstance(namespace, id string, waiting []*fsm.HeldView) error {
	if len(waiting) == 0 {
		return refusal.Errorf(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND, "there is no instance %q in the namespace %q", id, namespace)
	}
	var names []string
	for _, h := range waiting[:min(len(waiting), maxNamed)] {
		names = append(names, fmt.Sprintf("%q (%s)", h.Action, h.RequestID))
	}
	if more := len(waiting) - maxNamed; more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	return refusal.Errorf(typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND,
		"there is no instance %q in the namespace %q yet. These steps wait for its initialisation, the first of them until %s: %s",
		id, namespace, waiting[0].Until.UTC().Format("2006-01-02 15:04:05 MST"), strings.Join(names, ", "))
}

// judgement extends the explanation of a judgement about a step that follows from others. It adds
// the state in which the step was judged, and the requests for which the step waited in vain.
func judgement(j *typesv1.Judgement) *typesv1.Judgement {
	if j.GetCauseSeq() == 0 && len(j.GetMissingCauses()) == 0 {
		return j
	}
	j = proto.CloneOf(j)
	if j.CauseSeq != 0 {
		j.Explanation += fmt.Sprintf(" The step follows from step %d, and was judged in the state %q to which that one had led.", j.CauseSeq, j.CauseState)
	}
	if len(j.MissingCauses) > 0 {
		j.Explanation += fmt.Sprintf(" The step had waited in vain for %s: if that only comes late, nothing may be wrong.", strings.Join(j.MissingCauses, ", "))
	}
	return j
}
