package api

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/protocol"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// observation checks the action of a step that was read from a running system, and the fields that only such steps have.
func (c *checks) observation(r *spexv1.TransitionRequest) {
	switch {
	case r.Action != "":
		c.add(spec.CheckAction("action", r.Action))
	case protocol.Skipped(r):
	case r.ToState == "" && !protocol.Standalone(r) && !protocol.Alone(r):
		c.add(Malformed("action", "is empty, and so is to_state", "name what happened, the state that the instance is in now, or both"))
	}
	if r.FromState != "" {
		c.add(spec.CheckState("from_state", r.FromState))
	}
	if r.Spec != "" {
		c.add(spec.CheckSpecName("spec", r.Spec))
	}
	c.add(spec.CheckMeta(r.Meta))
	if r.Position != nil {
		c.add(spec.CheckSource("position.source", r.Position.Source))
	}
	if len(r.Reading.GetFinishedIn()) > protocol.MaxFinishedIn {
		c.add(Malformed("reading.finished_in", fmt.Sprintf("has more than %d states", protocol.MaxFinishedIn), "leave some out"))
	}
	for _, state := range r.Reading.GetFinishedIn() {
		c.add(spec.CheckState("reading.finished_in", state))
	}
	if len(r.Reading.GetLoops()) > protocol.MaxLoops {
		c.add(Malformed("reading.loops", fmt.Sprintf("has more than %d actions", protocol.MaxLoops), "leave some out"))
	}
	for _, action := range r.Reading.GetLoops() {
		c.add(spec.CheckAction("reading.loops", action))
	}
	if protocol.AboutRows(r) {
		c.rows(r)
	}
}

// observationMode checks that the fields of an observation go together.
func (c *checks) observationMode(r *spexv1.TransitionRequest) {
	set := ""
	for _, f := range [...]struct {
		name string
		set  bool
	}{{"begins", r.Begins}, {"snapshot", r.Snapshot}, {"resync", r.Resync}, {"forget", r.Forget}} {
		if f.set && set != "" {
			c.add(Malformed(f.name, "is set together with "+set, "set at most one of begins, snapshot, resync and forget"))
		} else if f.set {
			set = f.name
		}
	}
	switch {
	case r.Adopt && r.SkipUnknown && set == "":
		c.add(Malformed("skip_unknown", "is set together with adopt", "choose one of them for unknown instances"))
	case r.Spec == "" && protocol.MayBegin(r):
		c.add(Malformed("spec", "is empty", "name the specification of the instance: adopt, begins, snapshot and resync need it"))
	case r.ToState == "" && (r.Snapshot || r.Resync):
		c.add(Malformed("to_state", fmt.Sprintf("is empty although %s is set", set), "name the state that the instance is in"))
	case r.Position != nil && r.ExpectedSeq != 0:
		c.add(Malformed("position", "is set together with expected_seq", "leave one of them out: either keeps a step from counting twice"))
	}
}

func positionTimes(times []time.Time) (list []*timestamppb.Timestamp) {
	for _, at := range times {
		list = append(list, timestamppb.New(at))
	}
	return list
}
