package transport

import (
	"testing"

	"go.uber.org/goleak"
)

// TestMain fails if a test leaves a goroutine behind. The tests cannot check that themselves: under the fake clock of synctest, goleak
// does not really wait, and so it reports goroutines of earlier tests that are about to end.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
