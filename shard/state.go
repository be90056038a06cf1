package shard

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/sys/failpoint"
)

// DiskState is the part of a Machine that is on disk. Such a machine begins at its last checkpoint, which may be after
// the group's newest snapshot: the group skips the entries that it has. Its Restore takes markers as well as full
// snapshots, and never takes the state back. All methods are called concurrently with those of the Machine.
type DiskState interface {
	// AwaitRoom waits until the machine has the memory for another entry, or stop is closed.
	AwaitRoom(stop <-chan struct{})
	// Checkpoint returns when the entries that were applied before the call are durable.
	Checkpoint(ctx context.Context) error
	// Marker returns a snapshot that only names the present state, or nil if snapshots must contain it.
	Marker() []byte
	// Bytes returns the size of the state on disk.
	Bytes() int64
	// OwnBytes estimates that size without the data that a split has given to another shard.
	OwnBytes() int64
	// Err returns an error once the state is found damaged, and Failed is closed then. The group halts.
	Err() error
	Failed() <-chan struct{}
}

// position is how far Raft has handed its log to the adapter.
type position struct {
	index uint64
	// members is the configuration in force at index, and membersIndex its entry.
	members      raft.Configuration
	membersIndex uint64
}

// isMarker reports whether a snapshot of a machine with a DiskState is a marker.
func isMarker(meta *raft.SnapshotMeta) bool { return meta.Size == int64(diskstate.MarkerBytes) }

// skips reports whether the machine had an entry before Raft handed it over.
func (r *fsmAdapter) skips(log *raft.Log) bool {
	if r.state == nil || log.Index > r.applied { // the caller holds handing
		return false
	}
	if r.isAwaited(log.Data) {
		r.halt(fmt.Errorf("%w: it has entry %d, but the log has lost the entries from %d on", diskstate.ErrDamaged, r.applied, log.Index))
	}
	return true
}

// damaged halts the group if its state is damaged, and reports whether it is. A command must not be proposed then: it may
// rest on a read that failed.
func (r *fsmAdapter) damaged() bool {
	if r.state == nil {
		return false
	}
	err := r.state.Err()
	if err != nil {
		r.halt(err)
	}
	return err != nil
}

// checkpoint must succeed before a marker is stored, since Raft then cuts the log.
func (r *fsmAdapter) checkpoint() error {
	if failpoint.BreaksEnabled && failpoint.IsBroken(failpoint.CutBeforeCheckpoint) {
		return nil
	}
	return r.state.Checkpoint(r.ctx)
}

// marker returns the marker for the present state, and nil if the group takes full snapshots.
func (r *fsmAdapter) marker() []byte {
	if r.state == nil {
		return nil
	}
	return r.state.Marker()
}

// untilMarkers writes a full snapshot, and gives up when the feature level has risen and a marker will do.
type untilMarkers struct {
	w       io.Writer
	adapter *fsmAdapter
}

func (u untilMarkers) Write(p []byte) (int, error) {
	if u.adapter.marker() != nil {
		return 0, errors.New("a marker takes the place of this snapshot")
	}
	return u.w.Write(p)
}

// markerView is a marker as a view of the state.
type markerView struct {
	index  uint64
	marker []byte
}

var _ machine.Snapshot = markerView{}

func (v markerView) Index() uint64 { return v.index }
func (v markerView) Release()      {}

func (v markerView) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(v.marker)
	return int64(n), err
}

// restoreState is Restore for a machine with a DiskState. It returns the size of the full snapshot that stays on disk,
// 0 if a marker does.
func (r *fsmAdapter) restoreState(rc io.ReadCloser) (size int64, err error) {
	meta := rc.(raft.ReadCloserWrapper).WrappedReadCloser().(storedSnapshot).meta
	loading := r.activities.begin("loads a snapshot", meta.Size, false)
	err = r.restoreGuarded(loading.reader(r.ctx, rc))
	loading.end(err)
	if err != nil {
		return 0, err
	}
	r.at = position{meta.Index, meta.Configuration, meta.ConfigurationIndex}
	marker := r.marker()
	if isMarker(meta) {
		return 0, nil
	} else if marker == nil {
		return meta.Size, nil
	}
	// The file is as large as the state, and of no further use.
	if err = r.checkpoint(); err == nil {
		failpoint.Hit("shard/loaded-before-marker")
		err = writeSnapshot(r.snapshots, meta, bytes.NewReader(marker))
	}
	if err == nil {
		return 0, nil
	}
	if r.ctx.Err() == nil {
		r.logger.Warn("could not delete a snapshot that the state on disk has replaced: the next snapshot does", "error", err)
	}
	return meta.Size, nil
}
