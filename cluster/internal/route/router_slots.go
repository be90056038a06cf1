package route

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/sys/panics"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The catalog of a router may be behind a split, or have no majority to publish one. So the catalog only says whom to ask
// first. The shards know what they own, and name the shards that they gave the rest to.

// onOwner calls f with the shard of an identifier, and again while f finds that a split has moved the identifier. That ends,
// since a child has a higher id than its parent.
func (r *Router) onOwner(key machine.Key, f func(shard uint32) error) error {
	id, err := r.ShardOf(key.Namespace, key.ID)
	if err != nil {
		return err
	}
	for certain := true; ; {
		err := f(id)
		e := api.ErrorOf(err)
		switch {
		case e != nil && e.MovedTo != 0:
			r.NoteChild(id, e.MovedTo)
			id, certain = e.MovedTo, certain && e.NotApplied
		case certain:
			return err
		default:
			return MaybeApplied(err)
		}
	}
}

// OnInstance has the shard of an identifier respond to a request: any replica to a stale read, and else the leader.
func (r *Router) OnInstance(ctx context.Context, key machine.Key, stale bool, req *peerv1.ForwardRequest) (resp *peerv1.ForwardResponse, err error) {
	err = r.onOwner(key, func(id uint32) (err error) {
		resp, err = r.ask(ctx, id, stale, req)
		req = &peerv1.ForwardRequest{Refused: req.Refused, Request: req.Request} // an abandoned attempt may still be reading req
		return err
	})
	return resp, err
}

func (r *Router) ask(ctx context.Context, id uint32, stale bool, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	if EffectOf(req) == Reads {
		return r.read(ctx, id, stale, req)
	}
	return r.OnShard(ctx, id, req)
}

// NoteChild remembers that a shard has named another as its child.
func (r *Router) NoteChild(parent, child uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.parents[child] = parent
}

// replicasOf returns the nodes that hold a shard. A child that the catalog here does not know yet began on those of its parent.
func (r *Router) replicasOf(id uint32) []string {
	for id != 0 {
		if p := r.node.Catalog.Placement(id); p != nil {
			return p.GetReplicas()
		}
		r.mu.Lock()
		id = r.parents[id]
		r.mu.Unlock()
	}
	return nil
}

// Part is slots, and the shard to ask about them.
type Part struct {
	Shard uint32
	slots machine.Slots
}

// parts returns all slots as the catalog here divides them, by shard id. It returns nil without a catalog.
func (r *Router) parts() (list []Part) {
	for i, slots := range r.node.Catalog.Layout().Slots {
		list = append(list, Part{uint32(i + 1), slots})
	}
	return list
}

// partsOf returns some slots as the catalog here divides them, in their order.
func (r *Router) partsOf(slots machine.Slots) []Part { return within(r.parts(), slots) }

// within cuts parts down to some slots, and sorts them by slot.
func within(parts []Part, slots machine.Slots) (list []Part) {
	for _, p := range parts {
		if p.slots = p.slots.Overlap(slots); p.slots.Len() > 0 {
			list = append(list, p)
		}
	}
	slices.SortFunc(list, func(a, b Part) int { return cmp.Compare(a.slots.First, b.slots.First) })
	return list
}

// onSlots has a shard respond to a request about all instances of a part. The response is about exactly the slots covered.
// rest has the others, which splits have moved, in their order. If that is all of them, the response is empty. After a write,
// some of the work in rest may be done. The caller must not use req again.
func (r *Router) onSlots(ctx context.Context, p Part, stale bool, req *peerv1.ForwardRequest) (resp *peerv1.ForwardResponse, covered machine.Slots, rest []Part, err error) {
	req.Slots = &peerv1.SlotSpan{First: p.slots.First, End: p.slots.End}
	if resp, err = r.ask(ctx, p.Shard, stale, req); err != nil {
		return nil, machine.Slots{}, nil, err
	}
	for _, s := range resp.GetSplits() {
		r.NoteChild(p.Shard, s.GetChild())
		rest = append(rest, Part{s.GetChild(), machine.ChildSlots(s)})
	}
	if covered, rest = p.slots, within(rest, p.slots); len(rest) > 0 {
		covered.End = rest[0].slots.First
	}
	return resp, covered, rest, nil
}

// PartAnswer is the response about a part, or why there is none.
type PartAnswer struct {
	Part
	Resp *peerv1.ForwardResponse
	Err  error
}

// OnAll asks all shards concurrently, also those that the catalog here does not know yet. Each slot is in exactly one of the
// answers, which are sorted by shard. request returns a new message each time. OnAll returns nil without a catalog.
func (r *Router) OnAll(ctx context.Context, stale bool, request func() *peerv1.ForwardRequest) []PartAnswer {
	return r.NewRounds().OnAll(ctx, stale, request)
}

// Rounds is for a call that asks all shards several times. A shard that has failed is not asked again, since waiting for it in each
// round would use up the time of the call. It is safe for concurrent use.
type Rounds struct {
	router *Router
	// failed has the error of each such shard.
	failed sync.Map
}

// NewRounds returns the Rounds for one call.
func (r *Router) NewRounds() *Rounds { return &Rounds{router: r} }

func (r *Rounds) onSlots(ctx context.Context, p Part, stale bool, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, machine.Slots, []Part, error) {
	if earlier, failed := r.failed.Load(p.Shard); failed {
		return nil, machine.Slots{}, nil, earlier.(error)
	}
	resp, covered, rest, err := r.router.onSlots(ctx, p, stale, req)
	if err != nil {
		r.failed.Store(p.Shard, err)
	}
	return resp, covered, rest, err
}

// OnAll is one round; see Router.OnAll.
func (r *Rounds) OnAll(ctx context.Context, stale bool, request func() *peerv1.ForwardRequest) (answers []PartAnswer) {
	var mu sync.Mutex
	var work panics.Group
	var ask func(parts []Part)
	ask = func(parts []Part) {
		for _, p := range parts {
			work.Go(func() {
				resp, covered, rest, err := r.onSlots(ctx, p, stale, request())
				if ask(rest); err == nil {
					p.slots = covered
				}
				mu.Lock()
				defer mu.Unlock()
				answers = append(answers, PartAnswer{p, resp, err})
			})
		}
	}
	ask(r.router.parts())
	work.Wait()
	slices.SortFunc(answers, func(a, b PartAnswer) int { return cmp.Compare(a.Shard, b.Shard) })
	return answers
}

// SlotRanges returns the slots of each shard in the order of the slots, or nil while the node does not have the catalog.
// They change only with the number of shards.
func (r *Router) SlotRanges() []*spexv1.SlotRange {
	if known := r.ranges.Load(); known != nil && len(*known) == int(r.node.Catalog.Cluster().Shards) {
		return *known
	}
	var ranges []*spexv1.SlotRange
	for i, slots := range r.node.Catalog.Layout().Slots {
		ranges = append(ranges, &spexv1.SlotRange{FirstSlot: slots.First, Shard: uint32(i + 1)})
	}
	slices.SortFunc(ranges, func(a, b *spexv1.SlotRange) int { return cmp.Compare(a.GetFirstSlot(), b.GetFirstSlot()) })
	r.ranges.Store(&ranges)
	return ranges
}
