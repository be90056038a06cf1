package machine

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file finds what this build does not know in the messages of a log, so that
// a replica refuses an entry that it would apply only in part.

// shape lists the parts of a message in which something unknown can hide, so that the function unknownIn
// need not visit every string of every command.
type shape struct {
	messages, enums []protoreflect.FieldDescriptor
	// oneofs has the oneofs with messages among their members. To find the member that is set, the
	// function unknownIn needs one call for each oneof, not one for each member.
	oneofs []protoreflect.OneofDescriptor
}

// shapes has the message types of entries and payloads. It does not change after the package is initialised.
var shapes = func() map[protoreflect.FullName]shape {
	all := map[protoreflect.FullName]shape{}
	for _, m := range []protoreflect.ProtoMessage{
		&statev1.Entry{}, &statev1.SpecificationContent{}, &statev1.ModelContent{}, &statev1.ModelImport{}, &typesv1.Specification{}, &statev1.Introduction{},
	} {
		addShape(all, m.ProtoReflect().Descriptor())
	}
	return all
}()

func addShape(all map[protoreflect.FullName]shape, d protoreflect.MessageDescriptor) {
	if _, ok := all[d.FullName()]; ok {
		return
	}
	all[d.FullName()] = shape{}
	var s shape
	for i := range d.Fields().Len() {
		switch f := d.Fields().Get(i); {
		case f.IsMap(): // all maps have scalar values, and decoding drops unknown fields of map entries
		case f.Message() != nil && f.ContainingOneof() != nil:
			if o := f.ContainingOneof(); !slices.Contains(s.oneofs, o) {
				s.oneofs = append(s.oneofs, o)
			}
			addShape(all, f.Message())
		case f.Message() != nil:
			s.messages = append(s.messages, f)
			addShape(all, f.Message())
		case f.Enum() != nil:
			s.enums = append(s.enums, f)
		}
	}
	all[d.FullName()] = s
}

// inRules looks into the programs of rules. Their operators are text, so the schema does not list them.
func inRules(m protoreflect.ProtoMessage) string {
	switch m := m.(type) {
	case *typesv1.Rule:
		return rules.Unreadable(m)
	case *statev1.RestoredRecords: // it has no shape, since a visit of every instance would slow a restore down
		for _, r := range m.GetRecords() {
			s := cmp.Or(r.GetSpec().GetSpecification(), r.GetSpecVersion().GetSpecification())
			if what := rules.Unreadable(s.GetRules()...); what != "" {
				return what
			}
		}
	}
	return ""
}

// unknownIn looks for fields, values of enumerations and operators of rules that this build does not know, at any
// depth. It returns a description of the first one, or "". The message must be an entry, a
// payload, or part of one.
//
// Every new field or value must come with a new feature level. The function unknownIn is the safety net
// for a field or value without one: a replica that ignored a part of a command would diverge from a
// replica that applied the whole command.
func unknownIn(m protoreflect.Message) string {
	if len(m.GetUnknown()) > 0 {
		return "fields of " + string(m.Descriptor().Name())
	}
	if what := inRules(m.Interface()); what != "" {
		return what
	}
	s := shapes[m.Descriptor().FullName()]
	for _, f := range s.enums {
		if n := m.Get(f).Enum(); f.Enum().Values().ByNumber(n) == nil {
			return "a value of " + string(f.FullName())
		}
	}
	for _, o := range s.oneofs {
		if f := m.WhichOneof(o); f != nil && f.Message() != nil {
			if what := unknownIn(m.Get(f).Message()); what != "" {
				return what
			}
		}
	}
	for _, f := range s.messages {
		if !m.Has(f) {
			continue
		}
		if !f.IsList() {
			if what := unknownIn(m.Get(f).Message()); what != "" {
				return what
			}
			continue
		}
		list := m.Get(f).List()
		for i := range list.Len() {
			if what := unknownIn(list.Get(i).Message()); what != "" {
				return what
			}
		}
	}
	return ""
}
