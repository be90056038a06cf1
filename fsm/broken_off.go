//go:build !spexbroken

package fsm

import statev1 "github.com/spexio/spex/proto/spex/state/v1"

// Each constant stands for a fault that a build with the tag spexbroken can inject; see package internal/sys/broken.
// In an ordinary build they are false, and the compiler removes the faults.
const (
	// brokenDedupe treats a repeated request as a new one.
	brokenDedupe = false
	// brokenVerdicts lets a later verdict about a step replace the first.
	brokenVerdicts = false
	// brokenOwnership lets a shard take requests about the slots that it has given away in a split.
	brokenOwnership = false
)

// overwriteVerdict does nothing in an ordinary build. With the tag spexbroken, it injects the fault brokenVerdicts.
func overwriteVerdict(*Shard, *statev1.RecordVerdict) {}
