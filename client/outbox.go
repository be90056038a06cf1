package client

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// OutboxRow returns a step as JSON in ASCII, for the column step of an outbox table. Insert it in the transaction that takes the step,
// and `spex ingest --outbox` delivers it. The arguments are those of Client.Transition. For a beginning, pass WithBegins, and
// WithInstanceMeta for its metadata.
//
// The sender is that of WithSender, or else the default of Options.Sender. The trace is that of WithTraceID, for example
// WithTraceID(spexotel.TraceID(ctx)). Without WithRequestID and WithEventTime, the table supplies the request id and the time.
//
// OutboxRow never fails, uses no network, and may be called concurrently. It leaves out unusable fields as Client.InitAsync does. A
// row with an unusable id, action or state is refused when it is delivered, and stays in the table with the reason.
func OutboxRow(id, action, state string, opts ...StepOption) string {
	ofTable := &timestamppb.Timestamp{} // keeps WithVersion from reading the clock
	step := &spexv1.TransitionRequest{Id: id, Action: action, ToState: state, EventTime: ofTable}
	call := stepCall{step: step}
	for _, o := range opts {
		o.applyStep(&call)
	}
	if step.EventTime == ofTable {
		step.EventTime = nil
	}
	step.Sender = cleaned(cmp.Or(step.Sender, newStamper(nil, nil).sender))
	call.fit()
	makeNamesEncodable(step)
	encoded, _ := protojson.MarshalOptions{UseProtoNames: true}.Marshal(step) // all texts and times are valid by now
	var compact bytes.Buffer
	_ = json.Compact(&compact, encoded) // protojson varies its spaces
	return inASCII(compact.String())
}

// makeNamesEncodable replaces what is not UTF-8 by a control character. A server still refuses such a name, whereas U+FFFD
// would make one instance of two.
func makeNamesEncodable(step *spexv1.TransitionRequest) {
	names := []*string{&step.Id, &step.Action, &step.ToState, &step.FromState, &step.Spec}
	if step.Position != nil {
		names = append(names, &step.Position.Source)
	}
	for _, name := range names {
		*name = strings.ToValidUTF8(*name, "\x1a")
	}
}

// inASCII escapes all other characters of a JSON text, so that a database takes it in any encoding.
func inASCII(text string) string {
	b := make([]byte, 0, len(text))
	for _, unit := range utf16.Encode([]rune(text)) {
		if unit < utf8.RuneSelf {
			b = append(b, byte(unit))
		} else {
			b = fmt.Appendf(b, `\u%04x`, unit)
		}
	}
	return string(b)
}
