package shard

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The faults of hashicorp/raft v1.8.0 that can stop a group forever, and the code that
// prevents that here. The faults of the log stores are tested in shard/store, those of
// the transport in transport. The package comment lists all of them.

// hashicorp/raft#503, #612, #614, #666: the disk of the leader hangs, its heartbeats go
// on, and the followers elect no other leader. Here the leader stops its heartbeats and
// is replaced within ten seconds. If the write succeeds after all, the node still
// works.
func TestRaft503LeaderWithAHungDiskIsReplaced(t *testing.T) {
	bubble(t, func(t *testing.T) {
		disks := map[string]*hungLog{}
		c := newFormed(t, func(cfg *Config) {
			disks[cfg.NodeID] = &hungLog{LogStore: cfg.Stores.Logs}
			cfg.Stores.Logs = disks[cfg.NodeID]
		}, "a", "b", "c")
		old := c.leader()
		c.put(old, "x")
		c.agree([]string{"x"}, c.ids...)
		release := disks[old.id].hold()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		var wg sync.WaitGroup
		wg.Go(func() {
			_, err := old.group.Propose(ctx, put("hung"))
			wantError(t, err, typesv1.Reason_REASON_OUTCOME_UNKNOWN, false)
		})
		start := time.Now()
		next := c.leader(c.others(old.id)...)
		if took := time.Since(start); took < diskPatience || took > 10*time.Second {
			t.Errorf("the new leader took %v", took)
		}
		c.put(next, "y")
		release()
		wg.Wait()
		c.put(c.leader(), "z")
		c.agree([]string{"x", "y", "z"}, c.ids...)
	})
}

// A disk that is slow but does not hang costs no leader its leadership.
func TestASlowDiskKeepsItsLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		disks := map[string]*hungLog{}
		c := newFormed(t, func(cfg *Config) {
			disks[cfg.NodeID] = &hungLog{LogStore: cfg.Stores.Logs}
			cfg.Stores.Logs = disks[cfg.NodeID]
		}, "a", "b", "c")
		leader := c.leader()
		term, _ := leader.group.Leading()
		for range 3 {
			release := disks[leader.id].hold()
			time.AfterFunc(diskPatience-100*time.Millisecond, release)
			c.put(leader, "x")
		}
		if now, leading := leader.group.Leading(); !leading || now != term {
			t.Fatalf("in term %d (leading: %t), want %d", now, leading, term)
		}
	})
}

// hashicorp/raft#696: a second transfer to a follower that does not answer waits
// forever to send its request to a goroutine that has ended with the term. When the
// node is elected again, it refuses every entry as if the transfer were in progress.
// The group detects this state, and opening the group again heals it.
//
// Raft leaves two goroutines behind, which TestMain ignores. So this test cannot use a
// fake clock.
func TestRaft696TransferCutOffByTheEndOfTheTerm(t *testing.T) {
	long.Only(t)
	stuck := make(chan error, 1)
	var hang hungAppends
	c := newFormed(t, func(cfg *Config) {
		cfg.Timing = Test()
		cfg.OnStuck = func(err error) {
			select {
			case stuck <- err:
			default:
			}
		}
		cfg.Transport = &appendsThatHang{cfg.Transport.(testTransport), &hang}
	}, "a", "b", "c")
	old := c.leader()
	mute, other := c.others(old.id)[0], c.others(old.id)[1]
	c.put(old, "x")
	c.agree([]string{"x"}, c.ids...)

	release := hang.hold(old.id, mute)
	c.put(old, "y")
	// The first transfer leaves its request in the channel, and the second finds no
	// room for its own.
	for gaveUp := 0; gaveUp < 2; {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		err := old.group.TransferLeadership(ctx, mute)
		cancel()
		wantError(t, err, typesv1.Reason_REASON_UNAVAILABLE, false)
		if !strings.Contains(err.Error(), raft.ErrLeadershipTransferInProgress.Error()) {
			gaveUp++
		}
	}
	c.isolate(old.id)
	next := c.leader(mute, other)
	c.eventually("the end of the term", func() bool { return !old.group.raftLeads() })
	c.heal()
	c.put(next, "z")
	c.agree([]string{"x", "y", "z"}, c.ids...)
	// The answer comes in a later term, when no goroutine reads the requests.
	release()

	c.eventually("the old leader to be elected again", func() bool {
		if next.group.raftLeads() {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			defer cancel()
			_ = next.group.TransferLeadership(ctx, old.id)
		}
		return old.group.raftLeads()
	})
	select {
	case err := <-stuck:
		t.Log(err)
	case <-time.After(30 * time.Second):
		t.Fatal("the state was not detected; or raft no longer has the fault of #696, and the detection and this test can be removed")
	}
	if term, leading := old.group.Leading(); leading {
		t.Errorf("the group serves in term %d", term)
	}
	// The owner closes the group and opens it again.
	c.stopGroup(old.group)
	c.start(old.id)
	c.put(c.leader(), "healed")
	c.agree([]string{"x", "y", "z", "healed"}, c.ids...)
}

// hashicorp/raft#524: a voter that was removed while it was away does not know that
// when it comes back. It asks for votes, but no other node changes its term or its
// leader.
func TestRaft524ARemovedVoterCausesNoElection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newFormed(t, nil, "a", "b", "c", "d")
		leader := c.leader()
		term, _ := leader.group.Leading()
		gone := c.others(leader.id)[0]
		c.isolate(gone)
		if err := leader.group.removeServer(context.Background(), gone); err != nil {
			t.Fatal(err)
		}
		c.put(leader, "x")
		time.Sleep(30 * time.Second) // Raft sends the removal once more after a while
		c.heal()
		asked := false
		for range 3000 {
			time.Sleep(10 * time.Millisecond)
			asked = asked || c.nodes[gone].group.raft.State() == raft.Candidate
		}
		if !asked {
			t.Error("the removed voter never asked for votes, so the test tested nothing")
		}
		for _, id := range c.others(gone) {
			if st := c.nodes[id].group.Status(); st.Term != term || st.Leader != leader.id {
				t.Errorf("%s follows %q in term %d, not %s in term %d", id, st.Leader, st.Term, leader.id, term)
			}
		}
	})
}

// hungAppends holds back the entries from one node to another.
type hungAppends struct {
	mu       sync.Mutex // guards the fields below
	from, to string
	gate     chan struct{}
}

func (h *hungAppends) hold(from, to string) (release func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.from, h.to, h.gate = from, to, make(chan struct{})
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		close(h.gate)
		h.gate = nil
	}
}

// appendsThatHang passes heartbeats on and holds entries back.
type appendsThatHang struct {
	testTransport
	hang *hungAppends
}

func (a *appendsThatHang) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	a.hang.mu.Lock()
	gate, from, to := a.hang.gate, a.hang.from, a.hang.to
	a.hang.mu.Unlock()
	if gate != nil && len(req.Entries) > 0 && from == string(a.LocalAddr()) && to == string(id) {
		<-gate
	}
	return a.testTransport.AppendEntries(id, addr, req, resp)
}

// Raft handles heartbeats concurrently with its main loop. A heartbeat of a new leader
// would raise the old leader's term while its main loop waits for the next command. The
// old leader would then write that command with the new leader's term.
func TestADeposedLeaderWritesNoEntryOfTheNextTerm(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newFormed(t, nil, "a", "b", "c")
		leader := c.leader()
		c.put(leader, "x")
		time.Sleep(10 * time.Millisecond) // the main loop waits for the next command
		term, _ := leader.group.Leading()
		c.mu.Lock()
		heartbeat := c.beats[leader.id]
		c.mu.Unlock()
		next := []byte(c.others(leader.id)[0])
		heartbeat(raft.RPC{
			Command:  &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: next, Addr: next}, Term: term + 1},
			RespChan: make(chan raft.RPCResponse, 1),
		})
		_ = leader.group.raft.Apply(encodeEntry(0, 1, nil), time.Second).Error() // it may fail
		_, last := logRange(c, leader)
		var l raft.Log
		if err := leader.stores.Logs.GetLog(last, &l); err != nil {
			t.Fatal(err)
		}
		if l.Term != term {
			t.Errorf("the leader of term %d wrote an entry of term %d", term, l.Term)
		}
	})
}
