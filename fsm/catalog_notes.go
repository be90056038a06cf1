package fsm

import (
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Note returns what a task of the catalog's leader has kept under a name, nil if there is nothing. The caller must not
// change it.
func (c *Catalog) Note(name string) []byte {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	return c.notes.Get(name)
}

func (c *Catalog) applyKeepNote(n *statev1.Note) Result {
	if c.overtaken(n.GetErasure()) {
		return refuse(typesv1.Reason_REASON_UNAVAILABLE, "the note %q is from before an erasure: read it again", n.GetName())
	}
	changed, err := c.notes.Keep(n)
	if err != nil {
		return Result{Err: err}
	}
	return c.done(0, changed)
}
