package fsm

import (
	"slices"
	"time"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// lossPage is how many instances of a specification one page looks at.
	lossPage = 1000
	// lossSkew is how far the clock of a shard may be behind those that have dated a loss.
	lossSkew = 5 * time.Minute
)

// LossSearch finds the commands that apply a loss of commits to a shard. It holds the lock of its shard only briefly.
type LossSearch struct {
	shard     *Shard
	namespace string
	loss      commitLoss
}

// SearchLoss returns the search among some specifications of a namespace. None means all.
func (s *Shard) SearchLoss(namespace string, specs []string, loss *typesv1.CommitLoss) LossSearch {
	return LossSearch{s, namespace, commitLoss{loss, specs}}
}

// Keep returns the command that exempts the step of a row from the loss, or nil if none is needed.
func (x LossSearch) Keep(id, requestID string) (cmd *statev1.Command) {
	key := Key{x.namespace, id}
	x.shard.withReadLock(func() {
		if x.shard.checkOwned(key) == nil && (x.concerns(x.shard.records.peek(key)) || x.concernsHeld(x.shard.heldBy(key))) {
			cmd = x.command(key, requestID)
		}
	})
	return cmd
}

// Page returns the commands for the identifiers after one. Unless last is empty, the search must go on after it.
func (x LossSearch) Page(after string) (cmds []*statev1.Command, last string) {
	specs := x.loss.specs
	if len(specs) == 0 {
		specs = specScope{""}
	}
	for _, name := range specs {
		q := instanceSearch{namespace: x.namespace, spec: name, only: Only{Since: x.since()}, after: listCursor{id: after}, limit: lossPage}
		var cutAt *listCursor
		end, more := x.shard.find(q, func(hits []searchHit) {
			bytes := 0
			for i, h := range hits {
				if bytes >= x.shard.records.limits.bytes {
					cutAt = &hits[i-1].listCursor
					return
				}
				rec := x.shard.records.recordOf(h.cacheEntry)
				if x.concerns(rec) {
					cmds = append(cmds, x.command(h.key, ""))
				}
				if rec != nil && hasSegments(rec) { // find has counted only the head
					bytes += viewBytes(rec)
				}
			}
		})
		if cutAt != nil {
			end, more = *cutAt, true
		}
		if more && (last == "" || end.id < last) {
			last = end.id
		}
	}
	return cmds, last
}

// Held returns the commands for the identifiers with held steps. Apply them first, since such a step may be stored at any time.
func (x LossSearch) Held() (cmds []*statev1.Command) {
	x.shard.withReadLock(func() {
		x.shard.held.Ascend(&heldSteps{key: Key{Namespace: x.namespace}}, func(h *heldSteps) bool {
			if h.key.Namespace == x.namespace && x.concernsHeld(h) {
				cmds = append(cmds, x.command(h.key, ""))
			}
			return h.key.Namespace == x.namespace
		})
	})
	return cmds
}

// since returns a time before all steps in question were stored. A round tells nothing if a clock has been far ahead.
func (x LossSearch) since() time.Time {
	if unread := x.loss.GetUnread(); unread != nil {
		return time.Unix(0, unread.GetFrom()).Add(-lossSkew)
	}
	if x.loss.began() > x.loss.GetTime() {
		return time.Time{}
	}
	return time.Unix(0, x.loss.began()).Add(-lossSkew)
}

func (x LossSearch) concerns(rec *instanceRecord) bool {
	switch in := rec.instance(); {
	case in == nil:
		return false
	case x.loss.GetUnread() != nil:
		return len(x.loss.suspects(in)) > 0
	default:
		return slices.ContainsFunc(in.rounds.All(), x.loss.covers)
	}
}

func (x LossSearch) concernsHeld(h *heldSteps) bool {
	if x.loss.GetUnread() != nil {
		return slices.ContainsFunc(h.all(), x.loss.mayHaveBegun)
	}
	return slices.ContainsFunc(h.all(), x.loss.coversHeld)
}

func (x LossSearch) command(key Key, kept string) *statev1.Command {
	missingStep := &statev1.MarkLostCommit{Key: key.Proto(), Loss: x.loss.CommitLoss, Kept: kept, Specs: x.loss.specs}
	return &statev1.Command{Kind: &statev1.Command_MarkLostCommit{MarkLostCommit: missingStep}}
}
