package fsm

import (
	"slices"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// beginReingest decides what a re-ingest does with an identifier that sources have told of before, if c is the re-ingest's first step for
// it. Otherwise it returns nil.
//
// If the re-ingest can bring back all steps of the instance, beginReingest replaces the instance: it withdraws its findings, ends it, and
// clears the identifier's record, so that all records of the source are judged anew. If not, the instance stays as it is. The result tells
// spex ingest which of the two has happened. rec may be nil.
func (s *Shard) beginReingest(rec *judge.InstanceRecord, c *statev1.Step) *typesv1.ReadingResult {
	o := c.GetObservation()
	again := o.GetReading().GetAgain()
	if again == 0 || o.GetPosition() == nil || rec == nil || rec.Positions == nil ||
		slices.ContainsFunc(rec.Positions.List, func(p positions.SourcePosition) bool { return p.Read.GetAgain() >= again }) {
		return nil
	}
	// The identifier may have been erased, and have come back with a later record of the source. To replace its instance would then bring
	// back the erased steps.
	mayRevive := s.machine.Level >= feature.ReadAgain && !beganAtPosition(rec, o.GetPosition()) && s.highWaterMarks.mayBeErased(rec.Key, c)
	if !hasOnlyStepsOf(rec, o) || !beginsWithinReingest(rec, c) || mayRevive {
		s.editPosition(rec, len(rec.Positions.List)-1, func(read *statev1.ReadRecord) { read.Again, read.Anew = again, false })
		own, known := rec.Positions.Find(o.GetPosition().GetSource())
		return &typesv1.ReadingResult{Kept: known && own.Covers(positions.OfObservation(o, "", 0)) || effectIfHadElsewhere(rec, c) != 0}
	}
	res := &typesv1.ReadingResult{ReplacedUntil: latestEventTime(rec, o.GetPosition().GetSource())}
	for _, p := range rec.Positions.List {
		res.Replaced = append(res.Replaced, p.Proto())
		s.outcomes.withdrawOutOfOrder(rec.Key.Namespace, p)
	}
	var others []heldStep
	for _, st := range s.heldStepsOf(rec.Key).all() {
		foreign := s.machine.Level >= feature.HeldApart && !st.isAccessibleTo(rec, c.GetSpecs())
		comesAgain := positions.SameMapping(st.cmd.GetObservation().GetPosition().GetSource(), o.GetPosition().GetSource())
		if foreign || s.machine.Level >= feature.HeldCounted && !comesAgain {
			others = append(others, st)
		} else {
			s.outcomes.countRemoved(st, ledger.Repeated)
		}
	}
	if s.machine.Level >= feature.ReadAgain && rec.Live != nil {
		s.judge.WithdrawBeforeReingest(rec, c)
	}
	s.editRecord(rec.Key, rec, func(rec *judge.InstanceRecord) {
		if rec.Live != nil {
			s.endInstance(rec)
		}
		*rec = judge.InstanceRecord{Key: rec.Key, Incarnation: rec.Incarnation, Spec: rec.Spec, CacheEntry: rec.CacheEntry}
	})
	s.setHeld(rec.Key, others)
	return res
}

// hasOnlyStepsOf reports whether all steps of the identifier of r have come through the same mapping as the observation o, and none from a
// program or another mapping. r must have positions.
func hasOnlyStepsOf(r *judge.InstanceRecord, o *statev1.Observation) bool {
	for i := range r.Window.Len() {
		if e := r.Window.At(i); e.Kind == requests.Init || e.Kind == requests.Mock {
			return false
		}
	}
	return !slices.ContainsFunc(r.Positions.List, func(p positions.SourcePosition) bool {
		return p.Read.GetShared() || !positions.SameMapping(p.Source, o.GetPosition().GetSource())
	})
}

// beganAtPosition reports whether p is the position of the first record of its source that was about the identifier of r.
func beganAtPosition(r *judge.InstanceRecord, p *typesv1.Position) bool {
	own, known := r.Positions.Find(p.GetSource())
	return known && own.Read.GetFirst() == p.GetMajor()
}

// beginsWithinReingest reports whether the re-ingest that has sent c has begun to read at or before the source's first record about the
// identifier of r, and so will bring all records about it again.
func beginsWithinReingest(r *judge.InstanceRecord, c *statev1.Step) bool {
	o, at := c.GetObservation(), c.GetEventTime()
	own, known := r.Positions.Find(o.GetPosition().GetSource())
	only := known && len(r.Positions.List) == 1
	if (own.Read.GetOpened() || only && own.Read.GetMapping() == 0) && o.GetReading().GetFrom() <= own.Read.GetFirst() {
		return true
	}
	in := r.Live
	if in == nil {
		return known && own.Covers(positions.OfObservation(o, "", 0)) || at != 0 && at <= latestEventTime(r, o.GetPosition().GetSource())
	}
	for seq := uint64(1); seq <= 2 && in.History.Has(1) && in.History.Has(seq); seq++ { // one record may give steps 1 and 2
		st := in.History.At(seq)
		same := (c.GetAction() == "" || c.GetAction() == st.T.Action || in.Adopted && seq == 1) && (c.GetToState() == "" || c.GetToState() == st.T.To)
		if seq == 1 && at != 0 && at < st.EventTime || same && at == st.EventTime && at == in.History.At(1).EventTime && (at != 0 || only && !own.Global) {
			return true
		}
	}
	return false
}

// flagSharedWithService records that an instance which has steps from a source has also taken a step without a position, as from a service.
// No re-ingest replaces such an instance, since it could not bring that step back.
func (s *Shard) flagSharedWithService(key machine.Key) {
	rec := s.loadRecord(key)
	if last := len(rec.Positions.All()) - 1; last >= 0 && !rec.Positions.List[last].Read.GetShared() {
		s.editPosition(rec, last, func(read *statev1.ReadRecord) { read.Shared = true })
	}
}
