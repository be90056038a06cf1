package api

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/spexio/spex/fsm"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The functions of this file encode the messages that every step needs, without the garbage and the
// reflection of package proto. A test compares them with that package.

// AppendStepCommand appends the encoded command for a Transition request; see StepCommand.
func AppendStepCommand(b []byte, principal string, r *spexv1.TransitionRequest, specs []string) []byte {
	eventTime := uint64(UnixNanos(r.EventTime))
	key := stringSize(1, r.Namespace) + stringSize(2, r.Id)
	step := 1 + protowire.SizeBytes(key) + stringSize(2, r.Action) + stringSize(3, r.ToState) + stringSize(4, r.RequestId) +
		uintSize(5, r.ExpectedSeq) + uintSize(6, eventTime) + uintSize(7, r.Incarnation)
	for _, id := range r.After {
		step += protowire.SizeTag(180) + protowire.SizeBytes(len(id))
	}
	for _, name := range specs {
		step += protowire.SizeTag(200) + protowire.SizeBytes(len(name))
	}
	b = appendString(b, 1, principal)
	b = appendLength(b, 21, step)
	b = appendLength(b, 1, key)
	b = appendString(b, 1, r.Namespace)
	b = appendString(b, 2, r.Id)
	b = appendString(b, 2, r.Action)
	b = appendString(b, 3, r.ToState)
	b = appendString(b, 4, r.RequestId)
	b = appendUint(b, 5, r.ExpectedSeq)
	b = appendUint(b, 6, eventTime)
	b = appendUint(b, 7, r.Incarnation)
	for _, id := range r.After {
		b = protowire.AppendString(protowire.AppendTag(b, 180, protowire.BytesType), id)
	}
	for _, name := range specs {
		b = protowire.AppendString(protowire.AppendTag(b, 200, protowire.BytesType), name)
	}
	return b
}

// AppendStepResponse appends the encoded response for a step, without the namespace, the id and the
// action; see StepResponse. It reports false, and appends nothing, if the answer has more parts
// than that of a correct step.
func AppendStepResponse(b []byte, shard uint32, r *fsm.StepResult, state string) ([]byte, bool) {
	if r.Judgement != nil || r.RunViolation != nil || r.Held != nil || r.Context != nil || r.Rejected || r.OffModel || explanation(r.Outcome, nil) != "" {
		return b, false
	}
	return appendPlain(b, shard, r, state), true
}

func appendPlain(b []byte, shard uint32, r *fsm.StepResult, state string) []byte {
	b = appendUint(b, 3, r.Ref.Incarnation)
	b = appendUint(b, 4, r.Ref.Seq)
	b = appendString(b, 5, r.From)
	b = appendString(b, 7, state)
	b = appendUint(b, 8, uint64(r.Verdict))
	b = appendBool(b, 11, r.Duplicate)
	b = appendString(b, 13, r.Spec.Name)
	b = appendUint(b, 14, r.Spec.Version)
	b = appendUint(b, 15, r.ModelVersion)
	b = appendUint(b, 16, uint64(shard))
	b = appendUint(b, 17, r.Index)
	b = appendBool(b, 100, r.Allowed)
	return appendString(b, 230, r.Conformance)
}

func stringSize(field protowire.Number, v string) int {
	if v == "" {
		return 0
	}
	return protowire.SizeTag(field) + protowire.SizeBytes(len(v))
}

func uintSize(field protowire.Number, v uint64) int {
	if v == 0 {
		return 0
	}
	return protowire.SizeTag(field) + protowire.SizeVarint(v)
}

// appendLength begins a message of the given size.
func appendLength(b []byte, field protowire.Number, size int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(size))
}

func appendString(b []byte, field protowire.Number, v string) []byte {
	if v == "" {
		return b
	}
	return protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), v)
}

func appendUint(b []byte, field protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}

func appendBool(b []byte, field protowire.Number, v bool) []byte {
	if !v {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), 1)
}
