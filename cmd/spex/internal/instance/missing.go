package instance

import (
	"time"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MissingStepJSON is a step that an instance lacks.
type MissingStepJSON struct {
	Action    string `json:"action"`               // empty if it is unknown
	Reason    string `json:"reason"`               // `refused`, `dropped`, `too_early`, `too_late`, `lost`, `cause`, `gap`, `id_clash` or `restore`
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
