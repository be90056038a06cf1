// Package filled gives values to all fields of a message, for tests that must fail when code forgets a new field.
package filled

import (
	"reflect"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// All sets every field of m at every depth, each to a value that follows from its name or number. The schema must not be
// recursive.
func All[M proto.Message](m M) M {
	fields := m.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		Field(m, fields.Get(i), string(fields.Get(i).Name()))
	}
	return m
}

// Field sets one field. If it has strings, they are text.
func Field(message proto.Message, f protoreflect.FieldDescriptor, text string) {
	switch m := message.ProtoReflect(); {
	case f.IsMap():
		entries := m.Mutable(f).Map()
		entries.Set(protoreflect.ValueOfString("key").MapKey(), value(entries.NewValue(), f, text))
	case f.IsList():
		list := m.Mutable(f).List()
		list.Append(value(list.NewElement(), f, text))
	default:
		m.Set(f, value(m.NewField(f), f, text))
	}
}

func value(empty protoreflect.Value, f protoreflect.FieldDescriptor, text string) protoreflect.Value {
	switch v := empty.Interface().(type) {
	case protoreflect.Message:
		All(v.Interface())
		return empty
	case string:
		return protoreflect.ValueOf(text)
	case []byte:
		return protoreflect.ValueOf([]byte(text))
	case bool:
		return protoreflect.ValueOf(true)
	case protoreflect.EnumNumber:
		return protoreflect.ValueOfEnum(1)
	default:
		return protoreflect.ValueOf(reflect.ValueOf(f.Number()).Convert(reflect.TypeOf(v)).Interface())
	}
}
