package fsm

import (
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A judgement that a shard makes itself is stored without its explanation, so that it takes little memory, and releases
// may word it differently. Readers add the words.

const (
	// maxCachedExplanations bounds a phrasebook.
	maxCachedExplanations = 1024
	// maxAllowedActions bounds Judgement.AllowedActions.
	maxAllowedActions = 20
)

// explanationCache keeps recent results of withExplanation: a bad deploy repeats a few deviations many times.
type explanationCache struct {
	mu    sync.Mutex // guards known
	known map[explanationKey]*typesv1.Judgement
}

type explanationKey struct {
	t model.Transition
	j *typesv1.Judgement
}

// withExplanation returns a judgement with its explanation. p may be nil.
func (sv *specVersionState) withExplanation(t model.Transition, judgement *typesv1.Judgement) *typesv1.Judgement {
	if judgement.GetReason() == "" || judgement.GetExplanation() != "" {
		return judgement
	}
	if sv == nil || sv.definition == nil || sv.retired {
		judgement = proto.CloneOf(judgement)
		judgement.Explanation = fmt.Sprintf("%s deviated from a version of the specification that is retired.", t)
		return judgement
	}
	book, key := sv.explanations, explanationKey{t, judgement}
	book.mu.Lock()
	defer book.mu.Unlock()
	if known := book.known[key]; known != nil {
		return known
	}
	judgement = proto.CloneOf(judgement)
	judgement.Explanation = sv.explainReason(t, judgement.GetReason())
	if judgement.GetReason() != model.ReasonAllowed && judgement.GetReason() != model.ReasonUnknownTarget && lookup.Judges(sv.definition) {
		actions := sv.table().Actions(t.From)
		judgement.AllowedActions = actions[:min(len(actions), maxAllowedActions)]
	}
	if len(book.known) == maxCachedExplanations {
		clear(book.known)
	}
	book.known[key] = judgement
	return judgement
}

// explainReason explains a reason that the shard gave itself.
func (sv *specVersionState) explainReason(t model.Transition, reason string) string {
	switch {
	case reason == model.ReasonRunViolation:
		return fmt.Sprintf("Specification %q does not allow %s after the earlier steps of the instance.", sv.key.Name, t)
	case lookup.Judges(sv.definition), reason == model.ReasonNoTransition, reason == model.ReasonMissedStep, reason == model.ReasonUnknownTarget:
		return sv.table().Explain(t, reason)
	case reason == model.ReasonActionNotInSpec:
		return fmt.Sprintf("Specification %q has no action %q.", sv.key.Name, t.Action)
	}
	return ""
}
