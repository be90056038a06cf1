package backup

import (
	"cmp"
	"io"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/snapshot"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// trialLoad passes the records after each header of a file to a machine, which checks what a node would check. Its zero value
// is ready, and the caller must call end.
type trialLoad struct {
	// out goes through pipe to the machine of the present header, which answers on loaded. It is nil without one.
	out    *snapshot.Writer
	pipe   *io.PipeWriter
	loaded chan error
}

// begin starts another machine if a record is a header.
func (l *trialLoad) begin(rec *statev1.Record) error {
	if rec.GetShardHeader() == nil {
		return nil
	}
	if err := l.end(nil); err != nil {
		return err
	}
	r, w := io.Pipe()
	loaded := make(chan error, 1)
	go func() {
		err := loadShard(r)
		_ = r.CloseWithError(err)
		loaded <- err
	}()
	l.out, l.pipe, l.loaded = snapshot.NewWriter(w), w, loaded
	return nil
}

func (l *trialLoad) record(raw []byte) error {
	if l.out == nil {
		return errNoShard
	}
	return l.out.Record(raw)
}

// end waits for the machine. failed says why its records have ended early.
func (l *trialLoad) end(failed error) error {
	if l.out == nil {
		return failed
	}
	if failed == nil {
		failed = l.out.Close()
	}
	_ = l.pipe.CloseWithError(failed)
	l.out = nil
	return cmp.Or(failed, <-l.loaded)
}

func loadShard(r io.Reader) error {
	machine, err := fsm.OpenShard(forgetful{kv.NewMemory()}, 0)
	if err != nil {
		return err
	}
	return machine.Restore(r)
}

// forgetful is a store that stays empty. A machine does not read what it has written while it loads a snapshot.
type forgetful struct{ kv.Store }

func (forgetful) Write(kv.Batch) error { return nil }

func (forgetful) Replace(fill func(kv.Store) error) (kv.Store, error) {
	next := forgetful{kv.NewMemory()}
	return next, fill(next)
}
