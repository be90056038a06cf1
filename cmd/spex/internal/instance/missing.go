package instance

import (
	"fmt"
	"time"

	"github.com/spexio/spex/internal/verdict/missingstep"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MissingStepJSON is a step that an instance lacks.
type MissingStepJSON struct {
	Action    string `json:"action"`               // empty if it is unknown
	Reason    string `json:"reason"`               // `refused`, `dropped`, `too_early`, `too_late`, `lost`, `cause` or `restore`
	EventTime string `json:"event_time,omitempty"` // send the step with this time to end the mark
	Skipped   bool   `json:"skipped,omitempty"`    // only if it was dropped with a record that ingest has skipped
}

func missingStepsJSON(i *spexv1.Instance) []MissingStepJSON {
	list := []MissingStepJSON{}
	for _, m := range i.GetMissingSteps() {
		step := MissingStepJSON{Action: m.GetAction(), Reason: m.GetReason(), Skipped: m.GetSkipped()}
		if m.GetEventTime() != nil {
			step.EventTime = m.GetEventTime().AsTime().Format(time.RFC3339Nano)
		}
		list = append(list, step)
	}
	return list
}

// lacks names each step that an instance of a server before v0.7.0 lacks.
func lacks(i *spexv1.Instance) (lines []string) {
	steps := missingStepsJSON(i)
	if i.GetLacksStep() && len(steps) == 0 {
		steps = []MissingStepJSON{{Reason: missingstep.TooLate}}
	}
	for _, m := range steps {
		name := "a step"
		if m.Action != "" {
			name = fmt.Sprintf("the step %q", m.Action)
		}
		if m.EventTime != "" {
			name += " of " + m.EventTime
		}
		lines = append(lines, name+", which "+missingstep.Why(m.Reason))
	}
	return lines
}
