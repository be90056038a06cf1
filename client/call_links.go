package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/internal/wire/slot"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// linkPause is how long the client waits before it opens a link again that could not be
	// opened, or that ended. Meanwhile it sends ordinary calls.
	linkPause = 250 * time.Millisecond
	// refusedPause is linkPause after a link was refused, as by a proxy that does not pass it.
	refusedPause = 30 * time.Second
	// distrustFor is how long the client ignores a route that has failed. A node that is cut off never hears of its successor,
	// and may go on naming itself as the leader.
	distrustFor = 30 * time.Second
)

// callLinks has the links to the nodes. It finds the one to the leader of an instance's shard.
type callLinks struct {
	c      *Client
	routes atomic.Pointer[routeTable]
	// running counts the goroutines of the links.
	running sync.WaitGroup

	mu sync.Mutex // guards byAddress and its slots
	// byAddress has the newest link to each address.
	byAddress map[string]*linkSlot
}

// linkSlot has the newest link to one address.
type linkSlot struct {
	link *callLink
	// notBefore is when another link may be opened, once this one has ended.
	notBefore time.Time
	// failed has when the node last failed to serve a shard as its leader, by the index in routeTable.leaders.
	failed map[uint16]time.Time
}

// routeTable has the leader of each slot.
type routeTable struct {
	// shards has the index of the slot's shard in leaders.
	shards  [slot.Count]uint16
	leaders []routeLeader
}

type routeLeader struct {
	address string
	// link is the link that the last call used.
	link atomic.Pointer[callLink]
}

// learnRoutes stores the routes that a node has sent.
func (s *callLinks) learnRoutes(r *spexv1.Routes) {
	t := &routeTable{leaders: make([]routeLeader, len(r.GetLeaders())+1)}
	for i, address := range r.GetLeaders() {
		t.leaders[i+1].address = address
	}
	for i, part := range r.GetRanges() {
		end := uint32(slot.Count)
		if i+1 < len(r.GetRanges()) {
			end = r.GetRanges()[i+1].GetFirstSlot()
		}
		for at := part.GetFirstSlot(); at < end && at < slot.Count && int(part.GetShard()) < len(t.leaders); at++ {
			t.shards[at] = uint16(part.GetShard())
		}
	}
	s.routes.Store(t)
}

// find returns the link for an instance: to the leader of its shard if that is known, else to the
// node that other calls use. It returns nil if there is none at the moment, and for a call with headers, which
// would be lost.
func (s *callLinks) find(ctx context.Context, in instanceKey) *callLink {
	if _, headers := metadata.FromOutgoingContext(ctx); headers || s.c.opts.SeparateCalls || ctx.Err() != nil {
		return nil
	}
	if t := s.routes.Load(); t != nil {
		shard := t.shards[slot.Of(in.namespace, in.id)]
		leader := &t.leaders[shard]
		if l := leader.link.Load(); l != nil && !l.ended.Load() {
			return l
		}
		if leader.address != "" && s.trusts(leader.address, shard) {
			if ep := s.c.pool.follow(leader.address); ep != nil {
				if l := s.to(ep); l != nil {
					leader.link.Store(l)
					return l
				}
			}
		}
	}
	ep, err := s.c.pool.pick()
	if err != nil {
		return nil
	}
	return s.to(ep)
}

// distrust records that the node of a link has not served an instance. The other shards of that node keep their routes.
func (s *callLinks) distrust(l *callLink, in instanceKey) {
	t := s.routes.Load()
	if t == nil {
		return
	}
	shard := t.shards[slot.Of(in.namespace, in.id)]
	if t.leaders[shard].address != l.ep.address {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byAddress[l.ep.address].failed[shard] = time.Now()
	t.leaders[shard].link.Store(nil)
}

// trusts reports whether steps of a shard may go straight to the address that the routes name.
func (s *callLinks) trusts(address string, shard uint16) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.byAddress[address]
	return at == nil || time.Since(at.failed[shard]) >= distrustFor
}

// to returns the link to an endpoint, and opens one if there is none. It returns nil while the
// endpoint has none that can be used.
func (s *callLinks) to(ep *endpoint) *callLink {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.byAddress[ep.address]
	if at == nil {
		at = &linkSlot{failed: map[uint16]time.Time{}}
		s.byAddress[ep.address] = at
	}
	if at.link != nil {
		if !at.link.ended.Load() {
			return at.link
		}
		if at.notBefore.IsZero() {
			at.notBefore = time.Now().Add(linkPause)
			if at.link.wasRefused() {
				at.notBefore = time.Now().Add(refusedPause)
			}
		}
		if time.Now().Before(at.notBefore) {
			return nil
		}
		s.c.stats.reconnects.Add(1)
	}
	*at = linkSlot{link: s.c.openLink(ep), failed: at.failed}
	return at.link
}
