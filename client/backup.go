package client

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// ReadState reads the state of a shard, or of the catalog (0), for a backup: in the format of snapshots, with everything
// that was acknowledged before the call. begin returns where an attempt writes the state. The client calls it again, and
// begins from the start, when a connection breaks. The call may take any time, but gives up when attempts have failed for
// Options.Timeout without any data.
//
// The states of all shards have each instance once, also if shards are split meanwhile: that of a shard which the cluster
// began with has the records of all that were split off it, each after its own header, and theirs are empty.
func (c *Client) ReadState(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error {
	return c.readState(ctx, &spexv1.ReadStateRequest{Shard: shard}, begin)
}

// ReadShard is ReadState for the slots that the shard has now. Its header names them once it has taken part in a split.
func (c *Client) ReadShard(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error {
	return c.readState(ctx, &spexv1.ReadStateRequest{Shard: shard, OwnSlots: true}, begin)
}

func (c *Client) readState(ctx context.Context, req *spexv1.ReadStateRequest, begin func() (io.Writer, error)) error {
	ctx, done, err := c.startUnboundedCall(ctx)
	if err != nil {
		return err
	}
	defer done()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	var local error // a failure on this side, which no other node can mend
	heard := time.Now()
	err = c.attempts(ctx, &progress{call: call{name: "ReadState", unbounded: true}}, func(ctx context.Context, ep *endpoint) (sent bool, err error) {
		stream, err := spexv1.NewBackupServiceClient(ep.conn).ReadState(ctx, req)
		sent = err == nil
		for w := io.Writer(nil); err == nil; {
			var part *spexv1.ReadStateResponse
			if part, err = stream.Recv(); err != nil && !errors.Is(err, io.EOF) {
				break
			}
			if w == nil { // only now: an attempt without data costs the caller nothing
				w, local = begin()
			}
			if local == nil && err == nil {
				_, local = w.Write(part.GetData())
			}
			if heard = time.Now(); local != nil || err != nil {
				return true, nil
			}
		}
		if time.Since(heard) >= c.opts.Timeout {
			giveUp(context.DeadlineExceeded)
		}
		return sent, err
	})
	return errors.Join(local, err)
}

// RecordBackup tells the cluster that a backup is complete, for its metrics. began is when the backup began.
func (c *Client) RecordBackup(ctx context.Context, began time.Time, instances, bytes uint64) (*spexv1.RecordBackupResponse, error) {
	return unary(ctx, c, call{name: "RecordBackup", write: true}, &spexv1.RecordBackupRequest{BeganAt: timestamppb.New(began), Instances: instances, Bytes: bytes},
		func(ep *endpoint) rpc[spexv1.RecordBackupRequest, spexv1.RecordBackupResponse] {
			return spexv1.NewBackupServiceClient(ep.conn).RecordBackup
		})
}

// Restore does one step of a restore. Every step may be repeated.
func (c *Client) Restore(ctx context.Context, req *spexv1.RestoreRequest) (*spexv1.RestoreResponse, error) {
	return unary(ctx, c, call{name: "Restore", write: true}, req,
		func(ep *endpoint) rpc[spexv1.RestoreRequest, spexv1.RestoreResponse] {
			return spexv1.NewBackupServiceClient(ep.conn).Restore
		})
}
