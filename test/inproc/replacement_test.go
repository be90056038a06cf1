package inproc

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
)

// voteTrap is the transport of a leader. Once a node has stored the configuration that gives it a vote, the node gets
// nothing more of that group, as if it had died.
type voteTrap struct {
	groupTransport
	// node is the id of the node, and sprung is shared by the replicas of the group.
	node   *atomic.Value
	sprung *atomic.Bool
}

func (v voteTrap) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if v.node.Load() != string(id) {
		return v.groupTransport.AppendEntries(id, addr, req, resp)
	}
	if v.sprung.Load() {
		return errCut
	}
	err := v.groupTransport.AppendEntries(id, addr, req, resp)
	for _, entry := range req.Entries {
		if err != nil || !resp.Success || entry.Type != raft.LogConfiguration {
			continue
		}
		for _, member := range raft.DecodeConfiguration(entry.Data).Servers {
			if member.ID == id && member.Suffrage == raft.Voter {
				v.sprung.Store(true)
			}
		}
	}
	return err
}

// The replacement of a lost node dies in each group just after it got its vote. The two other nodes go on serving.
func TestAReplacementThatDiesCostsNoMajority(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		var replacement atomic.Value
		var sprung [2]atomic.Bool // by group
		w := startWalled(t, Options{Shards: 1, Configure: func(node int, cfg *server.Config) {
			quickPlacement(node, cfg)
			cfg.Hooks.Group = func(g *shard.Config) {
				g.Transport = voteTrap{g.Transport.(groupTransport), &replacement, &sprung[g.ID]}
			}
		}})
		ask := w.Leader(0, 0)
		lost := (ask + 1) % 3
		id := w.Server(lost).NodeID()
		w.Kill(lost)
		fresh := w.Grow()
		replacement.Store(w.Launch(fresh).NodeID())
		w.AwaitReady(fresh)
		cl := w.Client(ask)
		if _, err := cl.SetNodeState(testContext(t), id, spexv1.NodeState_NODE_STATE_REMOVED); err != nil {
			t.Fatal(err)
		}
		Eventually(t, "the replacement to get its votes", func() bool { return sprung[0].Load() && sprung[1].Load() })
		w.Kill(fresh)
		time.Sleep(10 * time.Second)
		w.mustServe(ask)
	})
}
