package shardparts

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/storage/snapshot"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/slot"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Read passes the snapshot of a shard to send, in pieces.
type Read func(shard uint32, send func([]byte) error) error

// Send sends the state of one shard, or of the catalog. send may keep the pieces.
func Send(shard uint32, read Read, send func([]byte) error) error {
	out := snapshot.NewWriter(pieces(send))
	if _, err := read.copy(shard, out); err != nil {
		return err
	}
	return out.Close()
}

// Join sends a state with the slots that a shard had when its cluster began. It is framed as one snapshot, and has the records
// of each shard that has some of these slots now, after that shard's header. send may keep the pieces.
//
// This is for programs that know nothing of splits: they count the shards once, and read one after the other. They get
// Empty for the shards that were split off.
func Join(shard uint32, founded machine.Slots, read Read, send func([]byte) error) error {
	out, starts, founding := snapshot.NewWriter(pieces(send)), Starts{}, Founding{shard: founded}
	for left := founded; ; shard = starts[left.First] {
		if shard == 0 {
			return fmt.Errorf("no shard is known to begin at slot %d", left.First)
		}
		h, err := read.copy(shard, out)
		if err != nil {
			return err
		}
		has := founding.SlotsOf(shard, h)
		if has.First != left.First || has.End <= has.First {
			return fmt.Errorf("shard %d does not begin at slot %d", shard, left.First)
		}
		if left.First = has.End; left.First >= left.End {
			return out.Close()
		}
		starts.Learn(h)
	}
}

// Empty sends a state that has a header without slots, and nothing else. restore is the newest one into the cluster, or nil.
func Empty(restore *statev1.Restore, send func([]byte) error) error {
	h := &statev1.ShardHeader{Origin: &statev1.Split{First: slot.Count, End: slot.Count}, Restore: restore}
	_, err := snapshot.NewView(0, func(emit func(*statev1.Record) error) error {
		return emit(&statev1.Record{Kind: &statev1.Record_ShardHeader{ShardHeader: h}})
	}).WriteTo(pieces(send))
	return err
}

// copy adds the records of a shard to out, and returns its header. That is nil for the catalog.
func (read Read) copy(shard uint32, out *snapshot.Writer) (header *statev1.ShardHeader, err error) {
	r, w := io.Pipe()
	var unsent, damaged error
	var copying panics.Group
	defer copying.Wait()
	defer w.Close() // after a panic of read
	copying.Go(func() {
		defer r.Close() // after a panic of this goroutine
		damaged = snapshot.Read(r, func(raw []byte) error {
			if header == nil && shard != 0 {
				if err := snapshot.Decode(raw, func(r *statev1.Record) error { header = r.GetShardHeader(); return nil }); err != nil {
					return err
				}
			}
			unsent = out.Record(raw)
			return unsent
		})
		_ = r.CloseWithError(damaged)
	})
	err = read(shard, func(piece []byte) error {
		_, err := w.Write(piece)
		return err
	})
	_ = w.CloseWithError(err) // nil: the end of the snapshot
	copying.Wait()
	return header, cmp.Or(unsent, err, damaged)
}

// pieces sends what is written to it, in pieces that fit into messages and have their own memory.
type pieces func([]byte) error

func (send pieces) Write(data []byte) (int, error) {
	for piece := range slices.Chunk(data, 256<<10) {
		if err := send(bytes.Clone(piece)); err != nil {
			return 0, err
		}
	}
	return len(data), nil
}
