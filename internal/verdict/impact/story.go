package impact

import (
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Story is the view of one instance that the diagnosis of a deviation reads: its metadata, steps, findings and rules. The reader must not
// change it.
type Story struct {
	Meta map[string]string
	// Steps are in the order in which they happened.
	Steps []Step
	// Involved has the deviations of the instance with their findings, or is nil.
	Involved *statev1.Involvements
	// Retention is how long the instance's version of the specification keeps an instance that it may prune, in nanoseconds. 0 means for
	// ever.
	Retention int64
	// Rules has the rules of the version that the instance has at present.
	Rules *rules.Set
}

// Step is one stored step of an instance, with its times, data and sender, as a diagnosis reads it.
type Step struct {
	model.Transition
	Seq uint64
	// Happened and Stored are in Unix nanoseconds.
	Happened, Stored int64
	Data             rules.Data
	Stamp            provenance.Stamp
	// Inferred is set if Spex found the action from the two states, and Adopted if it first saw the instance at this step.
	Inferred, Adopted bool
	// Causes has the sequence numbers of the steps that this step names as its causes.
	Causes []uint64
}
