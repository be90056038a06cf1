package fsm

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	// Each hash allocates a large buffer while the heap is small, so the collector would run all the time.
	debug.SetGCPercent(800)
	m.Run()
}
