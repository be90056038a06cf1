package fsm

import (
	"fmt"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// FeatureLevel is the newest level of entries that this build can apply. A
// leader proposes nothing above the level that the catalog allows.
const FeatureLevel = feature.Newest

// The first feature level with each of these features. Package internal/feature has all levels, and says what they mean.
const (
	LevelAnswers = feature.Answers // answers for transitions that a model has without a review
	LevelBehind  = feature.Behind  // steps that name the request of the step before them
	LevelCallers = feature.Callers // tokens and the audit log
	LevelNotes   = feature.Notes   // notes in the catalog
	LevelRestore = feature.Restore // the restore of backups
	LevelLookup  = feature.Lookup  // steps that are looked up in their specification
	LevelErasure = feature.Erasure // erasure
	LevelRules   = feature.Rules   // data, rules and observations
	LevelDisk    = feature.Disk    // checkpoints in place of full snapshots
	LevelSplit   = feature.Split   // splits
	LevelZones   = feature.Zones   // zones and auto_split
)

// checkReadable refuses the specification in a snapshot if this build cannot run its rules.
func checkReadable(s *typesv1.Specification) error {
	if what := rules.Unreadable(s.GetRules()...); what != "" {
		return fmt.Errorf("the specification %q has %s that this build does not know: %w", s.GetName(), what, feature.ErrNewer)
	}
	return nil
}
