package diskstate

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/feature"
)

func TestMachinesSweepInTurnsAndNotDuringSplits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s sweeping
		wantWait := func(when string, want time.Duration) {
			t.Helper()
			if got := s.begin(); got != want {
				t.Fatalf("%s, a machine waits for %v, want %v", when, got, want)
			}
		}
		wantWait("at first", 0)
		wantWait("during the step of another", sweepTurn)
		time.Sleep(100 * time.Millisecond)
		s.end(100 * time.Millisecond)
		wantWait("after a step", 300*time.Millisecond)
		time.Sleep(300 * time.Millisecond)
		wantWait("after the pause", 0)
		s.delay()
		s.end(0)
		wantWait("after a split during a step", sweepDelay)
	})
}

func TestAllBytesAreOwnOnceNothingIsLeftToSweep(t *testing.T) {
	use(t, options(t), func(m *Machine) {
		apply(t, m, 5, feature.Disk)
		must(t, m.Checkpoint(t.Context()))
		m.kept.Store(1)
		if own := m.OwnBytes(); own != 1 {
			t.Errorf("before the sweep, %d of %d bytes are own", own, m.Bytes())
		}
		if next := m.sweepSome(); next != nil || m.OwnBytes() <= 1 {
			t.Errorf("after the sweep, %d of %d bytes are own", m.OwnBytes(), m.Bytes())
		}
	})
}
