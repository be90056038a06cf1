package catalog

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// maxPendingErasures bounds the erasures that some shard has yet to confirm. The catalog refuses further ones.
	maxPendingErasures = 100
	// notificationsNoteName is the name under which the task that notifies users of deviations saves its state in the catalog. That state
	// is an encoded statev1.NotifyState.
	notificationsNoteName = "notifications"
)

// Erasures returns the number of the newest erasure that all shards have confirmed, and the later erasures, which some shard has yet to
// confirm, the oldest first. The caller must not change them.
func (c *Catalog) Erasures() (finished uint64, pending []*statev1.PendingErasure) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.machine.LastErasure.Number, c.erasures
}

// Erased returns the number of the newest erasure that the catalog has finished, and the index of the last entry of its log that may still
// name an erased instance. Nodes must purge the log up to that entry.
func (c *Catalog) Erased() machine.ErasureMark { return c.machine.Erased() }

// applyErase begins an erasure, which is pending until every shard has confirmed it. The erasure's number is above all earlier ones, and at
// least the time in Unix milliseconds: a catalog that was recovered from an outdated replica must not assign a number that the shards know
// already.
func (c *Catalog) applyErase(e *statev1.Erasure) machine.Result {
	last := c.machine.LastErasure.Number
	if n := len(c.erasures); n >= maxPendingErasures {
		return machine.Refuse(typesv1.Reason_REASON_LIMIT_EXCEEDED,
			"%d erasures wait for the shards %v, which is the limit: see `spex cluster status`, and try again when these shards have leaders",
			n, c.erasures[0].GetWaitingShards())
	} else if n > 0 {
		last = c.erasures[n-1].GetErasure().GetNumber()
	}
	next := &statev1.PendingErasure{Erasure: proto.CloneOf(e)}
	next.Erasure.Number = max(last+1, uint64(c.machine.Now/int64(time.Millisecond)))
	for i := range c.shards {
		next.WaitingShards = append(next.WaitingShards, i+1)
	}
	c.erasures = append(slices.Clip(c.erasures), next)
	return c.success(next.Erasure.Number, true)
}

// confirmErasures records that a shard has applied all erasures whose number is at most the parameter through, and finishes each erasure
// that all shards have then confirmed. It reports whether any erasure was waiting for this confirmation.
func (c *Catalog) confirmErasures(shard uint32, through uint64) (changed bool) {
	var left []*statev1.PendingErasure
	for _, p := range c.erasures {
		if i := slices.Index(p.GetWaitingShards(), shard); i >= 0 && p.GetErasure().GetNumber() <= through {
			p = &statev1.PendingErasure{Erasure: p.GetErasure(), WaitingShards: slices.Delete(slices.Clone(p.GetWaitingShards()), i, i+1)}
			changed = true
		}
		if len(p.GetWaitingShards()) == 0 {
			c.finishErasure(p.GetErasure())
		} else {
			left = append(left, p)
		}
	}
	c.erasures = left
	return changed
}

// finishErasure ends an erasure that all shards have confirmed. It removes the erased identifiers from what the catalog itself keeps:
// deviations, reviews, reports, triage, the audit log and the state of notifications.
func (c *Catalog) finishErasure(erasure *statev1.Erasure) {
	c.machine.LastErasure = machine.ErasureMark{Number: erasure.GetNumber(), Index: c.machine.Index}
	e := machine.NewEraser(erasure)
	for _, m := range c.models.Items() {
		if m.key.Namespace == e.Namespace {
			e.EraseInDeviations(m.deviations)
			eraseReviewReasons(e, m)
		}
	}
	e.EraseInReports(&c.reports)
	c.decisions.erase(e)
	c.changes.RewriteReasons(e.Namespace, e.EraseInText)
	c.eraseNotifications(e)
}

// eraseReviewReasons takes erased identifiers out of the free text in which people gave their reasons for accepting or rejecting
// transitions of the model m. It also does so in the model's history of such events.
func eraseReviewReasons(e machine.IdentifierEraser, m *specVersionModel) {
	for _, r := range m.reviews.Items() {
		if reason := e.EraseInText(r.reason); reason != r.reason {
			next := *r
			next.reason = reason
			m.reviews.Set(&next)
		}
	}
	m.history = slices.Clone(m.history)
	for i, event := range m.history {
		if reason := e.EraseInText(event.GetReason()); reason != event.GetReason() {
			m.history[i] = proto.CloneOf(event)
			m.history[i].Reason = reason
		}
	}
}

// eraseNotifications takes erased identifiers out of the state that the task which sends notifications saves in the catalog. That cannot be
// left to the task, which may not run any longer. If the rewritten state exceeds the size limit of a note, all of it is deleted.
func (c *Catalog) eraseNotifications(e machine.IdentifierEraser) {
	state := &statev1.NotifyState{}
	if proto.Unmarshal(c.notes.Get(notificationsNoteName), state) != nil {
		return
	}
	for _, t := range state.GetTopics() {
		// A topic is a recurring fault that users are notified of. One without a namespace sums up other topics, of any namespace.
		if t.GetNamespace() != e.Namespace && t.GetNamespace() != "" {
			continue
		}
		for _, seen := range []*statev1.Seen{t.GetSeen(), t.GetMessage().GetSeen()} {
			if e.HasID(seen.GetLastInstance()) {
				seen.LastInstance, seen.Finding = machine.ErasedID, ""
			} else if seen != nil && (e.IsQuotedIn(seen.Finding) || e.Ended && t.GetRule() != "") {
				// An erasure may cover the values of all ended instances. Only shards know which these are, so every rule's text goes.
				seen.Finding = ""
			}
		}
		if e.IsQuotedIn(t.GetExplanation()) {
			t.Explanation = ""
		}
	}
	value, _ := proto.MarshalOptions{Deterministic: true}.Marshal(state) // a message that was decoded can be encoded
	if _, tooLarge := c.notes.Keep(&statev1.Note{Name: notificationsNoteName, Value: value}); tooLarge != nil {
		_, _ = c.notes.Keep(&statev1.Note{Name: notificationsNoteName}) // storing an empty note deletes it, and never fails
	}
}

// checkOvertakenByErasure reports whether an erasure has finished since the command that is being applied was made. The parameter known is
// the number of the newest erasure that the command's author knew. Such a command may name an erased instance, so the method then also
// records that the nodes must purge the catalog's log up to the current entry.
func (c *Catalog) checkOvertakenByErasure(known uint64) bool {
	if known >= c.machine.LastErasure.Number {
		return false
	}
	c.machine.LastErasure.Index = c.machine.Index
	return true
}
