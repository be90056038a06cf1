//go:build spexbroken

package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/shard/store"
)

func init() {
	fsm.Break(failpoint.IsBroken(failpoint.DedupeOff), failpoint.IsBroken(failpoint.VerdictTwice))
	fsm.BreakOwnership(failpoint.IsBroken(failpoint.OwnershipIgnored))
}

// earlyBy is how long the faulty leader delays entries that it has already acknowledged.
const earlyBy = 500 * time.Millisecond

// earlyPeer is a follower whose answers the faulty leader makes up.
type earlyPeer struct {
	mu      sync.Mutex // guards the fields below
	term    uint64     // the term in which the follower really had all entries, 0 for none
	queue   []earlyAppend
	sending bool
}

type earlyAppend struct {
	args raft.AppendEntriesRequest
	due  time.Time
}

type earlyKey struct {
	t  *RaftTransport
	to raft.ServerAddress
}

var earlyPeers sync.Map // from earlyKey to *earlyPeer

// appendEarly answers in the follower's place, and sends the entries to the follower later. If the
// leader dies before that, it has acknowledged entries that no other node has.
func appendEarly(t *RaftTransport, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	found, _ := earlyPeers.LoadOrStore(earlyKey{t, to}, &earlyPeer{})
	p := found.(*earlyPeer)
	p.mu.Lock()
	if p.term != args.Term || t.group == store.CatalogGroup {
		p.mu.Unlock()
		err := t.sendEntries(to, args, resp)
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.term = 0; err == nil && resp.Success {
			p.term = args.Term
		}
		return err
	}
	p.queue = append(p.queue, earlyAppend{*args, time.Now().Add(earlyBy)})
	if !p.sending {
		p.sending = true
		go t.sendLate(p, to)
	}
	p.mu.Unlock()
	*resp = raft.AppendEntriesResponse{Term: args.Term, LastLog: args.PrevLogEntry + uint64(len(args.Entries)), Success: true}
	return nil
}

// sendLate sends the acknowledged entries to the follower, until none is left or the follower
// refuses one. After a refusal, the next answer comes from the follower itself.
func (t *RaftTransport) sendLate(p *earlyPeer, to raft.ServerAddress) {
	for {
		p.mu.Lock()
		if len(p.queue) == 0 || p.term == 0 {
			p.queue, p.sending = nil, false
			p.mu.Unlock()
			return
		}
		next := p.queue[0]
		p.queue = p.queue[1:]
		p.mu.Unlock()
		time.Sleep(time.Until(next.due))
		var resp raft.AppendEntriesResponse
		if err := t.sendEntries(to, &next.args, &resp); err != nil || !resp.Success {
			p.mu.Lock()
			p.term = 0
			p.mu.Unlock()
		}
	}
}
