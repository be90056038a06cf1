package requestjson

import (
	"cmp"
	"regexp"
	"strings"
	"time"

	"github.com/tidwall/gjson"
	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Salvage returns what can be read of a step that cannot be decoded, as far as its count and its mark need it. If the step may have an
// event time that cannot be read, the result has UnknownTime.
func Salvage(text gjson.Result) *spexv1.TransitionRequest {
	field := func(name string) string { return string([]rune(text.Get(name).String())) }
	step := &spexv1.TransitionRequest{
		Namespace: field("namespace"), Spec: field("spec"), Id: field("id"), RequestId: cmp.Or(field("request_id"), field("requestId")),
		Action: field("action"), ToState: cmp.Or(field("to_state"), field("toState")), Begins: text.Get("begins").Bool(),
	}
	if at, err := time.Parse(time.RFC3339Nano, cmp.Or(field("event_time"), field("eventTime"))); err == nil {
		step.EventTime = timestamppb.New(at)
	} else if mayHaveTime(text) {
		step.EventTime = UnknownTime()
	}
	return step
}

// UnknownTime returns the event time of a missing step whose own time cannot be read. It is no valid timestamp, so that Spex takes no
// other time in its place.
func UnknownTime() *timestamppb.Timestamp { return &timestamppb.Timestamp{Nanos: -1} }

// timeField finds the name of the event time, also if it is misspelt as in "EventTime" or "event-time".
var timeField = regexp.MustCompile(`(?i)event.?time`)

// mayHaveTime reports whether the writer of a step may have given it an event time: the step names one, or its end is cut off.
func mayHaveTime(text gjson.Result) bool {
	if !text.IsObject() || !gjson.Valid(text.Raw) {
		whole := strings.TrimSpace(text.String())
		return timeField.MatchString(whole) || !strings.HasSuffix(whole, "}")
	}
	for name, value := range text.Map() {
		if timeField.MatchString(name) && value.Type != gjson.Null {
			return true
		}
	}
	return false
}
