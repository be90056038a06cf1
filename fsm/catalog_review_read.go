package fsm

import (
	"errors"
	"time"

	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// ReviewView is a person's decision about a transition.
type ReviewView struct {
	Spec                     SpecKey
	Transition               model.Transition
	Accepted                 bool
	Owner, Reason, Principal string
	At                       time.Time
	// ExpiresAt is when an acceptance ends; zero means never.
	ExpiresAt time.Time
}

func (r *transitionReview) view(key SpecKey) ReviewView {
	v := ReviewView{Spec: key, Transition: r.t, Accepted: r.accepted, Owner: r.owner, Reason: r.reason, Principal: r.principal, At: time.Unix(0, r.at)}
	if r.expiresAt != 0 {
		v.ExpiresAt = time.Unix(0, r.expiresAt)
	}
	return v
}

// Review returns the decision about a transition, if there is one.
func (c *Catalog) Review(key SpecKey, t model.Transition) (ReviewView, bool) {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	m, ok := c.models.Get(&versionModel{key: key})
	if !ok {
		return ReviewView{}, false
	}
	r := m.review(t)
	if r == nil {
		return ReviewView{}, false
	}
	return r.view(key), true
}

// Deviated reports whether a shard has handed over a deviation with the transition, and the model still does not
// have the transition.
func (c *Catalog) Deviated(key SpecKey, t model.Transition) bool {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	m, ok := c.models.Get(&versionModel{key: key})
	if !ok {
		return false
	}
	_, ok = m.deviations.Get(&deviationCount{t: t})
	return ok
}

// ModelHistory lists up to MaxModelEvents events of a model, oldest first. The caller must not change the slice
// or the events.
func (c *Catalog) ModelHistory(key SpecKey) ([]*statev1.ModelEvent, ModelStatus, bool) {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	m, ok := c.models.Get(&versionModel{key: key})
	if !ok {
		return nil, ModelStatus{}, false
	}
	return m.history, m.status(), true
}

// Acceptances lists up to limit acceptances of a model in the order of their transitions, after one of these unless that is nil.
func (c *Catalog) Acceptances(key SpecKey, after *typesv1.Transition, limit int) (list []*statev1.ReviewRecord) {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	if m, ok := c.models.Get(&versionModel{key: key}); ok {
		first := transitionOf(after)
		m.reviews.Ascend(&transitionReview{t: first}, func(r *transitionReview) bool {
			if r.accepted && r.t != first {
				list = append(list, r.record())
			}
			return len(list) < limit
		})
	}
	return list
}

func (r *transitionReview) record() *statev1.ReviewRecord {
	return &statev1.ReviewRecord{
		Transition: transitionProto(r.t), Accepted: r.accepted, Owner: r.owner, Reason: r.reason, Principal: r.principal, Time: r.at, ExpiresAt: r.expiresAt,
	}
}

func (m *versionModel) reviewRecords(emit func(*statev1.Record) error) error {
	if err := forEach(m.reviews, func(r *transitionReview) error {
		return emit(&statev1.Record{Kind: &statev1.Record_Review{Review: r.record()}})
	}); err != nil {
		return err
	}
	for _, e := range m.history {
		if err := emit(&statev1.Record{Kind: &statev1.Record_ModelEvent{ModelEvent: e}}); err != nil {
			return err
		}
	}
	return nil
}

func (b *catalogLoader) restoreReview(r *statev1.Record) error {
	if b.model == nil {
		return errors.New("a review or an event comes before its model")
	}
	if e := r.GetModelEvent(); e != nil {
		b.model.history = append(b.model.history, e)
		return nil
	}
	v := r.GetReview()
	b.model.reviews.Set(&transitionReview{
		t: transitionOf(v.GetTransition()), accepted: v.GetAccepted(), owner: v.GetOwner(), reason: v.GetReason(), principal: v.GetPrincipal(),
		at: v.GetTime(), expiresAt: v.GetExpiresAt(),
	})
	return nil
}
