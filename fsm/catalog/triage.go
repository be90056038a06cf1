package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/sorted"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// MaxDecisions is how many triage decisions the catalog keeps, one for each deviation whose state or owner somebody has set. The records of
// deleted specifications count too. Beyond it, the oldest decisions are evicted, or new ones are refused.
const MaxDecisions = 20_000

// triageDecisions has the newest triage decision about each deviation: its state, such as known or fixed, and its owner. The entries are
// ordered by namespace, specification and the id of the deviation. The messages are replaced, never changed.
//
// An entry with an empty id is no decision, but a deletion record, which says when its specification was last deleted. A decision counts
// only if it was made after that. For example, somebody marks a deviation of "order" as known, and "order" is then deleted and applied
// again. If the same deviation occurs, it is open.
type triageDecisions struct {
	sorted.Tree[*statev1.Decision]
}

func newDecisions() triageDecisions {
	return triageDecisions{machine.NewTree(func(a, b *statev1.Decision) bool {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Spec, b.Spec), cmp.Compare(a.Id, b.Id)) < 0
	})}
}

// applyMarkDeviations stores triage decisions about deviations, such as known or fixed. If the command has the flag Assign, it sets only
// their owners. It does not check that the deviations exist. Only shards know that, so the node that proposes the command has asked them.
func (c *Catalog) applyMarkDeviations(cmd *statev1.MarkDeviations, principal string) machine.Result {
	if c.machine.Level < feature.Triage {
		return machine.Result{Err: feature.Refusal("the state of a deviation needs", feature.Triage, c.machine.Level, feature.UpgradeAll)}
	}
	for _, d := range cmd.GetDecisions() {
		switch {
		case d.GetId() == "":
			return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "a decision names no deviation")
		case len(d.GetOwner()) > MaxOwnerBytes || len(d.GetNote()) > MaxReasonBytes:
			return machine.Refuse(typesv1.Reason_REASON_LIMIT_EXCEEDED,
				"the owner may have at most %d bytes, and the note at most %d", MaxOwnerBytes, MaxReasonBytes)
		}
	}
	if !c.decisions.evictOldest(cmd.GetDecisions(), c.machine.Now) {
		return machine.Refuse(typesv1.Reason_REASON_LIMIT_EXCEEDED,
			"the cluster has %d known deviations, which is the limit: mark some as fixed or open", MaxDecisions)
	}
	for _, d := range cmd.GetDecisions() {
		if cmd.GetAssign() {
			c.decisions.assign(d, principal, c.machine.Now)
		} else {
			c.decisions.decide(d, principal, c.machine.Now)
		}
	}
	return c.success(0, len(cmd.GetDecisions()) > 0)
}

// decide stores a copy of a triage decision, with the caller who made it and the time. If an owner was assigned to the deviation before,
// that owner stays, unless the new decision names another.
func (all triageDecisions) decide(d *statev1.Decision, principal string, now int64) {
	d = proto.CloneOf(d)
	d.Principal, d.Time = principal, now
	if old := all.current(d); old.GetAssignedTime() != 0 && cmp.Or(d.Owner, old.Owner) == old.Owner {
		d.Owner, d.AssignedBy, d.AssignedTime = old.Owner, old.AssignedBy, old.AssignedTime
	}
	all.Set(d)
}

// assign makes d.Owner the owner of the deviation that d names, and keeps the rest of the stored triage decision about it. If there was no
// decision, it stores one that says neither known nor fixed.
func (all triageDecisions) assign(d *statev1.Decision, principal string, now int64) {
	next := proto.CloneOf(all.current(d))
	if next == nil {
		next = &statev1.Decision{Namespace: d.Namespace, Spec: d.Spec, Id: d.Id, Time: now}
	}
	next.Owner, next.AssignedBy, next.AssignedTime = d.Owner, principal, now
	all.Set(next)
}

// current returns the stored decision about the deviation that d names, or nil if there was none since its specification was last deleted.
func (all triageDecisions) current(d *statev1.Decision) *statev1.Decision {
	old, _ := all.Get(d)
	deletion, _ := all.Get(&statev1.Decision{Namespace: d.Namespace, Spec: d.Spec})
	if old.GetTime() <= deletion.GetTime() {
		return nil
	}
	return old
}

// evictOldest removes the oldest triage decisions until the new ones, the parameter next, fit within MaxDecisions. The deviations of the
// removed ones count as open again. It never removes the record of a specification's deletion, nor a mark as known that is still valid at
// the time now. If there are too few others, it changes nothing and returns false.
func (all triageDecisions) evictOldest(next []*statev1.Decision, now int64) bool {
	if all.Len()+len(next) <= MaxDecisions {
		return true
	}
	after := all.Copy()
	for _, d := range next {
		after.Delete(d)
	}
	spare := slices.DeleteFunc(after.Items(), func(d *statev1.Decision) bool {
		return d.Id == "" || d.State == "known" && (d.Until == 0 || d.Until > now)
	})
	over := max(after.Len()+len(next)-MaxDecisions, 0)
	if over > len(spare) {
		return false
	}
	slices.SortStableFunc(spare, func(a, b *statev1.Decision) int { return cmp.Compare(a.Time, b.Time) })
	for _, d := range spare[:over] {
		all.Delete(d)
	}
	return true
}

// erase takes erased identifiers out of the comments that people wrote with their triage decisions.
func (all triageDecisions) erase(e machine.IdentifierEraser) {
	for _, d := range all.Items() {
		if d.Namespace == e.Namespace && e.EraseInText(d.Note) != d.Note {
			d = proto.CloneOf(d)
			d.Note = e.EraseInText(d.Note)
			all.Set(d)
		}
	}
}

// Decision returns the newest triage decision about the deviation with this id, or nil. For an empty id it instead returns a
// pseudo-decision whose time is when the specification was last deleted. The caller must not change the message.
func (c *Catalog) Decision(namespace, spec, id string) *statev1.Decision {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	d, _ := c.decisions.Get(&statev1.Decision{Namespace: namespace, Spec: spec, Id: id})
	return d
}

// FixedInReleases returns the ids of a namespace's deviations that were marked as fixed in a named release of a service, by specification.
func (c *Catalog) FixedInReleases(namespace string) map[string][]string {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	ids := map[string][]string{}
	c.decisions.Ascend(&statev1.Decision{Namespace: namespace}, func(d *statev1.Decision) bool {
		if d.Namespace == namespace && d.Release != "" {
			ids[d.Spec] = append(ids[d.Spec], d.Id)
		}
		return d.Namespace == namespace
	})
	return ids
}
