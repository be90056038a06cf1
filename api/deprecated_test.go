package api

import (
	"bytes"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/verdict/conformance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// drawText draws a text, which is often empty.
func drawText(t *rapid.T, label string) string {
	return rapid.SampledFrom([]string{"", "paid", "a longer text, with \u00e4", string(bytes.Repeat([]byte{'x'}, 200))}).Draw(t, label)
}

func drawNumber(t *rapid.T, label string) uint64 {
	return rapid.SampledFrom([]uint64{0, 1, 127, 128, 1 << 40, 1<<64 - 1}).Draw(t, label)
}

// The log gets the same bytes for a step, whichever function encodes its command.
func TestAppendStepCommand(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := &spexv1.TransitionRequest{
			Namespace: drawText(t, "namespace"), Id: drawText(t, "id"), Action: drawText(t, "action"), ToState: drawText(t, "state"), RequestId: drawText(t, "request"),
			ExpectedSeq: drawNumber(t, "seq"), Incarnation: drawNumber(t, "incarnation"), After: rapid.SliceOfN(rapid.Just("cause"), 0, 3).Draw(t, "after"),
		}
		if rapid.Bool().Draw(t, "timed") {
			r.EventTime = timestamppb.New(time.Unix(0, rapid.Int64().Draw(t, "time")))
		}
		specs := rapid.SliceOfN(rapid.SampledFrom([]string{"order", "loan"}), 0, 3).Draw(t, "specs")
		cmd := StepCommand(r, specs)
		cmd.Principal = drawText(t, "principal")
		want, err := proto.MarshalOptions{Deterministic: true}.Marshal(cmd)
		if err != nil {
			t.Fatal(err)
		}
		if got := AppendStepCommand([]byte("before"), cmd.Principal, r, specs); !bytes.Equal(got, append([]byte("before"), want...)) {
			t.Fatalf("got  %x\nwant %x", got[6:], want)
		}
	})
}

// A response that AppendStepResponse encodes is that of StepResponse, without the fields of the request.
func TestAppendStepResponse(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := &fsm.StepResult{
			Ref:  fsm.StepRef{Key: fsm.Key{Namespace: "default", ID: "x"}, Incarnation: drawNumber(t, "incarnation"), Seq: drawNumber(t, "seq")},
			From: drawText(t, "from"), Action: "pay", State: drawText(t, "state"), Verdict: typesv1.Verdict(rapid.IntRange(0, 4).Draw(t, "verdict")),
			Duplicate: rapid.Bool().Draw(t, "duplicate"), Allowed: rapid.Bool().Draw(t, "allowed"),
			Spec: fsm.SpecKey{Name: drawText(t, "spec"), Version: drawNumber(t, "version")}, ModelVersion: drawNumber(t, "model"), Index: drawNumber(t, "index"),
		}
		switch rapid.IntRange(0, 7).Draw(t, "more") {
		case 0:
			r.Rejected = true
		case 1:
			r.OffModel = true
		case 2:
			r.Judgement = &typesv1.Judgement{}
		case 3:
			r.RunViolation = &typesv1.RunViolation{}
		case 4:
			r.Held = &fsm.HeldView{}
		case 5:
			r.Context = &fsm.StepContext{}
		case 6:
			r.Conformance = conformance.Pending
		default:
			r.Conformance = conformance.OK
		}
		want := StepResponse(9, r)
		plain := r.Judgement == nil && r.RunViolation == nil && r.Held == nil && r.Context == nil && !r.Rejected && !r.OffModel && want.GetExplanation() == ""
		data, ok := AppendStepResponse(nil, 9, r, r.State)
		if ok != plain || !ok && len(data) > 0 {
			t.Fatalf("encoded %t, %d bytes; want %t", ok, len(data), plain)
		}
		got := &spexv1.StepResponse{}
		if err := proto.Unmarshal(data, got); err != nil {
			t.Fatal(err)
		}
		want.Namespace, want.Id, want.Action = "", "", ""
		if ok && !proto.Equal(got, want) {
			t.Fatalf("got  %v\nwant %v", got, want)
		}
	})
}
