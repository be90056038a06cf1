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
	// maxPhrases bounds a phrasebook.
	maxPhrases = 1024
	// maxAllowedActions bounds Judgement.AllowedActions.
	maxAllowedActions = 20
)

// phrasebook keeps recent results of inWords: a bad deploy repeats a few deviations many times.
type phrasebook struct {
	mu    sync.Mutex // guards known
	known map[phraseKey]*typesv1.Judgement
}

type phraseKey struct {
	t model.Transition
	j *typesv1.Judgement
}

// inWords returns a judgement with its explanation. p may be nil.
func (p *specState) inWords(t model.Transition, j *typesv1.Judgement) *typesv1.Judgement {
	if j.GetReason() == "" || j.GetExplanation() != "" {
		return j
	}
	if p == nil || p.definition == nil || p.retired {
		j = proto.CloneOf(j)
		j.Explanation = fmt.Sprintf("%s deviated from a version of the specification that is retired.", t)
		return j
	}
	book, key := p.phrases, phraseKey{t, j}
	book.mu.Lock()
	defer book.mu.Unlock()
	if known := book.known[key]; known != nil {
		return known
	}
	j = proto.CloneOf(j)
	j.Explanation = p.explainReason(t, j.GetReason())
	if j.GetReason() != model.ReasonAllowed && j.GetReason() != model.ReasonUnknownTarget && lookup.Judges(p.definition) {
		actions := p.table().Actions(t.From)
		j.AllowedActions = actions[:min(len(actions), maxAllowedActions)]
	}
	if len(book.known) == maxPhrases {
		clear(book.known)
	}
	book.known[key] = j
	return j
}

// explainReason explains a reason that the shard gave itself.
func (p *specState) explainReason(t model.Transition, reason string) string {
	switch {
	case reason == model.ReasonRunViolation:
		return fmt.Sprintf("Specification %q does not allow %s after the earlier steps of the instance.", p.key.Name, t)
	case lookup.Judges(p.definition), reason == model.ReasonNoTransition, reason == model.ReasonMissedStep, reason == model.ReasonUnknownTarget:
		return p.table().Explain(t, reason)
	case reason == model.ReasonActionNotInSpec:
		return fmt.Sprintf("Specification %q has no action %q.", p.key.Name, t.Action)
	}
	return ""
}
