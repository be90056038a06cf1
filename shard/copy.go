package shard

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/text/wording"
)

// UnknownSize is the size of a snapshot that is made while it is sent. It ends where its data ends. Raft compares the size
// with what it has read, so the transport of the receiver then sets the size in the request.
// To know the size first, the leader would have to read the state twice, or double its disk space with a temporary file.
const UnknownSize = -1

// copyBytes estimates the size of the copy of a state on disk, as measured for orders: a snapshot is not compressed.
func copyBytes(state uint64) uint64 { return state * 9 / 4 }

// RoomForCopy returns how much free disk space a leader demands of a follower for the copy of a state with a size on disk.
func RoomForCopy(state uint64) uint64 { return copyBytes(state) + state }

// errCopyAgain makes Raft begin a copy anew.
var errCopyAgain = errors.New("shard: the follower was not ready for a copy")

// copies serves followers that lack entries which the log no longer has, in a group with a DiskState. Raft takes it for
// the store of snapshots. In place of a marker it gets the present state, as a full snapshot that is made while it is
// read: neither memory nor the disk ever holds it, and the state is read once.
type copies struct {
	raft.SnapshotStore
	cfg      Config
	adapter  *fsmAdapter
	holds    *holds
	laggards *laggards
	// lostEntries is set if the state had entries at the start that the log has lost through damage. The log may have others in
	// their place, so it cannot tell where the state stands.
	lostEntries bool
	// started is set when Raft has read the snapshot that it starts from. Later it opens markers only to send them.
	started atomic.Bool
}

func newCopies(cfg Config, r *fsmAdapter, behind *laggards) (*copies, error) {
	last, err := cfg.Stores.Logs.LastIndex()
	if err != nil {
		return nil, err
	}
	list, err := cfg.Stores.Snapshots.List()
	if len(list) > 0 {
		last = max(last, list[0].Index)
	}
	return &copies{
		SnapshotStore: cfg.Stores.Snapshots, cfg: cfg, adapter: r, holds: &holds{adapter: r, by: map[raft.ServerID]hold{}},
		laggards: behind, lostEntries: r.applied > last,
	}, err
}

// storedSnapshot is an open snapshot of the store.
type storedSnapshot struct {
	io.ReadCloser
	meta *raft.SnapshotMeta
}

// Open implements raft.SnapshotStore.
func (c *copies) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, rc, err := c.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	if !isMarker(meta) || !c.started.Load() {
		return meta, storedSnapshot{rc, meta}, nil
	}
	if err := rc.Close(); err != nil {
		return nil, nil, err
	}
	view, at, err := c.pin()
	if err != nil {
		return nil, nil, err
	}
	present := *meta
	meta = &present
	if at.index != meta.Index {
		var last raft.Log
		if err := c.cfg.Stores.Logs.GetLog(at.index, &last); err != nil {
			view.Release()
			return nil, nil, fmt.Errorf("read entry %d: %w", at.index, err)
		}
		meta.Index, meta.Term = last.Index, last.Term
	}
	meta.Configuration, meta.ConfigurationIndex, meta.Size = at.members, at.membersIndex, UnknownSize
	return meta, &stateCopy{view: view}, nil
}

// pin pins the state together with its place in Raft's log.
//
// After a start, the state has entries that Raft has not handed over yet. Raft does that only after a commit, which may need
// the very follower that waits for this copy. So the place is then read from the log.
func (c *copies) pin() (machine.Snapshot, position, error) {
	view, at, applied, err := c.adapter.pinHanded()
	if err != nil || at.index >= applied {
		return view, at, err
	}
	if c.lostEntries || failpoint.BreaksEnabled && failpoint.IsBroken(failpoint.CopyAwaitsCommit) {
		view.Release()
		return nil, at, errCopyAgain
	}
	for at.index < applied {
		at.index++
		var entry raft.Log
		if err := c.cfg.Stores.Logs.GetLog(at.index, &entry); err != nil {
			view.Release()
			return nil, at, fmt.Errorf("read entry %d: %w", at.index, err)
		}
		if entry.Type == raft.LogConfiguration {
			at.members, at.membersIndex = raft.DecodeConfiguration(entry.Data), at.index
		}
	}
	return view, at, nil
}

// pinHanded pins the state. It also returns how far Raft has handed its log over, and the last entry that the state has.
func (r *fsmAdapter) pinHanded() (view machine.Snapshot, at position, applied uint64, err error) {
	r.handing.Lock()
	defer r.handing.Unlock()
	if err = r.haltCause(); err == nil {
		view, err = r.pin()
	}
	return view, r.at, r.applied, err
}

// Create implements raft.SnapshotStore. It shows how much of a leader's snapshot has arrived.
func (c *copies) Create(v raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := c.SnapshotStore.Create(v, index, term, members, membersIndex, t)
	if err != nil || index <= c.adapter.seenIndex() {
		return sink, err
	}
	return &arrivingSink{SnapshotSink: sink, copies: c, arriving: c.adapter.activities.begin("receives a copy", 0, false)}, nil
}

// arrivingSink stores the snapshot of a leader.
// The snapshot is loaded only afterwards. That keeps Raft's usual sequence, and a kill during the load costs no second copy.
type arrivingSink struct {
	raft.SnapshotSink
	copies   *copies
	arriving *activity
	// start is the beginning of the snapshot, with its header.
	start []byte
}

func (s *arrivingSink) Write(p []byte) (int, error) {
	s.arriving.add(len(p))
	s.start = append(s.start, p[:min(len(p), diskstate.HeaderBytes-len(s.start))]...)
	return s.SnapshotSink.Write(p)
}

// Close records the snapshot. From then on the replica's own log is lost, also after a crash.
func (s *arrivingSink) Close() error {
	var err error
	if !failpoint.BreaksEnabled || !failpoint.IsBroken(failpoint.CopyOverSplit) {
		err = s.copies.adapter.applyStoredSplits(s.copies.cfg.Stores.Logs, diskstate.SplitsOf(s.start))
	}
	if err != nil {
		return errors.Join(fmt.Errorf("apply a split before the copy: %w", err), s.Cancel())
	}
	err = s.SnapshotSink.Close()
	s.arriving.end(err)
	return err
}

func (s *arrivingSink) Cancel() error {
	s.arriving.end(io.ErrUnexpectedEOF)
	return s.SnapshotSink.Cancel()
}

// stateCopy reads a view as a full snapshot. One goroutine uses it.
type stateCopy struct {
	// view is nil after Close, and pipe is nil before the first Read.
	view    machine.Snapshot
	pipe    *io.PipeReader
	writing sync.WaitGroup
}

func (c *stateCopy) Read(p []byte) (int, error) {
	if c.view == nil {
		return 0, io.ErrClosedPipe
	}
	if c.pipe == nil {
		var w *io.PipeWriter
		c.pipe, w = io.Pipe()
		c.writing.Go(func() {
			_, err := c.view.WriteTo(w)
			_ = w.CloseWithError(err) // it never fails
		})
	}
	return c.pipe.Read(p)
}

// Close releases the view. It may be called again.
func (c *stateCopy) Close() error {
	if c.pipe != nil {
		_ = c.pipe.Close() // it never fails
		c.writing.Wait()
	}
	if c.view != nil {
		c.view.Release()
		c.view = nil
	}
	return nil
}

// copyTransport sends the snapshots of a group with a DiskState, and tells holds how far followers are.
type copyTransport struct {
	raft.Transport
	raft.WithPreVote
	*copies
}

// InstallSnapshot sends a snapshot if the follower answers and has room for it. Otherwise it waits for that and fails,
// so that no view stays pinned meanwhile, and the follower gets a fresh one.
func (t copyTransport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	estimated := req.Size == UnknownSize
	size, need := t.measure(req)
	t.holds.begin(id, req.LastLogIndex)
	if free, ok := t.room(id, need); !ok || free < need {
		t.holds.end(id, false)
		if c, ok := data.(*stateCopy); ok {
			_ = c.Close() // it never fails
		}
		t.awaitFollower(id, req)
		return errCopyAgain
	}
	t.laggards.blocked(id, req.Term, "")
	sending := t.adapter.activities.begin("sends a copy", size, estimated, "to", string(id))
	counted := sending.reader(t.adapter.ctx, data)
	err := t.Transport.InstallSnapshot(id, addr, req, resp, readerFunc(func(p []byte) (int, error) {
		if !t.serves(id, req.Term) {
			return 0, errLeadsNoMore
		}
		n, err := counted.Read(p)
		if estimated && errors.Is(err, io.EOF) {
			req.Size = sending.done.Load() // for a transport that passes the request itself on
		}
		return n, err
	}))
	sending.end(err)
	t.holds.end(id, err == nil && resp.Success)
	return err
}

// measure returns the size of the snapshot in a request, and the disk space that the follower needs: it stores the snapshot, and
// then makes its state of it.
func (c *copies) measure(req *raft.InstallSnapshotRequest) (size int64, need uint64) {
	state := c.cfg.Stores.State.OwnBytes()
	if size = req.Size; size == UnknownSize {
		size = int64(copyBytes(uint64(state)))
	}
	return size, uint64(size + state)
}

// room returns the free bytes on the disk of a follower, and whether it answers.
func (c *copies) room(id raft.ServerID, need uint64) (free uint64, ok bool) {
	if c.cfg.Room == nil {
		return ^uint64(0), true
	}
	return c.cfg.Room(c.adapter.ctx, string(id), need)
}

// serves reports whether this node still leads a follower in a term.
func (c *copies) serves(id raft.ServerID, term uint64) bool {
	return !c.adapter.stall.ended(term) && c.adapter.stall.member(id)
}

// awaitFollower waits until a follower answers and has room for a snapshot, or is no longer this leader's.
func (c *copies) awaitFollower(id raft.ServerID, req *raft.InstallSnapshotRequest) {
	ticker := time.NewTicker(c.cfg.Timing.Heartbeat / 3)
	defer ticker.Stop()
	for told := false; c.serves(id, req.Term); {
		_, need := c.measure(req) // deletions make the state smaller meanwhile
		free, ok := c.room(id, need)
		switch {
		case !ok:
			c.laggards.blocked(id, req.Term, "it needs a copy, but does not respond")
		case free >= need:
			return
		default:
			c.laggards.blocked(id, req.Term, fmt.Sprintf("it needs %s of disk space for a copy, and has %s for it: make room there, or enlarge the disk", wording.Bytes(need), wording.Bytes(free)))
			if !told {
				told = true
				c.cfg.Logger.Warn("a follower needs a copy of the shard, but its disk has too little room: unless other copies to it are under way, make room there, or enlarge the disk",
					"follower", string(id), "needs", wording.Bytes(need), "free", wording.Bytes(free))
			}
		}
		select {
		case <-ticker.C:
		case <-c.adapter.ctx.Done():
			return
		case <-c.adapter.halted:
			return
		}
	}
}

// AppendEntries implements raft.Transport.
func (t copyTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := t.Transport.AppendEntries(id, addr, req, resp)
	if err == nil && resp.Success && req.PrevLogEntry > 0 {
		t.holds.advance(id, req.PrevLogEntry+uint64(len(req.Entries)))
	}
	return err
}
