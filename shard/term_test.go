package shard

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"
)

// pausedStable pauses the next goroutine that reads or writes the current term.
type pausedStable struct {
	raft.StableStore
	gate atomic.Pointer[chan struct{}]
}

func (s *pausedStable) pause(key []byte) {
	if bytes.Equal(key, currentTermKey) {
		if gate := s.gate.Swap(nil); gate != nil {
			<-*gate
		}
	}
}

func (s *pausedStable) GetUint64(key []byte) (uint64, error) {
	s.pause(key)
	return s.StableStore.GetUint64(key)
}

func (s *pausedStable) SetUint64(key []byte, val uint64) error {
	s.pause(key)
	return s.StableStore.SetUint64(key, val)
}

// A candidate receives a heartbeat of its term, and Raft is about to write that term again.
// Meanwhile the main loop votes in the next term. The node must not forget that term: it
// could acknowledge entries that the leader which it has elected does not have.
func TestAHeartbeatDoesNotLowerTheTermOfAVote(t *testing.T) {
	bubble(t, func(t *testing.T) {
		stables := map[string]*pausedStable{}
		c := newFormed(t, func(cfg *Config) {
			stables[cfg.NodeID] = &pausedStable{StableStore: cfg.Stores.Stable}
			cfg.Stores.Stable = stables[cfg.NodeID]
		}, "a", "b", "c")
		leader := c.leader()
		c.put(leader, "x")
		others := c.others(leader.id)
		voter, rival := c.nodes[others[0]], []byte(others[1])
		c.isolate(voter.id)
		c.eventually("a candidate", func() bool { return voter.group.raft.State() == raft.Candidate })
		term := voter.group.raft.CurrentTerm()

		gate := make(chan struct{})
		stables[voter.id].gate.Store(&gate)
		c.mu.Lock()
		heartbeat := c.beats[voter.id]
		c.mu.Unlock()
		go heartbeat(raft.RPC{
			Command: &raft.AppendEntriesRequest{
				RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte(leader.id), Addr: []byte(leader.id)}, Term: term,
			},
			RespChan: make(chan raft.RPCResponse, 1),
		})
		synctest.Wait()
		if stables[voter.id].gate.Load() != nil {
			t.Fatal("Raft does not touch the term")
		}
		_, candidate := raft.NewInmemTransportWithTimeout("candidate", time.Second)
		candidate.Connect(raft.ServerAddress(voter.id), voter.trans.InmemTransport)
		var vote raft.RequestVoteResponse
		if err := candidate.RequestVote(raft.ServerID(voter.id), raft.ServerAddress(voter.id), &raft.RequestVoteRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: rival, Addr: rival}, Term: term + 1, LastLogIndex: 1000, LastLogTerm: term,
		}, &vote); err != nil || !vote.Granted {
			t.Fatalf("the vote is %+v, %v", vote, err)
		}
		close(gate)
		synctest.Wait()
		if now := voter.group.raft.CurrentTerm(); now <= term {
			t.Errorf("the node has voted in term %d, and is in term %d", term+1, now)
		}
	})
}

// pausedReads is a log that pauses the next reads of one entry.
type pausedReads struct {
	raft.LogStore
	index uint64
	left  atomic.Int32
	gate  chan struct{}
}

func (l *pausedReads) GetLog(index uint64, log *raft.Log) error {
	if l.left.Load() > 0 && index == l.index && l.left.Add(-1) >= 0 {
		<-l.gate
	}
	return l.LogStore.GetLog(index, log)
}

// termFilter sends only the entries of one term, if only is set.
type termFilter struct {
	testTransport
	only *atomic.Uint64
}

func (f termFilter) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if only := f.only.Load(); only != 0 && only != req.Term {
		return errors.New("cut off")
	}
	return f.testTransport.AppendEntries(id, addr, req, resp)
}

// A leader reads entries for a follower, and is replaced and elected again before it has
// read them all. The entries that it has read may be gone from its log by then, and the
// follower must not get them together with later ones.
func TestALeaderSendsNoEntriesOfAnEarlierLeadership(t *testing.T) {
	bubble(t, func(t *testing.T) {
		logs, only := map[string]*pausedReads{}, &atomic.Uint64{}
		c := newFormed(t, func(cfg *Config) {
			logs[cfg.NodeID] = &pausedReads{LogStore: cfg.Stores.Logs, gate: make(chan struct{})}
			cfg.Stores.Logs = logs[cfg.NodeID]
			cfg.Transport = termFilter{cfg.Transport.(testTransport), only}
		}, "a", "b", "c", "d", "e")
		old := c.leader()
		c.put(old, "x")
		c.agree([]string{"x"}, c.ids...)
		term, _ := old.group.Leading()
		far := c.others(old.id)[0]
		c.isolate(far)
		c.isolate(old.id)
		_, last := logRange(c, old)
		log := logs[old.id]
		log.index = last + 2
		log.left.Store(4) // one for each follower
		for _, value := range []string{"lost 1", "lost 2"} {
			data, err := proto.Marshal(put(value))
			if err != nil {
				t.Fatal(err)
			}
			old.group.raft.Apply(encodeEntry(0, 1, [][]byte{data}), time.Second)
		}
		next := c.leader(c.others(old.id, far)...)
		if left := log.left.Load(); left != 0 {
			t.Fatalf("%d followers are not served", left)
		}
		c.put(next, "y")
		c.heal()
		c.isolate(far)
		c.agree([]string{"x", "y"}, c.others(far)...)
		if err := next.group.TransferLeadership(context.Background(), old.id); err != nil {
			t.Fatal(err)
		}
		c.leader(old.id)

		only.Store(term)
		c.mu.Lock()
		delete(c.cut, [2]string{old.id, far})
		c.mu.Unlock()
		c.rewire()
		close(log.gate)
		time.Sleep(50 * time.Millisecond)
		only.Store(0)
		c.heal()
		c.put(c.leader(), "z")
		c.agree([]string{"x", "y", "z"}, c.ids...)
	})
}

// A replaced leader has entries that no other node has. It receives a message that was
// begun before the new leader's first entry, and finished after the commit of that entry.
// The message has no entries, but a commit index above the ones that it compares.
func TestACommitIndexCoversOnlyComparedEntries(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newFormed(t, nil, "a", "b", "c")
		old := c.leader()
		c.put(old, "x")
		c.agree([]string{"x"}, c.ids...)
		_, common := logRange(c, old)
		var entry raft.Log
		if err := old.stores.Logs.GetLog(common, &entry); err != nil {
			t.Fatal(err)
		}
		c.isolate(old.id)
		lost, err := proto.Marshal(put("lost"))
		if err != nil {
			t.Fatal(err)
		}
		old.group.raft.Apply(encodeEntry(0, 1, [][]byte{lost}), time.Second)
		next := c.leader(c.others(old.id)...)
		c.put(next, "y")

		_, line := raft.NewInmemTransportWithTimeout(raft.ServerAddress(next.id), time.Second)
		line.Connect(raft.ServerAddress(old.id), old.trans.InmemTransport)
		stall := newStall()
		stall.node.Store(next.group.raft)
		var resp raft.AppendEntriesResponse
		if err := newStallTransport(Config{Transport: line, Stores: next.stores}, stall, newLaggards(Test())).AppendEntries(
			raft.ServerID(old.id), raft.ServerAddress(old.id), &raft.AppendEntriesRequest{
				RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte(next.id), Addr: []byte(next.id)},
				Term:      next.group.raft.CurrentTerm(), PrevLogEntry: common, PrevLogTerm: entry.Term,
				LeaderCommitIndex: next.group.raft.CommitIndex(),
			}, &resp); err != nil || !resp.Success {
			t.Fatalf("the answer is %+v, %v", resp, err)
		}
		c.heal()
		c.agree([]string{"x", "y"}, c.ids...)
	})
}
