package api

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// checkKnown refuses a message that has a field of a later release at any depth. Such a field may be a
// condition, and without it the message means something else. what names the message in the error.
func checkKnown(what string, m proto.Message) error {
	path, unknown := findUnknown(m.ProtoReflect())
	if len(unknown) == 0 {
		return nil
	}
	if path != "" {
		path = " in " + path[1:]
	}
	number, _, _ := protowire.ConsumeTag(unknown)
	return refusal.Errorf(typesv1.Reason_REASON_FEATURE_LEVEL,
		"%s has fields that this server does not know (field number %d%s): upgrade the server, or leave these fields out", what, number, path)
}

// checkKnownStep is checkKnown for a step. Every step passes here, so it looks at the messages of a step
// directly. TestUnknownFieldsAtAnyDepth fails if the schema has one more.
func checkKnownStep(r *spexv1.TransitionRequest) error {
	senderIsKnown := r.Sender == nil || len(r.Sender.ProtoReflect().GetUnknown()) == 0
	transactionIsKnown := r.Transaction == nil || len(r.Transaction.ProtoReflect().GetUnknown()) == 0
	placeIsKnown := r.Reading.GetLogPlace() == nil || len(r.Reading.LogPlace.ProtoReflect().GetUnknown()) == 0
	if !senderIsKnown || !transactionIsKnown || !placeIsKnown {
		return checkKnown("the step", r)
	}
	if len(r.ProtoReflect().GetUnknown()) == 0 && r.QuietUntil == nil && (r.Position == nil || len(r.Position.ProtoReflect().GetUnknown()) == 0) &&
		(r.Reading == nil || len(r.Reading.ProtoReflect().GetUnknown()) == 0) && (r.EventTime == nil || len(r.EventTime.ProtoReflect().GetUnknown()) == 0) &&
		(r.Once == nil || len(r.Once.ProtoReflect().GetUnknown()) == 0) && (r.Past == nil || pastIsKnown(r.Past)) {
		return nil
	}
	return checkKnown("the step", r)
}

// unknownFields adds err, the result of checkKnown for a command. If the command is also too large, that
// error comes first, since no upgrade would help.
func (c *checks) unknownFields(command proto.Message, err error) {
	if err != nil {
		c.commandSize(command)
		c.add(err)
	}
}

// findUnknown returns the first unknown fields in m, and the path of the message that has them, such as
// ".parts[0].transitions[2]". The path of m itself is "".
func findUnknown(m protoreflect.Message) (path string, unknown []byte) {
	if unknown = m.GetUnknown(); len(unknown) > 0 {
		return "", unknown
	}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Message() == nil || !m.Has(f) {
			continue
		}
		if path, unknown = findUnknownInField(f, m.Get(f)); len(unknown) > 0 {
			return "." + string(f.Name()) + path, unknown
		}
	}
	return "", nil
}

// findUnknownInField is findUnknown for a field that holds a message, a list of messages or a map.
func findUnknownInField(f protoreflect.FieldDescriptor, v protoreflect.Value) (path string, unknown []byte) {
	switch {
	case f.IsList():
		list := v.List()
		for i := range list.Len() {
			if path, unknown = findUnknown(list.Get(i).Message()); len(unknown) > 0 {
				return fmt.Sprintf("[%d]%s", i, path), unknown
			}
		}
	case !f.IsMap():
		return findUnknown(v.Message())
	case f.MapValue().Message() != nil:
		return findUnknownInMap(v.Map())
	}
	return "", nil
}

func findUnknownInMap(m protoreflect.Map) (path string, unknown []byte) {
	for key, v := range m.Range {
		if path, unknown = findUnknown(v.Message()); len(unknown) > 0 {
			return fmt.Sprintf("[%.64q]%s", key.String(), path), unknown
		}
	}
	return "", nil
}
