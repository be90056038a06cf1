package links

import (
	"maps"
	"slices"

	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

const (
	// failedRounds is after how many rounds without a response a node looks for a relay.
	failedRounds = 2
	// provenRounds is for how many rounds a fault must last before it costs a leadership or the readiness. It outlasts
	// what nodes still say about a peer that has just returned, or about a leader that has just died.
	provenRounds = 4
)

// response is the result of one round for one peer.
type response struct {
	// direct is set if the direct call succeeded, and relayed if only the call through the relay did.
	direct, relayed bool
	// said is nil if the peer did not respond.
	said *peerv1.Links
	// called is set if the peer has recently called this node.
	called bool
}

// peer is what a node knows about another one.
type peer struct {
	response
	// failed counts the rounds since the last direct response, and silent those since any response.
	failed, silent int
	// relay passes on the calls to the peer; "" if they are direct.
	relay string
	// complaints counts the rounds in a row in which the peer has said that it cannot call this node.
	complaints int
	// oneWay counts the rounds in a row in which the peer has called this node, and has not responded.
	oneWay int
}

// unreached reports whether calls to the peer fail, whichever way they take. A new relay gets one round to prove itself.
func (p peer) unreached() bool {
	if p.relay != "" {
		return p.silent > failedRounds
	}
	return p.silent >= failedRounds
}

// cannotCall reports whether the peer has said in the last round that it cannot call a node.
func (p peer) cannotCall(node string) bool { return slices.Contains(p.said.GetUnreached(), node) }

// relaysTo reports whether the peer can pass on calls to a node.
func (p peer) relaysTo(node string) bool {
	return p.direct && slices.Contains(p.said.GetDirect(), node)
}

// catalog is what a node knows about the catalog's group and the shards.
type catalog struct {
	// leader is "" if the node's replica hears no leader.
	leader string
	voters []string
	// leadsShard reports whether a node probably leads a shard.
	leadsShard func(id string) bool
}

// view is what a node knows after a round. It is never modified.
type view struct {
	self  string
	peers map[string]peer
	// ids has the keys of peers, sorted.
	ids []string
	// cutFrom is a leader from which this node is cut off, and cutRounds for how many rounds in a row.
	cutFrom   string
	cutRounds int
	// unledRounds counts the rounds in a row in which the node has heard no leader of the catalog.
	unledRounds int
}

// next returns the view after a round. responses has an entry for each peer.
func (v *view) next(responses map[string]response, c catalog) *view {
	next := &view{self: v.self, peers: map[string]peer{}, ids: slices.Sorted(maps.Keys(responses))}
	for id, r := range responses {
		before := v.peers[id]
		p := peer{response: r}
		if !r.direct {
			p.failed = before.failed + 1
		}
		if !r.direct && !r.relayed {
			p.silent = before.silent + 1
		}
		if p.silent > 0 && r.called {
			p.oneWay = before.oneWay + 1
		}
		if p.cannotCall(v.self) {
			p.complaints = before.complaints + 1
		}
		next.peers[id] = p
	}
	for _, id := range next.ids {
		if p := next.peers[id]; p.failed >= failedRounds {
			p.relay = next.chooseRelay(id, v.peers[id].relay)
			next.peers[id] = p
		}
	}
	if c.leader == "" {
		next.unledRounds = v.unledRounds + 1
	}
	next.cutFrom = next.lostLeader(c)
	if next.cutFrom != "" {
		next.cutRounds = v.cutRounds + 1
	}
	return next
}

// chooseRelay returns a peer that can pass on calls to a node, or "". It prefers the present relay, and does not give
// it up for one bad round: on a busy machine it is still better than a direct way that is blocked.
func (v *view) chooseRelay(to, present string) string {
	if v.peers[to].relayed || v.peers[present].relaysTo(to) {
		return present
	}
	for _, id := range v.ids {
		if v.peers[id].relaysTo(to) {
			return id
		}
	}
	if v.peers[to].silent < failedRounds {
		return present
	}
	return ""
}

// lostLeader returns a leader from which this node is cut off, or "". If a majority cannot call the leader of the catalog,
// the fault is that leader's, and lostLeader returns "".
func (v *view) lostLeader(c catalog) string {
	leader := c.leader
	for _, id := range v.ids {
		if leader == "" {
			leader = v.peers[id].said.GetCatalogLeader()
		}
	}
	if leader == "" || leader == v.self {
		return ""
	}
	if c.leader == "" && v.peers[leader].cannotCall(v.self) {
		return leader
	}
	if !v.peers[leader].unreached() {
		return v.lostShardLeader(v.peers[leader], c)
	}
	unable := 0
	for _, id := range c.voters {
		if id == v.self || v.peers[id].cannotCall(leader) {
			unable++
		}
	}
	if unable > len(c.voters)/2 {
		return ""
	}
	return leader
}

// lostShardLeader returns the leader of a shard that the witness can call and this node cannot, or "".
func (v *view) lostShardLeader(witness peer, c catalog) string {
	if witness.said == nil {
		return ""
	}
	for _, id := range v.ids {
		if v.peers[id].unreached() && !witness.cannotCall(id) && c.leadsShard(id) {
			return id
		}
	}
	return ""
}

// shunned reports whether a majority of the voters cannot call this node.
func (v *view) shunned(voters []string) bool {
	unable := 0
	for _, id := range voters {
		if v.peers[id].complaints >= provenRounds {
			unable++
		}
	}
	return unable > len(voters)/2
}

// relays returns the relay of each peer that has one.
func (v *view) relays() map[string]string {
	relays := map[string]string{}
	for id, p := range v.peers {
		if p.relay != "" {
			relays[id] = p.relay
		}
	}
	return relays
}
