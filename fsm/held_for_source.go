package fsm

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// A record that adopts nothing is skipped if its instance is unknown. But while another source of the specification is behind, that
// source may still begin the instance. So the shard holds the record until the instance begins, or all sources have read past the
// record. Only the leader knows the watermarks: it marks the record, and proposes the end of the hold.

// sourceHold is the shortest hold of such a record.
const sourceHold = time.Second

// awaitsSource reports whether a held step waits for the sources of its specification.
func (st heldStep) awaitsSource() bool { return st.cmd.GetObservation().GetSourceBehind() }

// skipOrHold deals with an observation that finds no instance, and begins none.
func (s *Shard) skipOrHold(key Key, rec *instanceRecord, c *statev1.Step, req stepRequest) Result {
	switch o := c.GetObservation(); {
	case !o.GetSourceBehind():
	case slices.Contains(c.GetAfter(), spec.Initialisation): // its hold has ended
	case s.hasSpareHolds(key):
		held := proto.CloneOf(c) // the decoder uses the memory of c again
		held.After = []string{spec.Initialisation}
		return s.hold(rec, key, held)
	}
	return s.storeNoStep(key, rec, c, req, effectSkipped)
}

// hasSpareHolds reports whether the shard has room to hold a step that has not asked for it. A source that waited for room would keep
// its own watermark, and so these holds, from moving. And steps with causes need room too.
func (s *Shard) hasSpareHolds(key Key) bool {
	return len(s.heldBy(key).all()) < MaxHeldOfOne/2 && s.heldCount < MaxHeld/2 && s.heldBytes < MaxHeldBytes/2
}

// sourcesAreBehind reports whether a held step of an identifier waits for a source that has not read as far as the step. Among
// contenders, only the earliest one counts.
func (s *Shard) sourcesAreBehind(key Key, h Horizon) bool {
	waits := func(st heldStep) bool {
		return st.awaitsSource() && h.Of(SpecKey{Namespace: key.Namespace, Name: st.cmd.GetObservation().GetSpec()}) < st.happened()
	}
	steps := s.heldBy(key).all()
	return slices.ContainsFunc(steps, waits) && !slices.ContainsFunc(steps, func(st heldStep) bool { return st.contends() && !waits(st) })
}

// happened returns when a held step has happened, at the latest.
func (st heldStep) happened() int64 {
	return min(st.at, cmp.Or(st.cmd.GetObservation().GetReading().GetCommitTime(), st.cmd.GetEventTime(), st.at))
}
