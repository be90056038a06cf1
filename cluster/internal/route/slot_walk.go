package route

import (
	"context"
	"slices"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	"github.com/spexio/spex/ring"
)

// Walk takes a paged call through all slots, each in the order of the ids. It keeps to the shards that the cluster
// had at the first page, so a split moves no slot from before its place to behind it, or back. The shards that came
// from one of these follow it directly, each from the id at which the split found the walk.
type Walk struct {
	router *Router
	// shards has the slots of each shard at the first page.
	shards []machine.Slots
	// unsplit is set if these are the shards with which the cluster was formed.
	unsplit bool
	place   walkPlace
}

// walkPlace is what a page token holds.
type walkPlace struct {
	// shards is the number of shards at the first page; 0 stands for those with which the cluster was formed.
	shards uint32
	// shard is the one of these at which the walk is.
	shard uint32
	// pieces is what remains of its slots, in their order.
	pieces []walkPiece
}

// walkPiece is a range of slots whose instances up to an id are done.
type walkPiece struct {
	Part
	after string
}

// BeginWalk begins a walk at a page token, which may be empty.
func (r *Router) BeginWalk(ctx context.Context, token string) (*Walk, error) {
	layout := r.node.Catalog.Layout()
	if len(layout.Slots) == 0 {
		return nil, unavailable("this node does not have the catalog yet: try again, or ask another node")
	}
	place, ok := walkPlace{shards: uint32(len(layout.Slots)), shard: 1}, true
	if token != "" {
		place, ok = parseWalkToken(token)
	}
	if ok && !place.knownIn(layout) { // a node that knows of a later split may have made the token
		if err := r.node.Refresh(ctx); err != nil {
			return nil, err
		}
		layout = r.node.Catalog.Layout()
	}
	if !ok || !place.knownIn(layout) {
		return nil, api.BadPageToken()
	}
	w := &Walk{router: r}
	if !w.resume(layout, place) {
		return nil, api.BadPageToken()
	}
	return w, nil
}

// knownIn reports whether a layout has all the shards that the place names.
func (p walkPlace) knownIn(layout catalog.Layout) bool {
	known := uint32(len(layout.Slots))
	unknown := func(piece walkPiece) bool { return piece.Shard > max(known, layout.Splitting.GetChild()) }
	return p.shards <= known && !slices.ContainsFunc(p.pieces, unknown)
}

// resume puts the walk at a place, and reports whether a walk can have come there.
func (w *Walk) resume(layout catalog.Layout, p walkPlace) bool {
	formed := uint32(len(layout.Slots) - len(layout.Splits))
	if p.shards == 0 {
		p.shards = formed
	}
	if p.shards < formed || p.shard == 0 || p.shard > p.shards {
		return false
	}
	w.shards, w.unsplit, w.place = slices.Clone(layout.Slots[:p.shards]), p.shards == formed, p
	for _, s := range layout.Splits[p.shards-formed:] {
		if s.GetParent() <= p.shards {
			own := &w.shards[s.GetParent()-1]
			own.End = max(own.End, s.GetEnd())
		}
	}
	if len(p.pieces) == 0 {
		w.enter(p.shard)
	}
	// A token has the first slot of each piece; 0 stands for that of the shard.
	whole := w.shards[p.shard-1]
	for i, end := len(p.pieces)-1, whole.End; i >= 0; i-- {
		slots := &p.pieces[i].slots
		if slots.First == 0 {
			slots.First = whole.First
		}
		if slots.First < whole.First || slots.First >= end || p.pieces[i].Shard == 0 || p.pieces[i].Shard > ring.MaxShards {
			return false
		}
		slots.End, end = end, slots.First
	}
	return true
}

// enter puts the walk at the beginning of a shard, or at its end if there is no such shard.
func (w *Walk) enter(shard uint32) {
	w.place.shard, w.place.pieces = shard, nil
	if int(shard) <= len(w.shards) {
		w.place.pieces = []walkPiece{{Part: Part{Shard: shard, slots: w.shards[shard-1]}}}
	}
}

func (w *Walk) Done() bool { return len(w.place.pieces) == 0 }

// Shard returns the shard that ask sends to.
func (w *Walk) Shard() uint32 { return w.place.pieces[0].Shard }

// After returns the id after which that shard is to go on.
func (w *Walk) After() string { return w.place.pieces[0].after }

// Ask sends a request for the next page of a shard. After a response the caller calls advance. After an error the walk
// has left the shard.
func (w *Walk) Ask(ctx context.Context, stale bool, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	asked := w.place.pieces[0].Part
	resp, covered, rest, err := w.router.onSlots(ctx, asked, stale, req)
	if err != nil {
		w.divide(asked.slots, w.router.partsOf(asked.slots)[1:]) // the shards that came from it may answer
		w.Advance("")
		return nil, err
	}
	w.divide(covered, rest)
	return resp, nil
}

// divide leaves the first piece only some of its slots. The others are done up to the same id.
func (w *Walk) divide(kept machine.Slots, rest []Part) {
	w.place.pieces[0].slots = kept
	for i, p := range rest {
		w.place.pieces = slices.Insert(w.place.pieces, 1+i, walkPiece{p, w.After()})
	}
}

// Advance notes the id up to which the shard that was asked is done; "" means to its end.
func (w *Walk) Advance(after string) {
	if w.place.pieces[0].after = after; after != "" {
		return
	}
	if w.place.pieces = w.place.pieces[1:]; w.Done() {
		w.enter(w.place.shard + 1)
	}
}

// Token returns the page token with which the walk goes on, and "" at its end.
func (w *Walk) Token() string {
	switch p := w.place; {
	case w.Done():
		return ""
	case w.unsplit && p.pieces[0].slots == w.shards[p.shard-1]: // the short form
		return shardToken(p.shard, w.After())
	}
	return w.place.token()
}
