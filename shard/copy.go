package shard

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/wording"
)

// UnknownSize is the size of a snapshot that is made while it is sent. It ends where its data ends. Raft compares the size
// with what it has read, so the transport of the receiver then sets the size in the request.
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
	cfg     Config
	adapter *fsmAdapter
	holds   *holds
	// started is set when Raft has read the snapshot that it starts from. Later it opens markers only to send them.
	started atomic.Bool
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
	view, at, err := c.adapter.pinHanded()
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

// pinHanded pins the state together with its place in Raft's log.
func (r *fsmAdapter) pinHanded() (fsm.Snapshot, position, error) {
	r.handing.Lock()
	defer r.handing.Unlock()
	if err := r.haltCause(); err != nil {
		return nil, position{}, err
	}
	if r.at.index < r.applied { // after a start: the state has entries that Raft has not handed over yet
		return nil, position{}, errCopyAgain
	}
	view, err := r.pin()
	return view, r.at, err
}

// Create implements raft.SnapshotStore. It shows how much of a leader's snapshot has arrived.
func (c *copies) Create(v raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := c.SnapshotStore.Create(v, index, term, members, membersIndex, t)
	if err != nil || index <= c.adapter.seenIndex() {
		return sink, err
	}
	return arrivingSink{sink, c.adapter.activities.begin("receives a copy", 0, false)}, nil
}

type arrivingSink struct {
	raft.SnapshotSink
	arriving *activity
}

func (s arrivingSink) Write(p []byte) (int, error) {
	s.arriving.add(len(p))
	return s.SnapshotSink.Write(p)
}

func (s arrivingSink) Close() error {
	err := s.SnapshotSink.Close()
	s.arriving.end(err)
	return err
}

func (s arrivingSink) Cancel() error {
	s.arriving.end(io.ErrUnexpectedEOF)
	return s.SnapshotSink.Cancel()
}

// stateCopy reads a view as a full snapshot. One goroutine uses it.
type stateCopy struct {
	// view is nil after Close, and pipe is nil before the first Read.
	view    fsm.Snapshot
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
	size, estimated := req.Size, req.Size == UnknownSize
	if estimated {
		size = int64(copyBytes(uint64(t.cfg.Stores.State.Bytes())))
	}
	t.holds.begin(id, req.LastLogIndex)
	// The follower stores the snapshot, and then makes its state of it.
	need := uint64(size + t.cfg.Stores.State.Bytes())
	if free, ok := t.room(id, need); !ok || free < need {
		t.holds.end(id, false)
		if c, ok := data.(*stateCopy); ok {
			_ = c.Close() // it never fails
		}
		t.awaitFollower(id, req.Term, need)
		return errCopyAgain
	}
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

// awaitFollower waits until a follower answers and has need bytes free, or is no longer this leader's.
func (c *copies) awaitFollower(id raft.ServerID, term, need uint64) {
	ticker := time.NewTicker(c.cfg.Timing.Heartbeat / 3)
	defer ticker.Stop()
	for told := false; c.serves(id, term); {
		free, ok := c.room(id, need)
		if ok && free >= need {
			return
		}
		if ok && !told {
			told = true
			c.cfg.Logger.Warn("a follower needs a copy of the shard, but its disk has too little room: unless other copies to it are under way, make room there, or enlarge the disk",
				"follower", string(id), "needs", wording.Bytes(need), "free", wording.Bytes(free))
			defer c.adapter.activities.begin("waits until a follower has "+wording.Bytes(need)+" free for a copy", 0, false).end(nil)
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
