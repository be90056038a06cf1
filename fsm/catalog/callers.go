package catalog

import (
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Holder returns who holds the token or the certificate with this id, with the roles granted to it. It reports false for an unknown id.
func (c *Catalog) Holder(id string) (auth.Holder, bool) {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.holders.Get(id)
}

// Holders lists the holders of all tokens and certificates, in the order of their ids.
func (c *Catalog) Holders() []auth.Holder {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.holders.All()
}

// HoldersChanged returns the log index at which a token or the roles of a certificate last changed, or the index of the Raft snapshot that
// the catalog has loaded since. A caller that caches tokens and roles can tell by it when to read them again.
func (c *Catalog) HoldersChanged() uint64 {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.holdersChanged
}

// applyPutToken stores a new token for authentication, or the roles that are granted to a client certificate. principal is the caller who
// creates it. A repetition changes nothing.
func (c *Catalog) applyPutToken(p *statev1.PutToken, principal string) machine.Result {
	t := p.GetToken()
	if t.GetId() == "" {
		return machine.Refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the token has no id")
	}
	switch c.holders.Compare(t) {
	case sameHolder:
		return c.success(0, false)
	case otherHolder:
		return machine.Refuse(typesv1.Reason_REASON_REQUEST_ID_REUSED,
			"there is another token with the id %s: create the token again, to get another id", t.GetId())
	}
	if c.holders.Full(t.GetId(), c.machine.Now) {
		return machine.Refuse(typesv1.Reason_REASON_LIMIT_EXCEEDED,
			"the cluster has %d tokens, which is the limit: revoke tokens that nobody uses", MaxTokens)
	}
	t.CreatedAt, t.CreatedBy = c.machine.Now, principal
	c.holders.Set(t)
	c.holdersChanged = c.machine.Index
	return c.success(0, true)
}

// applyRevokeToken removes a token for authentication, or the roles that were granted to a client certificate. An unknown id changes
// nothing.
func (c *Catalog) applyRevokeToken(r *statev1.RevokeToken) machine.Result {
	existed := c.holders.Delete(r.GetId())
	if existed {
		c.holdersChanged = c.machine.Index
	}
	return c.success(0, existed)
}

// Changes lists up to limit records of the audit log for which the function wanted returns true, the newest first. The result more is set
// if further records match.
func (c *Catalog) Changes(limit int, wanted func(*Change) bool) (list []Change, more bool) {
	c.machine.Mu.RLock()
	log := c.changes
	c.machine.Mu.RUnlock()
	return log.Newest(limit, wanted)
}

// recordChange adds a record to the audit log if a user has changed something with the applied command cmd, and puts that record into the
// command's result res. Commands that a node sends by itself get no record.
func (c *Catalog) recordChange(cmd *statev1.Command, res machine.Result) {
	done, ok := res.Value.(*Result)
	if !ok || !done.Changed || c.machine.Level < feature.Callers {
		return
	}
	node, _ := c.nodes.Get(&statev1.Node{Id: cmd.GetSetNodeState().GetNode()})
	if change, ok := describeChange(cmd, changeDone{Version: done.Version, Added: done.Added, Removed: done.Removed, NodeName: node.GetName()}); ok {
		change.Time = time.Unix(0, c.machine.Now)
		c.changes.Add(change)
		done.Change = &change
	}
}
