package shard

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/sys/signal"
)

// diskPatience is how long a write to the log may take before the leader stops its
// heartbeats. It is much longer than a sync on a busy disk takes, and much shorter than
// the deadline at which the store ends the process.
const diskPatience = 3 * time.Second

// applyPatience is how long a replica may spend on one entry, waiting included. After that it is stalled: its status says so, and as
// a leader it stops its heartbeats.
const applyPatience = 10 * time.Second

// applyWait is what the goroutine that applies entries waits for. It indexes applyWaits.
type applyWait int32

const (
	waitRoom applyWait = iota
	waitHanding
	waitMachine
)

// applyWaits has the words for each applyWait.
var applyWaits = [...]string{
	waitRoom:    "a checkpoint to write its changed instances to disk",
	waitHanding: "a copy of its state that another replica sends or needs",
	waitMachine: "its state machine, which computes, uses the disk or waits for a lock",
}

// The errors for heartbeats that are not sent.
var (
	errStalled     = errors.New("shard: no heartbeat while a write to the disk hangs")
	errLeadsNoMore = errors.New("shard: no heartbeat from a leader that has stepped down")
	errNoMember    = errors.New("shard: no heartbeat to a node that is not a member of the group")
)

// errLaterTerm is the answer to a heartbeat of a later term.
var errLaterTerm = errors.New("shard: this node learns of a later term from the new leader's first entry, not from a heartbeat")

// stall makes the followers replace a leader whose disk hangs. Raft sends heartbeats from
// a goroutine of its own. So a leader that can write nothing would keep its followers
// from electing another leader, forever (hashicorp/raft#503, #612, #614, #666). With
// stall the heartbeats fail once a write to the log takes longer than diskPatience, and
// the followers elect another leader. The leader with the hanging disk steps down when
// the write returns, unless its store has ended the process before.
//
// stall also times the goroutine that applies entries, whatever holds it up. Loading a snapshot does not count: that may take long.
type stall struct {
	// start is the moment from which the field since is measured. That field is a
	// duration, and not a time, so that setting the machine's clock does not affect it.
	start time.Time
	// since is the time from start to the beginning of the write in progress, 0 when
	// there is none. Raft writes entries from one goroutine, one write after the other.
	since atomic.Int64
	// held is the same as since for the entry that is being applied, and heldBy is the applyWait of that entry.
	held   atomic.Int64
	heldBy atomic.Int32
	// last is how long the last write took.
	last atomic.Int64
	// node is nil until Raft runs.
	node atomic.Pointer[raft.Raft]
	// newest is the index of the last entry that Raft began to write, and appended fires when it has changed.
	newest   atomic.Uint64
	appended signal.Broadcast
	// reloading lets one goroutine at a time change Raft's settings.
	reloading sync.Mutex
}

// reload changes settings of Raft. It does nothing before Raft runs.
func (s *stall) reload(change func(*raft.ReloadableConfig)) error {
	node := s.node.Load()
	if node == nil {
		return nil
	}
	s.reloading.Lock()
	defer s.reloading.Unlock()
	rc := node.ReloadableConfig()
	change(&rc)
	return node.ReloadConfig(rc)
}

func newStall() *stall { return &stall{start: time.Now().Add(-1)} }

func (s *stall) hangs() bool {
	return s.lasts(s.since.Load(), diskPatience) || s.lasts(s.held.Load(), applyPatience)
}

// hold records that the goroutine that applies entries has taken up an entry, or a task that the next entry must wait for.
func (s *stall) hold() { s.held.Store(int64(time.Since(s.start))) }

// waitFor records what that goroutine does next.
func (s *stall) waitFor(what applyWait) { s.heldBy.Store(int32(what)) }

// release records that the goroutine is free for the next entry.
func (s *stall) release() { s.held.Store(0) }

// renew gives the entry in progress, if there is one, its whole patience again.
func (s *stall) renew() {
	if held := s.held.Load(); held != 0 {
		s.held.CompareAndSwap(held, int64(time.Since(s.start)))
	}
}

// describe returns Status.Stalled. The text has no running time, so that whoever reports its changes reports it once.
func (s *stall) describe() string {
	if !s.lasts(s.held.Load(), applyPatience) {
		return ""
	}
	return fmt.Sprintf("it has applied nothing for more than %v, and waits for %s", applyPatience, applyWaits[s.heldBy.Load()])
}

func (s *stall) lasts(since int64, patience time.Duration) bool {
	return since != 0 && time.Since(s.start)-time.Duration(since) > patience
}

// begin records that a write of entries is in progress.
func (s *stall) begin() { s.since.Store(int64(time.Since(s.start))) }

// end records that the write has ended.
func (s *stall) end() {
	if since := s.since.Swap(0); since != 0 {
		s.last.Store(int64(time.Since(s.start)) - since)
	}
}

// took returns how long the last write took.
func (s *stall) took() time.Duration { return time.Duration(s.last.Load()) }

// member reports whether a node is a member of the latest configuration.
func (s *stall) member(id raft.ServerID) bool {
	node := s.node.Load()
	if node == nil {
		return true
	}
	f := node.GetConfiguration()
	return f.Error() != nil || slices.ContainsFunc(f.Configuration().Servers, func(m raft.Server) bool { return m.ID == id })
}

// stallLog is a LogStore that reports its writes to stall.
type stallLog struct {
	raft.LogStore
	stall *stall
}

// IsMonotonic returns the answer of the wrapped LogStore. Raft looks for this method with
// a type assertion.
func (l stallLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

func (l stallLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

func (l stallLog) StoreLogs(logs []*raft.Log) error {
	if len(logs) > 0 {
		l.stall.newest.Store(logs[len(logs)-1].Index)
		l.stall.appended.Fire()
	}
	if async, ok := l.LogStore.(asyncLog); ok {
		return l.storeAsync(async, logs)
	}
	l.stall.begin()
	defer l.stall.end()
	return l.LogStore.StoreLogs(logs)
}

// ended reports whether this node no longer leads in a term in which it led.
func (s *stall) ended(term uint64) bool {
	node := s.node.Load()
	return node != nil && (node.State() != raft.Leader || node.CurrentTerm() != term)
}

// stallTransport sends no heartbeats while a write hangs, and none after this node has
// stepped down. It has no Close method: the group closes the wrapped transport directly.
type stallTransport struct {
	raft.Transport
	raft.WithPreVote
	stall *stall
	// async is the log of this node, nil if it syncs each append before it returns.
	async asyncLog
}

// newStallTransport shows behind only the messages that leave, so that no follower is blamed for the disk of its leader.
func newStallTransport(cfg Config, s *stall, behind *laggards) stallTransport {
	async, _ := cfg.Stores.Logs.(asyncLog)
	return stallTransport{laggardTransport{cfg.Transport, behind}, cfg.Transport.(raft.WithPreVote), s, async}
}

// AppendEntries sends heartbeats and entries. While the disk hangs, it sends neither: the
// leader cannot commit entries then.
func (t stallTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t.stall.hangs() {
		return errStalled
	}
	// After this node has stepped down, Raft continues to send heartbeats until its last
	// call with entries returns, which may take that call's whole deadline. Take a leader
	// whose messages reach its followers, but which does not receive their answers. It
	// steps down, but without this check its heartbeats would keep the followers from
	// electing another leader.
	//
	// The term matters too. Raft reads the entries of a message one by one. If this node was
	// replaced meanwhile, another leader may have replaced some of them, and a follower that
	// gets old and new ones together has a log that no leader had.
	if t.stall.ended(req.Term) {
		return errLeadsNoMore
	}
	// Raft sends heartbeats to a node that it has removed until its last call with entries returns. If
	// the node is lost, that takes a minute.
	if heartbeat := len(req.Entries) == 0 && req.PrevLogEntry == 0; heartbeat && !t.stall.member(id) {
		return errNoMember
	}
	// A follower raises its commit index to the one in the message, even if its own log has
	// entries there that the message has not compared. Raft chooses the entries of a message
	// before it reads the commit index. So a message without entries may compare only an
	// entry before this leadership, and have the commit index of a later entry.
	if len(req.Entries) == 0 {
		req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry)
	}
	if t.async == nil || len(req.Entries) == 0 {
		return t.Transport.AppendEntries(id, addr, req, resp)
	}
	last := req.Entries[len(req.Entries)-1].Index
	if err := t.Transport.AppendEntries(id, addr, req, resp); err != nil || !resp.Success {
		return err
	}
	return t.async.AwaitSynced(last) // see asyncLog
}

// SetHeartbeatHandler makes the transport refuse heartbeats of a later term than Raft's.
// Raft handles heartbeats concurrently with its main loop. If a heartbeat raised the term
// of a leader, the main loop could still write the next command of a client, and would
// write it with the term of the new leader. The new leader may have another entry of that
// term at the same index, and Raft takes two entries with the same index and term for the
// same entry. The new leader sends its first entry at once, and that message goes through
// the main loop.
func (t stallTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		node := t.stall.node.Load()
		if c, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && (node == nil || c.Term > node.CurrentTerm()) {
			rpc.Respond(nil, errLaterTerm)
			return
		}
		keepTerm(handle, rpc)
	})
}

// AppendEntriesPipeline returns an error, because answers in a pipeline would not wait for
// this node's disk. Raft compares the error with ==.
func (stallTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}
