// Package failpoint lets a crash test end the process at a named place in the code, between two
// particular steps. A marker file proves that the process reached the place.
//
// A place is one call of Hit, or of Error where the code can handle an error. Without
// the build tag failpoints, both functions are empty, and the compiler removes the calls.
// With the tag, Load reads from the environment what happens at which place:
//
//	SPEX_FAILPOINTS="cluster/verdict-before-propose=kill@3;store/logs-write=error@1"
//	SPEX_FAILPOINT_DIR=/some/directory
//
// An entry is a name, "=", an action and optionally "@N". With "@N", the failpoint acts
// only at the Nth hit, counted from 1 since the start of the process; without it, at every
// hit. The actions are
//
//	kill       write the marker, then end this process with SIGKILL
//	sleep:D    wait for the duration D, such as 500ms
//	block      wait while SPEX_FAILPOINT_DIR has the file that BlockFile names
//	error      return ErrInjected; only for places that call Error
//
// When a failpoint acts for the first time, it first writes a marker to disk: a file in
// SPEX_FAILPOINT_DIR with the name that MarkerFile returns. This takes a few milliseconds. Only the
// goroutine that hit the failpoint waits until the marker is written; the others continue.
//
// With the tag, a test can also set the clock of a running process:
//
//	SPEX_CLOCK_FILE=/some/file
//
// The file has the offset of the clock from the machine's clock ("+2h", "-30s", "0s"), its
// speed ("drift 1.01": the clock counts 101 seconds in 100, from its present time on), or
// both ("+2h drift 1.01"). The process reads the file again at most every 50 ms, and a test
// must replace it atomically. Only the wall time changes. The monotonic clock continues, as
// on a machine whose clock is set.
package failpoint

import (
	"errors"
	"strings"
)

// The environment variables that Load reads.
const (
	// EnvPoints has the entries, separated by semicolons.
	EnvPoints = "SPEX_FAILPOINTS"
	// EnvDir is the directory of the markers. It must exist.
	EnvDir = "SPEX_FAILPOINT_DIR"
	// EnvClock is the file that sets the wall clock of the process. It must exist.
	EnvClock = "SPEX_CLOCK_FILE"
)

// ErrInjected is wrapped by the error that Error returns for the action "error".
var ErrInjected = errors.New("injected by a failpoint")

// MarkerFile returns the name of the marker that a failpoint writes when it first acts.
func MarkerFile(name string) string { return strings.ReplaceAll(name, "/", ".") + ".hit" }

// BlockFile returns the name of the file that a test creates to make the action "block" wait, and removes to end the wait.
func BlockFile(name string) string { return strings.ReplaceAll(name, "/", ".") + ".block" }
