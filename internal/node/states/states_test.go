package states

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// large is a machine, and its snapshot of 100 parts.
type large struct {
	// damage is what reading fails with after the first parts.
	damage   error
	written  atomic.Int64
	released atomic.Bool
}

func (l *large) Snapshot() machine.Snapshot { return l }
func (l *large) Index() uint64              { return 1 }
func (l *large) Release()                   { l.released.Store(true) }

func (l *large) WriteTo(w io.Writer) (int64, error) {
	for part := make([]byte, partBytes); l.written.Add(1) <= 100; {
		if _, err := w.Write(part); err != nil {
			return 0, err
		}
		if l.damage != nil {
			return 0, l.damage
		}
	}
	return 100 * partBytes, nil
}

func TestSnapshotsAreAlwaysReleased(t *testing.T) {
	gone := errors.New("the connection is closed")
	unavailable := func(err error) bool { return refusal.ReasonOf(err) == typesv1.Reason_REASON_UNAVAILABLE }
	synctest.Test(t, func(t *testing.T) {
		m := &large{}
		if err := Write(m, func([]byte) error { return gone }); err != gone || !m.released.Load() || m.written.Load() > 2 {
			t.Errorf("a caller that is gone: %v, released %t after %d parts", err, m.released.Load(), m.written.Load())
		}
		m = &large{}
		err := Write(m, func([]byte) error {
			time.Sleep(stall + time.Second)
			if !m.released.Load() || m.written.Load() > 2 {
				t.Errorf("a caller that hangs: released %t after %d parts", m.released.Load(), m.written.Load())
			}
			return nil
		})
		if !unavailable(err) {
			t.Errorf("a caller that hung: %v", err)
		}
		m = &large{}
		if err := Write(m, func([]byte) error { time.Sleep(stall - time.Second); return nil }); err != nil || !m.released.Load() {
			t.Errorf("a caller that needs a day: %v, released %t", err, m.released.Load())
		}
		m = &large{damage: errors.New("bad checksum")}
		if err := Write(m, func([]byte) error { return nil }); !unavailable(err) || !m.released.Load() {
			t.Errorf("a disk that fails: %v, released %t", err, m.released.Load())
		}
	})
}
