package shard

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/signal"
)

// maxUnsent is how many repetitions of a message in a row stay unsent. The next one reaches a follower that was opened
// again between two heartbeats, and so has forgotten the commit index.
const maxUnsent = 7

// quietTransport lowers what an idle group costs its leader and its followers. An idle process spends its time on waking
// up, so the aim is that it wakes once for the messages of all groups. Raft's timeouts and the protocol stay as they are:
//
//   - Raft repeats the commit index every Timing.Commit, each time at a random moment and in a message of its own. If the
//     follower has confirmed the same message before, the repetition is not sent. The follower's response to the next
//     heartbeat stands for it. So Raft learns of a contact only when there was one, and the leader's lease is as long as ever.
//   - Raft pauses for a random time before each heartbeat. Then the transport makes the heartbeat wait for those of other
//     groups. quietTransport has Raft skip its own pause, so that only this common wait is left.
type quietTransport struct {
	raft.Transport
	stall *stall
	// pause is the shortest of Raft's pauses between two heartbeats.
	pause time.Duration
	// hurried is the time from stall.start to when Raft was last told to skip a pause.
	hurried atomic.Int64

	mu        sync.Mutex // guards followers and their fields
	followers map[raft.ServerID]*follower
}

// follower is what a leader knows of another member.
type follower struct {
	// In this term, the follower has confirmed that its log ends at index, and has learned that all of it is committed.
	// Both are 0 if that is not certain.
	term, index uint64
	// unsent counts the repetitions since the last message that was sent.
	unsent int
	// beats fires after each heartbeat, whatever its result.
	beats signal.Broadcast
}

func newQuietTransport(t raft.Transport, s *stall, timing Timing) *quietTransport {
	return &quietTransport{Transport: t, stall: s, pause: timing.Heartbeat / 10, followers: map[raft.ServerID]*follower{}}
}

// AppendEntries sends a message, unless it only repeats what the follower knows.
func (t *quietTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(req.Entries) > 0 {
		return t.Transport.AppendEntries(id, addr, req, resp)
	}
	f, heartbeat := t.follower(id), req.PrevLogEntry == 0
	complete := req.LeaderCommitIndex >= req.PrevLogEntry
	if heartbeat {
		t.hurry()
	} else if complete && t.awaitBeat(f, req) {
		*resp = raft.AppendEntriesResponse{RPCHeader: resp.RPCHeader, Term: req.Term, LastLog: req.PrevLogEntry, Success: true}
		return nil
	}
	err := t.Transport.AppendEntries(id, addr, req, resp)
	accepted := err == nil && resp.Success && resp.Term == req.Term
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !heartbeat && accepted && complete:
		f.term, f.index, f.unsent = req.Term, req.PrevLogEntry, 0
	case !heartbeat || !accepted || req.Term != f.term || resp.LastLog != f.index:
		f.term, f.index = 0, 0
	}
	if heartbeat {
		f.beats.Fire()
	}
	return err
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

// awaitBeat waits for the next heartbeat if the request is a repetition, and reports whether the follower's response
// confirms the request. A new entry ends the wait, since Raft sends it only after this request. The wait needs no
// limit: Raft makes heartbeats, which may fail, for as long as one of its other calls to the follower has not returned.
func (t *quietTransport) awaitBeat(f *follower, req *raft.AppendEntriesRequest) bool {
	known := func() bool { return f.term == req.Term && f.index == req.PrevLogEntry }
	t.mu.Lock()
	beat, repeats := f.beats.Changed(), known() && f.unsent < maxUnsent
	t.mu.Unlock()
	appended := t.stall.appended.Changed()
	if !repeats || t.stall.newest.Load() > req.PrevLogEntry {
		return false
	}
	select {
	case <-beat:
	case <-appended:
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	f.unsent++
	return known()
}

// hurry has Raft make the next heartbeats without a pause. It does so at most once for each pause, in case the transport
// makes no heartbeat wait. Raft hurries when its heartbeat timeout has become shorter. If its main loop is busy, it pauses as usual.
func (t *quietTransport) hurry() {
	now, last := int64(time.Since(t.stall.start)), t.hurried.Load()
	if now-last < int64(t.pause) || !t.hurried.CompareAndSwap(last, now) {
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
