package golden

import (
	"fmt"
	"testing"
)

const (
	// doubtsLevel is the feature level that doubtsStory needs. From this level on, a restore marks instances unless nothing was lost.
	doubtsLevel = 11
	utility     = "/v1/namespaces/utility/"
	meter       = `name: meter
model: specification
data: {reading: number}
rules:
  - {name: rises, action: read, require: data.reading >= last.reading}
transitions:
  - [stored, fit, running]
  - [running, read, running]
`
	meterIsRemoved = meter + "  - [running, remove, removed]\n"
	meterIsSealed  = meter + "  - [running, seal, sealed]\n  - [sealed, remove, removed]\n"
)

// metered is a step of a meter that a process took at a second of one minute.
func metered(id, process, second, fields string) call {
	const body = `{"sender": {"service": "grid", "replica": %q}, "event_time": "2020-06-01T09:00:%sZ", %s}`
	return call{"POST", utility + "instances/" + id + "/transitions", fmt.Sprintf(body, process, second, fields)}
}

// doubtsStory stores an open rollout, swapped steps, the mark of a missing step, and a previous value.
func doubtsStory() []call {
	const begins = `"spec": "meter", "begins": true`
	return []call{
		{"POST", utility + "specifications", meterIsRemoved},
		{"POST", utility + "specifications/meter/rollout", fmt.Sprintf(`{"action": "ROLLOUT_ACTION_BEGIN", "document": %q}`, meterIsSealed)},
		metered("swapped", "a", "01", begins),
		metered("swapped", "b", "10.10", `"action": "remove"`),
		metered("swapped", "a", "10.15", `"action": "fit"`),
		metered("marked", "a", "01", begins),
		{"POST", "/v1/transitions:batch", `{"dropped": [{"namespace": "utility", "run": 1, "count": 1,
			"steps": [{"id": "marked", "action": "fit", "request_id": "fit", "event_time": "2020-06-01T09:00:10Z"}]}]}`},
		metered("marked", "a", "20", `"action": "seal"`),
		metered("counting", "a", "01", begins),
		metered("counting", "a", "10", `"action": "fit", "data": {"reading": 70}, "version": 1`),
	}
}

// doubtsQuestions change nothing.
func doubtsQuestions() (list []call) {
	for _, path := range []string{
		"deviations", "specifications/meter", "instances/swapped", "instances/swapped/history", "instances/marked", "instances/marked/history",
	} {
		list = append(list, call{"GET", utility + path, ""})
	}
	return list
}

// wantDoubts checks what only new steps show of doubtsStory: the previous value, the old way of the rollout, and the end of the mark.
func wantDoubts(t *testing.T, address string) {
	t.Helper()
	want := func(c call, fields map[string]any) { wantAnswer(t, address, c, fields) }
	want(metered("counting", "a", "20", `"action": "read", "data": {"reading": 69}`), map[string]any{"conformance": "forbidden"})
	want(metered("counting", "a", "30", `"action": "remove"`), map[string]any{"conformance": "ok"})
	want(metered("marked", "a", "10", `"action": "fit", "request_id": "fit"`), map[string]any{"conformance": "ok"})
	want(call{"GET", utility + "instances/marked", ""}, map[string]any{"instance": map[string]any{"lacks_step": false, "conformance": "ok"}})
}
