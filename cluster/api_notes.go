package cluster

import (
	"context"
	"time"

	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// LeadsCatalog reports whether this node leads the catalog.
func (n *Node) LeadsCatalog() bool {
	_, leading := n.catalog.group.Leading()
	return leading
}

// Now returns the time of the cluster, also while the clock of this node is off.
func (n *Node) Now() time.Time { return n.clock.Now() }

// AgreedTime returns the time of this node, and whether the other nodes agree with it so closely that the clocks of callers may be
// corrected by it.
func (n *Node) AgreedTime() (time.Time, bool) { return n.clock.Agreed() }

// Note returns what a leader of the catalog has kept under a name, nil if there is nothing.
func (n *Node) Note(name string) []byte { return n.catalog.machine.Note(name) }

// KeepNote keeps a value in the catalog for the next leaders. It fails unless this node leads the catalog.
func (n *Node) KeepNote(ctx context.Context, name string, value []byte) error {
	cmd := &statev1.Command{Principal: "spex/notes", Kind: &statev1.Command_KeepNote{KeepNote: &statev1.Note{Name: name, Value: value, Erasure: n.erasureKnownTo(ctx)}}}
	resp, err := n.catalog.proposeHere(ctx, cmd)
	if err != nil {
		return err
	}
	if e := refusal.FromDetail(resp.GetError()); e != nil {
		return e
	}
	return nil
}
