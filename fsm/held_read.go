package fsm

import (
	"time"

	"github.com/spexio/spex/internal/verdict/conformance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// heldViews lists the held steps of an identifier in the order in which they arrived.
func (s *Shard) heldViews(rec *instanceRecord, key Key) []*HeldView {
	h := s.heldBy(key)
	if h == nil {
		return nil
	}
	list := make([]*HeldView, len(h.steps))
	for i, st := range h.steps {
		list[i] = s.heldView(rec, st)
	}
	return list
}

// Held lists the held steps of an identifier in the order in which they arrived, even if no instance uses the
// identifier yet.
func (s *Shard) Held(key Key) []*HeldView { return s.HeldFor(key, nil) }

// Uninitialised lists up to limit identifiers of a namespace that no instance uses, and whose first held step arrived
// before the given time. The parameters after and through are the bounds of the list: each identifier is greater than
// after and, unless through is empty, not greater than through. Each view has only the key, the held steps, and the
// arrival of the first held step as CreatedAt and UpdatedAt.
func (s *Shard) Uninitialised(namespace, after, through string, before time.Time, limit int) (list []*InstanceView) {
	s.machine.mu.RLock()
	defer s.machine.mu.RUnlock()
	s.held.Ascend(&heldSteps{key: Key{Namespace: namespace, ID: after}}, func(h *heldSteps) bool {
		if h.key.Namespace != namespace || through != "" && h.key.ID > through || len(list) == limit {
			return false
		}
		first := time.Unix(0, h.steps[0].at)
		if h.key.ID == after || !first.Before(before) {
			return true
		}
		if rec := s.records.peek(h.key); rec == nil || rec.live == nil {
			list = append(list, &InstanceView{Key: h.key, CreatedAt: first, UpdatedAt: first, Conformance: conformance.Pending, Held: s.heldViews(rec, h.key)})
		}
		return true
	})
	return list
}

func (h *heldSteps) record() *statev1.Record {
	rec := &statev1.HeldRecord{Key: h.key.Proto()}
	for _, st := range h.steps {
		rec.Steps = append(rec.Steps, &statev1.HeldStepRecord{Step: st.cmd, Time: st.at, Until: st.until, Principal: st.principal})
	}
	return &statev1.Record{Kind: &statev1.Record_Held{Held: rec}}
}

func (b *shardLoader) restoreHeld(rec *statev1.HeldRecord) {
	steps := make([]heldStep, len(rec.GetSteps()))
	for i, st := range rec.GetSteps() {
		steps[i] = heldStep{cmd: st.GetStep(), at: st.GetTime(), until: st.GetUntil(), principal: st.GetPrincipal()}
	}
	b.shard.setHeld(KeyOf(rec.GetKey()), steps)
}
