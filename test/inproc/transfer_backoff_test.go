package inproc

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
)

// unelectable is the transport of a node that, while lose is set, sends nothing with which it could win or keep a leadership.
// Nothing else shows that, as with a node of an earlier release behind a firewall.
type unelectable struct {
	groupTransport
	lose *atomic.Bool
}

func (u unelectable) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if u.lose.Load() {
		return errCut
	}
	return u.groupTransport.RequestVote(id, addr, req, resp)
}

func (u unelectable) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if u.lose.Load() {
		return errCut
	}
	return u.groupTransport.AppendEntries(id, addr, req, resp)
}

func TestFailedTransfersBackOff(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		var lose [3]atomic.Bool
		log := newRecorder()
		w := startWalled(t, Options{Shards: 3, Configure: func(node int, cfg *server.Config) {
			log.configure(node, cfg)
			cfg.Hooks.Group = func(g *shard.Config) {
				if g.ID != 0 {
					g.Transport = unelectable{g.Transport.(groupTransport), &lose[node]}
				}
			}
		}})
		loser := (w.Leader(0, 0) + 1) % 3
		attempts := func() (n int) {
			for _, line := range log.level("INFO") {
				if strings.Contains(line, "begins a change") && strings.Contains(line, "on="+w.Server(loser).NodeID()) {
					n++
				}
			}
			return n
		}
		before := attempts()
		lose[loser].Store(true)
		time.Sleep(2 * time.Minute)
		// Pauses of 4, 8, 16, 32 and 64 seconds.
		if n := attempts() - before; n < 2 || n > 5 {
			t.Errorf("%d transfers to the node in two minutes, want 2 to 5", n)
		}
		lose[loser].Store(false)
		awaitSettled(t, w.Cluster, 0, "even leaders", func(*spexv1.GetStatusResponse) bool { return true })
	})
}
