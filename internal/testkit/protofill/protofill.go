// Package protofill makes messages for tests of code that names their fields by hand, and must not forget one.
package protofill

import (
	"reflect"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// All gives every field of a message a value.
func All[M proto.Message](message M) M {
	value := func(f protoreflect.FieldDescriptor, empty protoreflect.Value) protoreflect.Value {
		switch v := empty.Interface().(type) {
		case protoreflect.Message:
			All(v.Interface())
			return empty
		case string:
			return protoreflect.ValueOf(string(f.Name()))
		case []byte:
			return protoreflect.ValueOf([]byte(f.Name()))
		case bool:
			return protoreflect.ValueOf(true)
		default:
			return protoreflect.ValueOf(reflect.ValueOf(f.Number()).Convert(reflect.TypeOf(v)).Interface())
		}
	}
	m := message.ProtoReflect()
	for i := range m.Descriptor().Fields().Len() {
		switch f := m.Descriptor().Fields().Get(i); {
		case f.IsMap():
			to := m.Mutable(f).Map()
			to.Set(value(f, f.MapKey().Default()).MapKey(), value(f, to.NewValue()))
		case f.IsList():
			to := m.Mutable(f).List()
			to.Append(value(f, to.NewElement()))
		default:
			m.Set(f, value(f, m.NewField(f)))
		}
	}
	return message
}
