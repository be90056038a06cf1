package local

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// stateDir is the subdirectory with the shard.
	stateDir = "state"
	// recordCache and blockCache bound the memory for instances.
	recordCache, blockCache = 24 << 20, 8 << 20
)

func (d *disk) openState(dir string, log *slog.Logger) error {
	id, err := d.identity()
	if err != nil {
		return err
	}
	d.stores = pebblekv.NewShared(pebblekv.Options{CacheBytes: blockCache, Logger: log})
	d.shard, err = diskstate.Open(diskstate.Options{
		Stores: d.stores, Dir: filepath.Join(dir, stateDir), Owner: hex.EncodeToString(id[:]), CacheBytes: recordCache, Logger: log,
	})
	return err
}

func (d *disk) state() *diskstate.Machine { return d.shard }

func (d *disk) closeState() (err error) {
	if d.shard != nil {
		err = d.shard.Close(context.Background())
	}
	if d.stores != nil {
		d.stores.Close()
	}
	return err
}

// replay applies an entry of the log, unless the shard's checkpoint has it.
func (e *engine) replay(ctx context.Context, index uint64, to target, entry []byte) error {
	e.logBytes += int64(len(entry))
	switch {
	case to != toCatalog && to != toShard:
		return fmt.Errorf("entry %d of the log is for the state machine %q, which this release does not have: use the release that wrote the entry", index, byte(to))
	case to == toShard && index <= e.shard.Applied():
		return ctx.Err()
	}
	e.awaitRoom(ctx.Done())
	if err := ctx.Err(); err != nil {
		return err
	}
	_, err := e.machine(to).Apply(index, entry)
	return err
}

// awaitRoom waits while changed instances fill the cache.
func (e *engine) awaitRoom(stop <-chan struct{}) {
	if e.state != nil {
		e.state.AwaitRoom(stop)
	}
}

// damaged returns a channel that is closed when the instances on disk turn out to be damaged.
func (e *engine) damaged() <-chan struct{} {
	if e.state == nil {
		return nil
	}
	return e.state.Failed()
}

// checkReads returns the error of a call that has read instances. If a read of the disk has failed, the shard's answer
// does not count, least of all "not found".
func (e *engine) checkReads(err error) error {
	if e.state == nil || e.state.Err() == nil {
		return clientError(err)
	}
	if err := e.checkOpen(); err != nil { // Close has ended the read
		return clientError(err)
	}
	remedy := "; then open the directory again"
	if errors.Is(e.state.Err(), diskstate.ErrDamaged) {
		remedy = ": restore the directory from a copy"
	}
	return clientError(&refusal.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE, Message: e.state.Err().Error() + remedy})
}
