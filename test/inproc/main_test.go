package inproc

import (
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"

	"github.com/spexio/spex/internal/testkit/long"
)

func TestMain(m *testing.M) {
	long.AtOnce(5)
	long.DiskInMemory()
	if !raceDetector { // which also runs the tests of large requests
		nodeMemory = long.Pick[uint64](128<<20, 0)
	}
	debug.SetGCPercent(300) // each collection scans and shrinks the stacks of thousands of goroutines
	goleak.VerifyTestMain(m,
		// A library below the stores starts this goroutine in its init, once per process.
		goleak.IgnoreTopFunction("github.com/golang/glog.(*fileSink).flushDaemon"),
	)
}
