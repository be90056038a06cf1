package shard

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/sys/signal"
)

// maxHold is for how many heartbeats a repetition is held at most. Then it is sent after all, in case the follower
// has forgotten the commit index without this leader learning of it.
const maxHold = 32

// quietTransport lowers what an idle group costs its leader and its followers. An idle process spends its time on waking
// up, so the aim is that it wakes once for the messages of all groups. Raft's timeouts and the protocol stay as they are:
//
//   - Raft repeats the commit index every Timing.Commit, each time at a random moment and in a message of its own. If the
//     follower has confirmed the same message before, the repetition is held, and the follower's response to a later
//     heartbeat stands for its own. So Raft learns of a contact only when there was one, and the leader's lease is as long as
//     ever. A new entry must wait until the held message has been sent. So the hold is short at first, and doubles each time.
//   - Raft pauses for a random time before each heartbeat. Then the transport makes the heartbeat wait for those of other
//     groups. quietTransport has Raft skip its own pause, so that only this common wait is left.
type quietTransport struct {
	raft.Transport
	stall *stall
	// pause is the shortest of Raft's pauses between two heartbeats.
	pause time.Duration
	// hurried is the time at which Raft was last told to skip a pause, as a multiple of pause.
	hurried atomic.Int64

	mu        sync.Mutex // guards followers and their fields
	followers map[raft.ServerID]*follower
}

// follower is what a leader knows of another member.
type follower struct {
	// In this term, the follower has confirmed that its log ends at index, and has learned that all of it is committed.
	// Both are 0 if that is not certain.
	term, index uint64
	// hold is for how many heartbeats the last repetition was to be held, and left how many of them are still to come.
	hold, left int
	// released fires after these heartbeats, and when the index is no longer certain.
	released signal.Broadcast
}

// quieten wraps a transport, unless the heartbeats alone are too rare to keep followers from suspecting their leader.
func quieten(t raft.Transport, s *stall, timing Timing) raft.Transport {
	if timing.Heartbeat/5 >= timing.Refused {
		return t
	}
	return &quietTransport{Transport: t, stall: s, pause: timing.Heartbeat / 10, followers: map[raft.ServerID]*follower{}}
}

// AppendEntries sends a message, unless it only repeats what the follower knows.
func (t *quietTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(req.Entries) > 0 {
		return t.Transport.AppendEntries(id, addr, req, resp)
	}
	f, heartbeat := t.follower(id), req.PrevLogEntry == 0
	complete := req.LeaderCommitIndex >= req.PrevLogEntry
	if heartbeat && !t.stall.ended(req.Term) {
		t.hurry()
	}
	if !heartbeat && complete && t.hold(f, req) {
		*resp = raft.AppendEntriesResponse{RPCHeader: resp.RPCHeader, Term: req.Term, LastLog: req.PrevLogEntry, Success: true}
		return nil
	}
	err := t.Transport.AppendEntries(id, addr, req, resp)
	accepted := err == nil && resp.Success && resp.Term == req.Term
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !heartbeat && accepted && complete:
		if !f.knows(req) {
			f.term, f.index, f.hold = req.Term, req.PrevLogEntry, 0
		}
	case !heartbeat || !accepted || req.Term != f.term || resp.LastLog != f.index:
		f.term, f.index = 0, 0
		f.released.Fire()
	default:
		if f.left--; f.left == 0 {
			f.released.Fire()
		}
	}
	return err
}

// knows reports whether a request without entries would tell the follower nothing new.
func (f *follower) knows(req *raft.AppendEntriesRequest) bool {
	return f.term == req.Term && f.index == req.PrevLogEntry
}

func (t *quietTransport) follower(id raft.ServerID) *follower {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.followers[id]
	if f == nil {
		f = &follower{}
		t.followers[id] = f
	}
	return f
}

// hold waits for some heartbeats if the request is a repetition, and reports whether the response to the last one
// stands for it. A new entry ends the wait, and so does a heartbeat that fails. The wait needs no other limit: Raft
// makes heartbeats for as long as one of its other calls to the follower has not returned.
func (t *quietTransport) hold(f *follower, req *raft.AppendEntriesRequest) bool {
	appended := t.stall.appended.Changed()
	t.mu.Lock()
	defer t.mu.Unlock()
	if !f.knows(req) || t.stall.newest.Load() > req.PrevLogEntry {
		return false
	}
	f.hold = min(max(2*f.hold, 1), maxHold)
	f.left = f.hold
	released := f.released.Changed()
	t.mu.Unlock()
	select {
	case <-released:
	case <-appended:
	}
	t.mu.Lock()
	return f.knows(req) && f.left <= 0 && f.hold < maxHold
}

// SetHeartbeatHandler makes the first response after the group was opened name no log. The leader then repeats the commit
// index, which this replica has forgotten. Raft does not read that field in the response to a heartbeat.
func (t *quietTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	var responded atomic.Bool
	t.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if responded.Swap(true) {
			handle(rpc)
			return
		}
		responses := make(chan raft.RPCResponse, 1)
		handle(raft.RPC{Command: rpc.Command, RespChan: responses})
		select {
		case r := <-responses:
			if resp, ok := r.Response.(*raft.AppendEntriesResponse); ok {
				resp.LastLog = 0
			}
			rpc.Respond(r.Response, r.Error)
		default: // Raft has ended.
		}
	})
}

// hurry has Raft make the next heartbeats without a pause. It does so at most once for each pause, in case the transport
// makes no heartbeat wait. Raft hurries when its heartbeat timeout has become shorter. If its main loop is busy, it pauses as usual.
func (t *quietTransport) hurry() {
	// The moments at which heartbeats leave together are multiples of pause too, so each of them may hurry.
	if now := time.Now().UnixNano() / int64(t.pause); t.hurried.Swap(now) == now {
		return
	}
	for _, by := range []time.Duration{time.Nanosecond, -time.Nanosecond} {
		// It cannot fail: the timeouts were valid, and keep their order.
		_ = t.stall.reload(func(rc *raft.ReloadableConfig) {
			rc.HeartbeatTimeout += by
			rc.ElectionTimeout += by
		})
	}
}
