package impact

import (
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Story is what a diagnosis reads of an instance. The reader must not change it.
type Story struct {
	Meta map[string]string
	// Steps are in the order in which they happened.
	Steps    []Step
	Involved *statev1.Involvements
	// Retention is how long the version of the instance keeps an instance that it may prune, in nanoseconds. 0 means for ever.
	Retention int64
	// Rules are those of the present version of the instance.
	Rules *rules.Set
}

// Step is a step of a Story.
type Step struct {
	model.Transition
	Seq uint64
	// Happened and Stored are in Unix nanoseconds.
	Happened, Stored int64
	Data             rules.Data
	Stamp            provenance.Stamp
	// Inferred is set if Spex found the action from the two states, and Adopted if it first saw the instance at this step.
	Inferred, Adopted bool
	// Causes has the steps that the step says it follows from.
	Causes []uint64
}
