package api

import (
	"testing"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
)

func TestEntryTimeNeverRunsBackwards(t *testing.T) {
	machine := newReader(t).Machine
	last := machine.Time()
	for offset, want := range map[time.Duration]time.Time{-time.Hour: last, 0: last, time.Hour: last.Add(time.Hour)} {
		if got := EntryTime(machine, last.Add(offset)); !got.Equal(want) {
			t.Errorf("%v after the last entry: %v, want %v", offset, got, want)
		}
	}
}

func TestTookEffect(t *testing.T) {
	for _, tt := range []struct {
		value any
		want  bool
	}{
		{&fsm.TimeoutResult{Fired: true}, true}, {&fsm.TimeoutResult{}, false},
		{&fsm.PruneResult{Pruned: true}, true}, {&fsm.PruneResult{}, false},
		{&fsm.EndHoldResult{Lost: 1}, true}, {&fsm.EndHoldResult{Took: make([]machine.StepRef, 1)}, true}, {&fsm.EndHoldResult{}, false},
		{nil, false},
	} {
		if got := TookEffect(tt.value); got != tt.want {
			t.Errorf("%T %+v: %v", tt.value, tt.value, got)
		}
	}
}
