package catalog

import (
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// MaxReviewed is how many transitions a person may accept into a model, or reject, with one request. An event in the history of a model
	// lists no more than that either.
	MaxReviewed = 100
	// MaxReviews is how many transitions people may have accepted or rejected in all, in the model of one version of a specification.
	MaxReviews = 10_000
	// MaxOwnerBytes bounds the length of an owner's name: of who answers for accepting or rejecting a transition, or for a deviation in
	// triage.
	MaxOwnerBytes = 256
	// MaxReasonBytes bounds the length of the reason that a person gives for accepting or rejecting a transition, and of the comment on a
	// triage decision.
	MaxReasonBytes = 1024
)

// transitionReview is a person's decision about a transition: accepted into the model, or rejected as wrong. The model has the transition
// exactly if it is accepted. Values are immutable.
type transitionReview struct {
	transition model.Transition
	accepted   bool
	// owner is who takes responsibility for the decision, and reason is why it was made. principal is the caller who sent it.
	owner, reason, principal string
	// reviewedAt is when the decision was made, in Unix nanoseconds.
	reviewedAt int64
	// expiresAt is when a temporary acceptance ends and its transition leaves the model, in Unix nanoseconds. 0 means never.
	expiresAt int64
}

// review returns a person's decision to accept the transition t into the model or to reject it, or nil if there is none.
func (m *specVersionModel) review(t model.Transition) *transitionReview {
	r, _ := m.reviews.Get(&transitionReview{transition: t})
	return r
}

// applyAccept records that a person accepts deviating transitions, and adds them to the model. An acceptance may have an expiry, at which
// its transition is removed. That holds even if the model had the transition before, since the newest acceptance counts. The API handler
// (api.Review) therefore leaves out transitions that the specification allows.
func (c *Catalog) applyAccept(a *statev1.AcceptDeviations, principal string) machine.Result {
	m, transitions, err := c.checkReview(a.GetSpec(), a.GetTransitions(), a.GetOwner(), a.GetReason())
	if err != nil {
		return machine.Result{Err: err}
	}
	switch m.mode {
	case typesv1.ModelMode_MODEL_MODE_ABSENT:
		return machine.Refuse(typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND, "the specification %q has no model: import one first", m.key.Name)
	case typesv1.ModelMode_MODEL_MODE_SEALING:
		return machine.Refuse(typesv1.Reason_REASON_MODEL_MODE, "the model of %q is being sealed: wait until the seal has ended", m.key.Name)
	}
	var novel, changed []model.Transition
	for _, t := range transitions {
		_, known := m.content.Get(t)
		switch r := m.review(t); {
		case !known:
			novel, changed = append(novel, t), append(changed, t)
		case r == nil && c.machine.Level < feature.Answers:
		case r == nil || r.owner != a.GetOwner() || r.reason != a.GetReason() || r.expiresAt != a.GetExpiresAt():
			changed = append(changed, t)
		}
	}
	switch {
	case len(changed) == 0:
		return c.success(m.version, false)
	case a.GetExpiresAt() != 0 && a.GetExpiresAt() <= c.machine.Now:
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT,
			"the acceptance would end at %s, which has passed", time.Unix(0, a.GetExpiresAt()).UTC().Format(time.RFC3339))
	case a.GetIfVersion() != 0 && a.GetIfVersion() != m.version:
		return machine.Refuse(typesv1.Reason_REASON_MODEL_CHANGED,
			"the model of %q is at version %d, but the acceptance was checked with version %d: send the request again",
			m.key.Name, m.version, a.GetIfVersion())
	case m.content.Len()+len(novel) > spec.MaxModelTransitions:
		return machine.Refuse(typesv1.Reason_REASON_MODEL_LIMIT,
			"with %d more transitions the model would be above the limit of %d", len(novel), spec.MaxModelTransitions)
	}
	if len(novel) > 0 {
		m.version++
		m.renewRevision()
	}
	for _, t := range novel {
		m.addTransition(t, m.version)
	}
	for _, t := range changed {
		m.reviews.Set(&transitionReview{
			transition: t,
			accepted:   true,
			owner:      a.GetOwner(),
			reason:     a.GetReason(),
			principal:  principal,
			reviewedAt: c.machine.Now,
			expiresAt:  a.GetExpiresAt(),
		})
	}
	m.recount()
	c.addModelEvent(m, &statev1.ModelEvent{
		Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_ACCEPTED, Added: uint32(len(novel)), Principal: principal,
		Owner: a.GetOwner(), Reason: a.GetReason(), ExpiresAt: a.GetExpiresAt(), Transitions: transitionProtos(changed),
	})
	return machine.Result{Value: &Result{Index: c.machine.Index, Version: m.version, Changed: true, Added: len(novel)}}
}

// applyReject records that a person rejects transitions as wrong. It refuses a transition that the model has. The catalog need not have a
// deviation with the transition: a shard may not have reported the deviation yet.
func (c *Catalog) applyReject(r *statev1.RejectDeviations, principal string) machine.Result {
	m, transitions, err := c.checkReview(r.GetSpec(), r.GetTransitions(), r.GetOwner(), r.GetReason())
	if err != nil {
		return machine.Result{Err: err}
	}
	for _, t := range transitions {
		if _, known := m.content.Get(t); known {
			return machine.Refuse(typesv1.Reason_REASON_DEVIATION_NOT_FOUND, "%s cannot be rejected: the model of %q has this transition", t, m.key.Name)
		}
	}
	var changed []model.Transition
	for _, t := range transitions {
		if old := m.review(t); old == nil || old.owner != r.GetOwner() || old.reason != r.GetReason() {
			changed = append(changed, t)
			m.reviews.Set(&transitionReview{transition: t, owner: r.GetOwner(), reason: r.GetReason(), principal: principal, reviewedAt: c.machine.Now})
		}
	}
	if len(changed) == 0 {
		return c.success(m.version, false)
	}
	m.recount()
	c.addModelEvent(m, &statev1.ModelEvent{
		Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_REJECTED, Principal: principal,
		Owner: r.GetOwner(), Reason: r.GetReason(), Transitions: transitionProtos(changed),
	})
	return c.success(m.version, true)
}

// checkReview validates a request to accept or reject transitions: the version of the specification exists, an owner and a reason are
// given, and neither these texts nor the number of transitions or of stored reviews is too large. It returns the version's model, and the
// transitions without repetitions.
func (c *Catalog) checkReview(key *statev1.SpecKey, list []*typesv1.Transition, owner, reason string) (*specVersionModel, []model.Transition, *refusal.Error) {
	m, ok := c.models.Get(&specVersionModel{key: machine.SpecKeyOf(key)})
	switch {
	case !ok:
		return nil, nil, refusal.Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND,
			"there is no version %d of the specification %q", key.GetVersion(), key.GetName())
	case len(list) == 0:
		return nil, nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "no transition is given")
	case owner == "" || reason == "":
		return nil, nil, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "a review needs an owner and a reason")
	case len(list) > MaxReviewed:
		return nil, nil, refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "%d transitions are above the limit of %d for one review", len(list), MaxReviewed)
	case len(owner) > MaxOwnerBytes || len(reason) > MaxReasonBytes:
		return nil, nil, refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED,
			"the owner may have at most %d bytes, and the reason at most %d", MaxOwnerBytes, MaxReasonBytes)
	}
	transitions := make([]model.Transition, len(list))
	for i, t := range list {
		transitions[i] = machine.TransitionOf(t)
	}
	transitions = model.Union(transitions)
	fresh := 0
	for _, t := range transitions {
		if m.review(t) == nil {
			fresh++
		}
	}
	if m.reviews.Len()+fresh > MaxReviews {
		return nil, nil, refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED,
			"%d more reviews would exceed the limit of %d for version %d of %q: import transitions that should stay in the model, instead of accepting them",
			fresh, MaxReviews, key.GetVersion(), key.GetName())
	}
	return m, transitions, nil
}

// applyWithdrawAcceptances removes from a model the transitions that a person had accepted only until a time that has passed. A model that
// is being sealed keeps them until the seal has ended.
func (c *Catalog) applyWithdrawAcceptances(w *statev1.WithdrawAcceptances, principal string) machine.Result {
	m, ok := c.models.Get(&specVersionModel{key: machine.SpecKeyOf(w.GetSpec())})
	if !ok {
		return machine.Refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND,
			"there is no version %d of the specification %q", w.GetSpec().GetVersion(), w.GetSpec().GetName())
	}
	if m.mode == typesv1.ModelMode_MODEL_MODE_SEALING || m.nextExpiry == 0 || m.nextExpiry >= c.machine.Now {
		return c.success(m.version, false)
	}
	event := &statev1.ModelEvent{Kind: typesv1.ModelEventKind_MODEL_EVENT_KIND_WITHDRAWN, Principal: principal}
	var expired []model.Transition
	m.reviews.Scan(func(r *transitionReview) bool {
		if r.expiresAt == 0 || r.expiresAt >= c.machine.Now {
			return true
		}
		if len(expired) == 0 {
			event.Owner, event.Reason = r.owner, r.reason
		} else if event.Owner != r.owner || event.Reason != r.reason {
			event.Owner, event.Reason = "", ""
		}
		expired = append(expired, r.transition)
		return true
	})
	m.version++
	m.renewRevision()
	m.removeTransitions(expired, m.version)
	event.Removed, event.Transitions = uint32(len(expired)), transitionProtos(expired[:min(len(expired), MaxReviewed)])
	c.addModelEvent(m, event)
	return c.success(m.version, true)
}

func transitionProtos(list []model.Transition) []*typesv1.Transition {
	protos := make([]*typesv1.Transition, len(list))
	for i, t := range list {
		protos[i] = machine.TransitionProto(t)
	}
	return protos
}

// recount computes the model's summary of people's reviews anew: how many deviations nobody has accepted or rejected, how many transitions
// are accepted, and when the next temporary acceptance ends.
func (m *specVersionModel) recount() {
	m.unreviewed, m.accepted, m.nextExpiry = m.deviations.Len(), 0, 0
	m.reviews.Scan(func(r *transitionReview) bool {
		if r.accepted {
			m.accepted++
		}
		if _, deviated := m.deviations.Get(&machine.DeviationStats{T: r.transition}); deviated {
			m.unreviewed--
		}
		if r.expiresAt != 0 && (m.nextExpiry == 0 || r.expiresAt < m.nextExpiry) {
			m.nextExpiry = r.expiresAt
		}
		return true
	})
}

// acceptances lists, sorted, the transitions that people have accepted into the model.
func (m *specVersionModel) acceptances() (list []*typesv1.Transition) {
	m.reviews.Scan(func(r *transitionReview) bool {
		if r.accepted {
			list = append(list, machine.TransitionProto(r.transition))
		}
		return true
	})
	return list
}

// ReviewView is a person's decision to accept a transition into a model, or to reject it, as readers of the catalog get it.
type ReviewView struct {
	Spec       machine.SpecKey
	Transition model.Transition
	Accepted   bool
	// Owner is who takes responsibility for the decision, and Reason is why it was made. Principal is the authenticated caller who sent the
	// decision, and At is when.
	Owner, Reason, Principal string
	At                       time.Time
	// ExpiresAt is when a temporary acceptance ends and its transition leaves the model. Zero means never.
	ExpiresAt time.Time
}

func (r *transitionReview) view(key machine.SpecKey) ReviewView {
	v := ReviewView{
		Spec:       key,
		Transition: r.transition,
		Accepted:   r.accepted,
		Owner:      r.owner,
		Reason:     r.reason,
		Principal:  r.principal,
		At:         time.Unix(0, r.reviewedAt),
	}
	if r.expiresAt != 0 {
		v.ExpiresAt = time.Unix(0, r.expiresAt)
	}
	return v
}

// Review returns a person's decision to accept or reject a transition in the model of one version of a specification, and false if there is
// none.
func (c *Catalog) Review(key machine.SpecKey, t model.Transition) (ReviewView, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	m, ok := c.models.Get(&specVersionModel{key: key})
	if !ok {
		return ReviewView{}, false
	}
	r := m.review(t)
	if r == nil {
		return ReviewView{}, false
	}
	return r.view(key), true
}

// Deviated reports whether the catalog lists the transition t as a deviation from one version of a specification: a shard has reported it,
// and it has not become a regular part of the model since.
func (c *Catalog) Deviated(key machine.SpecKey, t model.Transition) bool {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	m, ok := c.models.Get(&specVersionModel{key: key})
	if !ok {
		return false
	}
	_, ok = m.deviations.Get(&machine.DeviationStats{T: t})
	return ok
}

// Acceptances lists up to limit of people's decisions to accept a transition into the model of one version of a specification, sorted by
// transition. For paging, the parameter after is the last transition of the previous page, or nil for the first page.
func (c *Catalog) Acceptances(key machine.SpecKey, after *typesv1.Transition, limit int) (list []*statev1.ReviewRecord) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	if m, ok := c.models.Get(&specVersionModel{key: key}); ok {
		first := machine.TransitionOf(after)
		m.reviews.Ascend(&transitionReview{transition: first}, func(r *transitionReview) bool {
			if r.accepted && r.transition != first {
				list = append(list, r.record())
			}
			return len(list) < limit
		})
	}
	return list
}

// record returns the review as the protobuf message that snapshots of the catalog store, and that lists of acceptances return.
func (r *transitionReview) record() *statev1.ReviewRecord {
	return &statev1.ReviewRecord{
		Transition: machine.TransitionProto(r.transition), Accepted: r.accepted, Owner: r.owner, Reason: r.reason,
		Principal: r.principal, Time: r.reviewedAt, ExpiresAt: r.expiresAt,
	}
}
