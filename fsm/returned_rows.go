package fsm

import (
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A job that moves rows, as between partitions, may delete them in one transaction and insert them in the next. Such an insert looks like
// a new instance that begins in the wrong state.

// noteDeletedRow has rec remember the state of its live instance, which a source is about to delete.
func (s *Shard) noteDeletedRow(rec *judge.InstanceRecord) {
	if s.machine.Level >= feature.ReturnedRows && rec.Positions != nil {
		rec.DeletedIn = rec.Live.State
	}
}

// asReturnedRow returns the observation c of an identifier without an instance. If c would begin an instance in the state in which the last
// one was deleted, or one step further, it returns a copy that adopts the instance instead. A row in the initial state is a new one. rec
// may be nil.
func (s *Shard) asReturnedRow(rec *judge.InstanceRecord, c *statev1.Step) *statev1.Step {
	o, state := c.GetObservation(), c.GetToState()
	isInsert := o.GetMode() == statev1.Observation_MODE_BEGINS && o.GetPosition() != nil
	if !isInsert || rec == nil || rec.DeletedIn == "" {
		return c
	}
	version := s.judge.Spec(rec.Spec)
	if version == nil || rec.Spec.Name != o.GetSpec() || state == version.Definition.GetInitialState() {
		return c
	}
	if state != rec.DeletedIn && version.ActionBetween(rec.DeletedIn, state) == spec.Unknown {
		return c
	}
	returned := proto.CloneOf(c)
	returned.Observation.Mode = statev1.Observation_MODE_ADOPT
	return returned
}
