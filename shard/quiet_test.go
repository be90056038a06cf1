package shard

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// scriptedPeer is a transport to one follower. It counts the messages other than heartbeats.
type scriptedPeer struct {
	raft.Transport
	response raft.AppendEntriesResponse
	err      error
	sent     int
	handle   func(raft.RPC)
}

func (p *scriptedPeer) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if req.PrevLogEntry > 0 {
		p.sent++
	}
	*resp = p.response
	return p.err
}

func (p *scriptedPeer) SetHeartbeatHandler(handle func(raft.RPC)) { p.handle = handle }

// idleLeader is the transport of a leader in term 2 whose follower knows that all 9 entries are committed.
type idleLeader struct {
	*quietTransport
	peer *scriptedPeer
}

func newIdleLeader() idleLeader {
	peer := &scriptedPeer{response: raft.AppendEntriesResponse{Term: 2, LastLog: 9, Success: true}}
	l := idleLeader{quieten(peer, newStall(), LAN()).(*quietTransport), peer}
	l.tell(2, 9)
	peer.sent = 0
	return l
}

// tell begins to tell the follower the commit index. The channel gets whether the follower seemed to agree.
func (l idleLeader) tell(term, commit uint64) chan bool {
	agreed := make(chan bool, 1)
	go func() {
		var resp raft.AppendEntriesResponse
		err := l.AppendEntries("f", "f", &raft.AppendEntriesRequest{Term: term, PrevLogEntry: 9, LeaderCommitIndex: commit}, &resp)
		agreed <- err == nil && resp.Success
	}()
	synctest.Wait()
	return agreed
}

func (l idleLeader) beat() {
	_ = l.AppendEntries("f", "f", &raft.AppendEntriesRequest{Term: 2}, &raft.AppendEntriesResponse{})
	synctest.Wait()
}

// A repetition returns only with the response to a heartbeat, so it cannot prolong the leader's lease.
func TestRepetitionsAreHeldLongerAndLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newIdleLeader()
		for _, want := range []struct{ beats, sent int }{{1, 0}, {2, 0}, {4, 0}, {8, 0}, {16, 0}, {32, 1}, {32, 2}} {
			agreed, beats := l.tell(2, 9), 0
			for ; len(agreed) == 0; beats++ {
				l.beat()
			}
			if !<-agreed || beats != want.beats || l.peer.sent != want.sent {
				t.Fatalf("held for %d heartbeats, %d sent so far, want %+v", beats, l.peer.sent, want)
			}
		}
	})
}

func TestWhatEndsTheHoldSendsTheRepetition(t *testing.T) {
	for name, c := range map[string]struct {
		event  func(idleLeader)
		agreed bool
	}{
		"a new entry": {func(l idleLeader) {
			_ = stallLog{raft.NewInmemStore(), l.stall}.StoreLog(&raft.Log{Index: 10})
		}, true},
		"no response":   {func(l idleLeader) { l.peer.err = errors.New("cut off"); l.beat() }, false},
		"a later term":  {func(l idleLeader) { l.peer.response = raft.AppendEntriesResponse{Term: 3, LastLog: 9}; l.beat() }, false},
		"a shorter log": {func(l idleLeader) { l.peer.response.LastLog = 0; l.beat() }, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newIdleLeader()
				agreed := l.tell(2, 9)
				c.event(l)
				if got := <-agreed; got != c.agreed || l.peer.sent != 1 {
					t.Fatalf("agreed: %v, %d sent", got, l.peer.sent)
				}
			})
		})
	}
}

func TestNewsIsNotHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newIdleLeader()
		l.peer.response.Term = 3
		// In a new term: twice that an entry is not committed yet, and then that it is.
		for i, m := range [][2]uint64{{3, 8}, {3, 8}, {3, 9}} {
			if agreed := l.tell(m[0], m[1]); len(agreed) == 0 || l.peer.sent != i+1 {
				t.Fatalf("message %d was held", i)
			}
		}
	})
}

func TestAFollowerThatWasOpenedAsksForTheCommitIndex(t *testing.T) {
	peer := &scriptedPeer{}
	quieten(peer, newStall(), LAN()).SetHeartbeatHandler(func(rpc raft.RPC) {
		rpc.Respond(&raft.AppendEntriesResponse{LastLog: 9, Success: true}, nil)
	})
	for _, want := range []uint64{0, 9} {
		responses := make(chan raft.RPCResponse, 1)
		peer.handle(raft.RPC{Command: &raft.AppendEntriesRequest{Term: 2}, RespChan: responses})
		if resp := (<-responses).Response.(*raft.AppendEntriesResponse); resp.LastLog != want || !resp.Success {
			t.Errorf("the response is %+v, want the last entry %d", resp, want)
		}
	}
}
