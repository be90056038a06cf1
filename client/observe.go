package client

import (
	"maps"

	"google.golang.org/protobuf/proto"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The options in this file are for steps that are read from a system that already runs.

// Position is the place of a record in its source.
type Position = typesv1.Position

// Effect is what a Transition did.
type Effect = typesv1.Effect

// The values of StepResponse.Effect. The last four store no step.
const (
	// EffectStep: an ordinary step was stored or held.
	EffectStep = typesv1.Effect_EFFECT_UNSPECIFIED
	// EffectBegan: the instance began.
	EffectBegan = typesv1.Effect_EFFECT_BEGAN
	// EffectAdopted: the instance was adopted.
	EffectAdopted = typesv1.Effect_EFFECT_ADOPTED
	// EffectResynced: the instance was moved to its state after a gap.
	EffectResynced = typesv1.Effect_EFFECT_RESYNCED
	// EffectUnchanged: the instance is in that state already, or a snapshot found it known.
	EffectUnchanged = typesv1.Effect_EFFECT_UNCHANGED
	// EffectAlreadyRead: the position is not after the last one of its source.
	EffectAlreadyRead = typesv1.Effect_EFFECT_ALREADY_READ
	// EffectSkipped: there is no such instance, and none was adopted.
	EffectSkipped = typesv1.Effect_EFFECT_SKIPPED
	// EffectForgotten: the instance was deleted.
	EffectForgotten = typesv1.Effect_EFFECT_FORGOTTEN
	// EffectOutOfOrder: the step is dropped, since the instance has taken a later one, and it cannot take its place before that.
	EffectOutOfOrder = typesv1.Effect_EFFECT_OUT_OF_ORDER
	// EffectMaybeErased: a step of spex ingest is dropped, since it may be of an erased instance.
	EffectMaybeErased = typesv1.Effect_EFFECT_MAYBE_ERASED
	// EffectMaybeRepeated: a step of spex ingest is dropped, since its row may have had that step already.
	EffectMaybeRepeated = typesv1.Effect_EFFECT_MAYBE_REPEATED
)

// WithFromState names the state that the step came from. If the instance is in another, the step is forbidden.
func WithFromState(state string) StepOption {
	return stepOption(func(c *stepCall) { c.step.FromState = state })
}

// WithPosition makes the call do nothing unless p is after the last position that the instance has of this source. So
// the calls of an instance must come in the order of their positions. The call copies p.
func WithPosition(p *Position) StepOption {
	return stepOption(func(c *stepCall) { c.step.Position = proto.CloneOf(p) })
}

// WithAdopt adopts an unknown instance as one of this specification, in the state before the step: that of WithFromState, or one that
// Spex infers. The step is then checked. A known instance takes it as usual, or refuses it if it has another specification.
func WithAdopt(spec string) StepOption {
	return stepOption(func(c *stepCall) { c.step.Spec, c.step.Adopt = spec, true })
}

// WithSkipUnknown makes the step of an unknown instance no error. It has EffectSkipped.
func WithSkipUnknown() StepOption { return stepOption(func(c *stepCall) { c.step.SkipUnknown = true }) }

// WithBegins begins an instance of this specification in the state of the step. Unlike Init, it can have a position
// and data, and a known instance is no error: it takes the step, and a request without an action or a state changes nothing.
func WithBegins(spec string) StepOption {
	return stepOption(func(c *stepCall) { c.step.Spec, c.step.Begins = spec, true })
}

// WithSnapshot adopts an unknown instance in the state of the step, and leaves a known one as it is.
func WithSnapshot(spec string) StepOption {
	return stepOption(func(c *stepCall) { c.step.Spec, c.step.Snapshot = spec, true })
}

// WithResync is WithSnapshot after steps were lost: a known instance moves to the state, whatever state it was in.
func WithResync(spec string) StepOption {
	return stepOption(func(c *stepCall) { c.step.Spec, c.step.Resync = spec, true })
}

// WithForget deletes the instance. Unlike Delete, it can have a position, and keeps its place among asynchronous steps.
func WithForget() StepOption { return stepOption(func(c *stepCall) { c.step.Forget = true }) }

// WithInstanceMeta is WithMeta for an instance that the step begins or adopts. The call copies the map.
func WithInstanceMeta(meta map[string]string) StepOption {
	return stepOption(func(c *stepCall) { c.step.Meta = maps.Clone(meta) })
}
