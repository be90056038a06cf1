package requestjson

import (
	"cmp"
	"time"

	"github.com/tidwall/gjson"
	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Salvage returns what can be read of a step that cannot be decoded, as far as its count and its mark need it.
func Salvage(text gjson.Result) *spexv1.TransitionRequest {
	field := func(name string) string { return string([]rune(text.Get(name).String())) }
	step := &spexv1.TransitionRequest{
		Namespace: field("namespace"), Spec: field("spec"), Id: field("id"), RequestId: cmp.Or(field("request_id"), field("requestId")),
		Action: field("action"), ToState: cmp.Or(field("to_state"), field("toState")), Begins: text.Get("begins").Bool(),
	}
	if at, err := time.Parse(time.RFC3339Nano, cmp.Or(field("event_time"), field("eventTime"))); err == nil {
		step.EventTime = timestamppb.New(at)
	}
	return step
}
