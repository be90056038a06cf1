package view

import (
	"time"
)

// The structs whose names end in JSON, here and with the commands, define the JSON of the command line.
// TestJSONReference generates docs/cli/json.md from these structs: the comment after a field is its meaning
// there. Unknown values are null, lists are never null, times are RFC 3339 in UTC.

// JSONTime is a point in time: RFC 3339 with up to nine decimals, in UTC; null when there is none.
type JSONTime time.Time

// MarshalJSON implements json.Marshaler.
func (t JSONTime) MarshalJSON() ([]byte, error) {
	tm := time.Time(t)
	if tm.IsZero() {
		return []byte("null"), nil
	}
	return []byte(`"` + tm.UTC().Format(time.RFC3339Nano) + `"`), nil
}

// Time returns t, which is zero if there is none.
func (t JSONTime) Time() time.Time { return time.Time(t) }

// UnmarshalJSON implements json.Unmarshaler.
func (t *JSONTime) UnmarshalJSON(data []byte) error {
	var tm time.Time
	if err := tm.UnmarshalJSON(data); err != nil {
		return err
	}
	*t = JSONTime(tm)
	return nil
}

// TransitionJSON is one element of a transition relation.
type TransitionJSON struct {
	From   string `json:"from"`
	Action string `json:"action"`
	To     string `json:"to"`
}

// JudgementJSON has the reasons behind the verdict about a step.
type JudgementJSON struct {
	Verdict            string  `json:"verdict"`
	Reason             string  `json:"reason"` // a stable code, such as `ACTION_NOT_IN_SPEC`
	Explanation        string  `json:"explanation"`
	WithPending        *string `json:"with_pending"`        // the verdict if the unreviewed deviations join the model too; null without any
	BaselineEquivalent bool    `json:"baseline_equivalent"` // the model without the step was equivalent to its specification
	SpecVersion        uint64  `json:"spec_version"`
	ModelVersion       uint64  `json:"model_version"`
	PendingVersion     uint64  `json:"pending_version"`
	Rule               string  `json:"rule"`  // the argument that decided the verdict, such as `E2` or `L`; all are exact
	Grade              *string `json:"grade"` // the grade of the model with the step; null unless it has one initialisation
}

// ModelJSON describes an implementation model.
type ModelJSON struct {
	Spec               string `json:"spec"`
	SpecVersion        uint64 `json:"spec_version"`
	Mode               string `json:"mode"`
	Version            uint64 `json:"version"` // grows with every change of the model
	ModeRevision       uint64 `json:"mode_revision"`
	Transitions        uint32 `json:"transitions"`         // the number of transitions, with the initialisation
	Deviations         uint32 `json:"deviations"`          // distinct deviations that no one has reviewed
	AcknowledgedShards uint32 `json:"acknowledged_shards"` // shards that have handed over (while sealing), or use the model (once sealed)
	Shards             uint32 `json:"shards"`              // the number of all shards
	Equivalent         *bool  `json:"equivalent"`          // it is branching bisimilar to its specification; null if not computed
}

// Show writes the transition as ShowTransition does.
func (t TransitionJSON) Show() string { return ShowTransition(t.From, t.Action, t.To) }

// CoverageJSON counts the transitions of the left system that the right system has shown, and lists the
// others.
type CoverageJSON struct {
	Shown   int              `json:"shown"`   // transitions that were seen
	Total   int              `json:"total"`   // all transitions, without internal steps that change nothing
	Missing []TransitionJSON `json:"missing"` // those that were not seen
}
