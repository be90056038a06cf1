// Package order tests that Spex judges steps in the order in which they happened, however they arrive.
//
// A seed makes specifications, the stories of instances, and the messages in which reporters tell these stories. A play delivers the
// messages to a system, and disturbs the system meanwhile. The oracle is `spex log check` on the sorted log. It knows nothing of how a
// late step takes its place: change it only after the manual.
//
// The reference is the oracle for verdicts: see internal/testkit/reference. The wallets cover what it does not know yet. Their simulated system
// knows which of its steps is wrong.
package order

import (
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"

	"github.com/spexio/spex/internal/testkit/long"
)

func TestMain(m *testing.M) {
	long.DiskInMemory()
	debug.SetGCPercent(800) // the heap is small, and each search leaves much garbage
	goleak.VerifyTestMain(m,
		// A library below the stores starts this goroutine in its init, once per process.
		goleak.IgnoreTopFunction("github.com/golang/glog.(*fileSink).flushDaemon"),
	)
}
