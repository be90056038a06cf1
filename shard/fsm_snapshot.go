package shard

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/sys/bug"
)

var errAheadOfRaft = errors.New("after a start, the state on disk is still ahead of the entries that are known to be committed")

// Snapshot implements raft.FSM. It pins the state; Persist writes it.
func (r *fsmAdapter) Snapshot() (raft.FSMSnapshot, error) {
	if err := r.haltCause(); err != nil {
		return nil, fmt.Errorf("a halted group takes no snapshot: %w", err)
	}
	r.stall.hold()
	defer r.stall.release()
	r.lockHanding()
	defer r.handing.Unlock()
	var view machine.Snapshot
	if marker := r.marker(); marker != nil {
		view = markerView{r.applied, marker}
		r.turns.replay.forget(r)
	} else if r.state != nil && r.at.index < r.applied {
		// Raft would give the snapshot the index that it has reached. An earlier release would then apply entries twice, and halt.
		return nil, errAheadOfRaft
	} else if full, err := r.pin(); err != nil {
		r.halt(err)
		return nil, err
	} else {
		view = full
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_, marks := view.(markerView)
	r.full = r.state != nil && !marks
	r.pinnedBytes, r.pinnedEntries = r.bytes, r.entries
	return pinned{view: view, adapter: r, restores: r.restores}, nil
}

// snapshotDone records that the last pinned snapshot is on disk.
func (r *fsmAdapter) snapshotDone() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytes -= r.pinnedBytes
	r.entries -= r.pinnedEntries
	r.pinnedBytes, r.pinnedEntries = 0, 0
	r.noteLateLocked()
}

func (r *fsmAdapter) pin() (view machine.Snapshot, err error) {
	defer bug.Catch(&err, "Snapshot")
	view = r.machine.Snapshot()
	if view == nil {
		return nil, errors.New("the machine returned no snapshot")
	}
	return view, nil
}

// Restore implements raft.FSM. A machine that fails to restore a snapshot keeps its
// state. But Raft would go on with the entries after the snapshot's index, so the group
// halts. During Open, the halt also keeps Raft from falling back to an older snapshot:
// the log entries that follow the older snapshot may have been deleted.
func (r *fsmAdapter) Restore(rc io.ReadCloser) error {
	if err := r.haltCause(); err != nil {
		return err
	}
	r.handing.Lock()
	defer r.handing.Unlock()
	size, err := r.restore(rc)
	if errors.Is(err, errEnding) {
		return err // Raft applies nothing that follows the snapshot, and the next start restores it
	} else if err != nil {
		r.halt(fmt.Errorf("restore a snapshot: %w", err))
		return r.haltCause()
	}
	applied := r.machine.Applied()
	if r.onRestore != nil {
		r.onRestore(applied)
	}
	r.mu.Lock()
	r.applied, r.seen = applied, applied
	r.bytes, r.entries = 0, 0
	r.pinnedBytes, r.pinnedEntries = 0, 0
	r.restores++
	r.snapshotSize, r.full = size, r.state != nil && size > 0
	r.noteLateLocked()
	r.advanced.Fire()
	r.mu.Unlock()
	r.stuck.restored(applied)
	return nil
}

// restore returns the size of the snapshot that stays on disk, 0 for a marker.
func (r *fsmAdapter) restore(rc io.ReadCloser) (size int64, err error) {
	if r.state != nil {
		return r.restoreState(rc)
	}
	counted := &countingReader{r: rc}
	err = r.restoreGuarded(counted)
	return counted.n, err
}

func (r *fsmAdapter) restoreGuarded(rd io.Reader) (err error) {
	defer bug.Catch(&err, "Restore")
	return r.machine.Restore(rd)
}

// demandSnapshot makes a snapshot due.
func (r *fsmAdapter) demandSnapshot() {
	r.mu.Lock()
	r.demanded = true
	r.mu.Unlock()
	r.due.Set()
}

// sinceSnapshot returns how much log was applied since the last snapshot.
func (r *fsmAdapter) sinceSnapshot() (bytes int64, entries uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bytes, r.entries
}

// snapshotDue reports whether enough log was applied since the last snapshot.
func (r *fsmAdapter) snapshotDue() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.snapshotDueLocked()
}

func (r *fsmAdapter) snapshotDueLocked() bool { return r.demanded || r.bytes >= r.dueBytesLocked() }

// takeDemand reports whether a snapshot was demanded, and forgets that.
func (r *fsmAdapter) takeDemand() (demanded bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	demanded, r.demanded = r.demanded, false
	return demanded
}

// dueBytesLocked returns how much applied log makes a snapshot due.
func (r *fsmAdapter) dueBytesLocked() int64 {
	return min(max(r.snapshotBytes, r.snapshotSize/4), 8*r.snapshotBytes)
}

// noteLateLocked updates the host's count of late snapshots. A group that will write no
// more snapshots is not late.
func (r *fsmAdapter) noteLateLocked() {
	late := r.cause == nil && !r.ended && r.bytes >= lateFactor*r.dueBytesLocked()
	switch {
	case late && !r.late:
		r.turns.late.Add(1)
	case !late && r.late:
		r.turns.late.Add(-1)
	}
	r.late = late
}

// pinned is a view of the state that Raft writes to disk.
type pinned struct {
	view    machine.Snapshot
	adapter *fsmAdapter
	// restores is the value of fsmAdapter.restores when the view was pinned.
	restores int
}

// Persist implements raft.FSMSnapshot. Raft itself closes or cancels the sink. If a newer
// snapshot was restored after the view was pinned, Persist fails: Raft would treat the
// view as the newest snapshot, although the log entries that follow the view are gone.
func (p pinned) Persist(sink raft.SnapshotSink) (err error) {
	defer bug.Catch(&err, "writing a snapshot")
	// A full snapshot needs no checkpoint. But with one, a restart need not read it.
	if p.adapter.state != nil {
		if err := p.adapter.checkpoint(); err != nil {
			return fmt.Errorf("take the checkpoint at index %d: %w", p.view.Index(), err)
		}
	}
	var to io.Writer = sink
	if _, marks := p.view.(markerView); !marks {
		to = untilMarkers{newPacedWriter(sink, p.adapter.turns, p.adapter.ctx.Done()), p.adapter}
	}
	size, err := p.view.WriteTo(to)
	if err != nil {
		return fmt.Errorf("write the snapshot at index %d: %w", p.view.Index(), err)
	}
	p.adapter.mu.Lock()
	defer p.adapter.mu.Unlock()
	if p.adapter.restores != p.restores {
		return fmt.Errorf("the snapshot at index %d is discarded: a newer snapshot was installed while this one was written", p.view.Index())
	}
	p.adapter.snapshotSize = size
	return nil
}

// Release implements raft.FSMSnapshot.
func (p pinned) Release() { p.view.Release() }
