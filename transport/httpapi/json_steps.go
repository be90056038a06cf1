package httpapi

import (
	"strconv"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// usualStepBytes is enough for the JSON of most responses to a step.
const usualStepBytes = 768

// usualStepJSON returns the same JSON as jsonOut for the usual responses to steps, and nil for everything else. protojson
// collects and sorts the fields of every message, which is a tenth of what a step over HTTP costs.
func usualStepJSON(v any) []byte {
	steps := 1
	switch m := v.(type) {
	case *spexv1.StepResponse:
	case *spexv1.TransitionBatchResponse:
		steps = len(m.GetResults())
	default:
		return nil
	}
	return appendMessage(make([]byte, 0, steps*usualStepBytes), v.(proto.Message).ProtoReflect())
}

// appendMessage and the functions below return nil for a value that they leave to protojson.
func appendMessage(b []byte, m protoreflect.Message) []byte {
	if !m.IsValid() {
		return append(b, "null"...)
	}
	if m.Descriptor().ParentFile().Package() == "google.protobuf" { // these have forms of their own
		return nil
	}
	b = append(b, '{')
	fields, comma := m.Descriptor().Fields(), ""
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.ContainingOneof() != nil && !m.Has(f) {
			continue
		}
		b = append(append(append(append(b, comma...), '"'), f.Name()...), '"', ':')
		if b, comma = appendField(b, m, f), ","; b == nil {
			return nil
		}
	}
	return append(b, '}')
}

func appendField(b []byte, m protoreflect.Message, f protoreflect.FieldDescriptor) []byte {
	switch {
	case f.Cardinality() != protoreflect.Repeated:
		return appendValue(b, f, m.Get(f))
	case f.IsMap() && m.Has(f):
		return nil
	case f.IsMap():
		return append(b, "{}"...)
	case !m.Has(f):
		return append(b, "[]"...)
	}
	list, before := m.Get(f).List(), byte('[')
	for i := range list.Len() {
		if b, before = appendValue(append(b, before), f, list.Get(i)), ','; b == nil {
			return nil
		}
	}
	return append(b, ']')
}

func appendValue(b []byte, f protoreflect.FieldDescriptor, v protoreflect.Value) []byte {
	switch f.Kind() {
	case protoreflect.BoolKind:
		return strconv.AppendBool(b, v.Bool())
	case protoreflect.Uint32Kind:
		return strconv.AppendUint(b, v.Uint(), 10)
	case protoreflect.Uint64Kind:
		return append(strconv.AppendUint(append(b, '"'), v.Uint(), 10), '"')
	case protoreflect.StringKind:
		return appendPlainText(b, v.String())
	case protoreflect.EnumKind:
		if known := f.Enum().Values().ByNumber(v.Enum()); known != nil {
			return appendPlainText(b, string(known.Name()))
		}
	case protoreflect.MessageKind:
		return appendMessage(b, v.Message())
	}
	return nil
}

// appendPlainText takes only printable ASCII that needs no escapes.
func appendPlainText(b []byte, s string) []byte {
	for _, c := range []byte(s) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			return nil
		}
	}
	return append(append(append(b, '"'), s...), '"')
}
