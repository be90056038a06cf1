//go:build !spexbroken

package fsm

import statev1 "github.com/spexio/spex/proto/spex/state/v1"

// Each constant stands for a bug that a build with the tag spexbroken can inject, so that tests can prove that they notice it; see package
// internal/sys/broken. In an ordinary build they are false, and the compiler removes the bugs.
const (
	// brokenDedupe injects a bug for tests: a shard treats a retry as a new request.
	brokenDedupe = false
	// brokenVerdicts injects a bug for tests: a later verdict about a step replaces the first.
	brokenVerdicts = false
	// brokenOwnership injects a bug for tests: a shard takes requests about the slots that it has given away in a split.
	brokenOwnership = false
)

// overwriteVerdict does nothing in an ordinary build. With the tag spexbroken, it injects a bug for tests: it replaces a step's verdict.
func overwriteVerdict(*Shard, *statev1.RecordVerdict) {}
