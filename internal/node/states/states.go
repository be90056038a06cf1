// Package states carries the state of shards out of the cluster, for backups, and into it.
package states

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// partBytes is the size of the parts in which a state travels.
const partBytes = 256 << 10

// stall is how long a caller may take for one part. A snapshot keeps the files of its moment on the disk, also those of erased
// instances, and a caller that hangs must not keep them for ever.
const stall = 15 * time.Minute

// Write sends a snapshot of a machine in parts. send may keep them. The snapshot is released as soon as send fails or
// stalls, also if send has not returned.
func Write(machine interface{ Snapshot() machine.Snapshot }, send func([]byte) error) error {
	ready, gone, written := make(chan []byte), make(chan struct{}), make(chan error, 1)
	var writing panics.Group
	defer writing.Wait()
	defer close(gone)
	writing.Go(func() {
		defer close(ready)
		written <- write(takeSnapshot(machine), func(part []byte) error {
			select {
			case ready <- part:
				return nil
			case <-gone:
				return errors.New("the caller is gone")
			case <-time.After(stall):
				return fmt.Errorf("the caller has taken nothing for %s", stall)
			}
		})
	})
	for part := range ready {
		if err := send(part); err != nil {
			return err
		}
	}
	writing.Wait()
	if err := <-written; err != nil { // another replica, or another attempt, may do better
		return refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "the state was not sent whole: %v", err)
	}
	return nil
}

// takeSnapshot ends the process after a panic: a machine changes its own state for a snapshot, and may be left half changed.
func takeSnapshot(machine interface{ Snapshot() machine.Snapshot }) machine.Snapshot {
	defer panics.Recover(func(p *panics.Panic) { panics.EndProcess(p) })
	return machine.Snapshot()
}

func write(snap machine.Snapshot, send func([]byte) error) error {
	defer snap.Release()
	w := &parts{send: send}
	if _, err := snap.WriteTo(w); err != nil {
		return err
	}
	return w.flush()
}

// parts sends what is written to it. Each part has its own memory, since gRPC may read it after send has returned.
type parts struct {
	send func([]byte) error
	buf  []byte
}

func (p *parts) Write(data []byte) (int, error) {
	n := len(data)
	for len(data) > 0 {
		if p.buf == nil {
			p.buf = make([]byte, 0, partBytes)
		}
		fits := min(len(data), partBytes-len(p.buf))
		p.buf, data = append(p.buf, data[:fits]...), data[fits:]
		if len(p.buf) == partBytes {
			if err := p.flush(); err != nil {
				return 0, err
			}
		}
	}
	return n, nil
}

func (p *parts) flush() error {
	if len(p.buf) == 0 {
		return nil
	}
	full := p.buf
	p.buf = nil
	return p.send(full)
}

// Order lists the replicas in the order in which to ask them for their state: the one on this node, other followers, the
// leader.
func Order(replicas []string, self, leader string) []string {
	rank := func(node string) int {
		switch node {
		case leader:
			return 2
		case self:
			return 0
		}
		return 1
	}
	list := slices.Clone(replicas)
	slices.SortStableFunc(list, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	return list
}

// Ask asks the replicas in turn, until one has sent something. patience is how long each may take until then.
func Ask(ctx context.Context, replicas []string, patience time.Duration, send func([]byte) error,
	ask func(ctx context.Context, node string, send func([]byte) error) error,
) error {
	var err error = refusal.Errorf(typesv1.Reason_REASON_UNAVAILABLE, "the shard has no replica")
	for _, node := range replicas {
		one, cancel := context.WithCancel(ctx)
		timer := time.AfterFunc(patience, cancel)
		begun := false
		err = ask(one, node, func(part []byte) error {
			timer.Stop()
			begun = true
			return send(part)
		})
		timer.Stop()
		cancel()
		if err == nil || begun || ctx.Err() != nil {
			return err
		}
	}
	return err
}

// Restores reports whether a command may come from a restore into a shard.
func Restores(cmd *statev1.Command) bool {
	return cmd.GetStageChunk() != nil || cmd.GetRestoreRecords() != nil
}

// Command returns the command of a step of a restore, and the group that applies it.
func Command(cluster catalog.Cluster, req *spexv1.RestoreRequest) (group uint32, cmd *statev1.Command, err error) {
	invalid := func(format string, args ...any) error {
		return refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, format, args...)
	}
	cmd = &statev1.Command{}
	switch step := req.GetStep().(type) {
	case *spexv1.RestoreRequest_Begin:
		restore := &statev1.Restore{}
		if err := proto.Unmarshal(step.Begin.GetRestore(), restore); err != nil {
			return 0, nil, invalid("the restore cannot be decoded: %v", err)
		}
		cmd.Kind = &statev1.Command_BeginRestore{BeginRestore: restore}
	case *spexv1.RestoreRequest_Part:
		if err := proto.Unmarshal(step.Part.GetCommand(), cmd); err != nil {
			return 0, nil, invalid("the part of the backup cannot be decoded: %v", err)
		}
		if group = step.Part.GetShard(); !Restores(cmd) || group > cluster.Shards {
			return 0, nil, invalid("this is no part of a backup for one of the %d shards", cluster.Shards)
		}
		cmd = &statev1.Command{Kind: cmd.GetKind()}
	case *spexv1.RestoreRequest_End:
		cmd.Kind = &statev1.Command_EndRestore{EndRestore: &statev1.EndRestore{Revision: step.End.GetRevision(), Cancel: step.End.GetCancel()}}
	default:
		return 0, nil, invalid("the request names no step of a restore")
	}
	return group, cmd, nil
}
