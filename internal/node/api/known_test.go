package api

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/testkit/filled"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// eachMessage creates every message that the schema allows below m, and visits it with its path. The depth
// ends the walk of a recursive schema.
func eachMessage(m protoreflect.Message, path string, depth int, visit func(protoreflect.Message, string)) {
	visit(m, strings.Replace(path, ".", " in ", 1))
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		below := path + "." + string(f.Name())
		switch {
		case depth == 0 || f.Message() == nil || f.IsMap() && f.MapValue().Message() == nil:
		case f.IsMap():
			eachMessage(m.Mutable(f).Map().Mutable(protoreflect.ValueOfString("k").MapKey()).Message(), below+`["k"]`, depth-1, visit)
		case f.IsList():
			m.Mutable(f).List().AppendMutable()
			eachMessage(m.Mutable(f).List().AppendMutable().Message(), below+"[1]", depth-1, visit)
		default:
			eachMessage(m.Mutable(f).Message(), below, depth-1, visit)
		}
	}
}

func refusesUnknown[M proto.Message](t *testing.T, root M, check func(M) error) {
	t.Run(string(proto.MessageName(root)), func(t *testing.T) {
		eachMessage(root.ProtoReflect(), "", 6, func(m protoreflect.Message, where string) {
			if err := check(proto.CloneOf(root)); refusal.ReasonOf(err) == typesv1.Reason_REASON_FEATURE_LEVEL {
				t.Errorf("no unknown field%s: got %v", where, err)
			}
			m.SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 1023, protowire.VarintType), 1))
			defer m.SetUnknown(nil)
			err := check(proto.CloneOf(root))
			if refusal.ReasonOf(err) != typesv1.Reason_REASON_FEATURE_LEVEL || !strings.Contains(err.Error(), "(field number 1023"+where+")") {
				t.Errorf("an unknown field%s: got %v", where, err)
			}
		})
	})
}

// The test follows the schema, so that it also covers the messages that are added to it.
func TestUnknownFieldsAtAnyDepth(t *testing.T) {
	refusesUnknown(t, &typesv1.Specification{}, CheckKnown)
	refusesUnknown(t, &spexv1.TransitionRequest{}, func(r *spexv1.TransitionRequest) error { return CheckTransition(r, nil) })
	refusesUnknown(t, &spexv1.InitInstanceRequest{}, func(r *spexv1.InitInstanceRequest) error { return CheckInit(r, nil) })
	refusesUnknown(t, &spexv1.MockInstanceRequest{}, func(r *spexv1.MockInstanceRequest) error { return CheckMock(r, nil) })
	refusesUnknown(t, &structpb.Struct{}, func(s *structpb.Struct) error { return checkKnown("maps and oneofs", s) })
}

// StepCommand lists the fields of a step by hand. One that it forgets is known, and would be lost all the same.
func TestEveryFieldOfAStepReachesItsCommand(t *testing.T) {
	empty := &spexv1.TransitionRequest{}
	fields := empty.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		r, f := &spexv1.TransitionRequest{}, fields.Get(i)
		filled.Field(r, f, "x")
		if f.Name() != "min_catalog_index" && proto.Equal(StepCommand(r, nil), StepCommand(empty, nil)) { // the leader reads that one
			t.Errorf("StepCommand drops %s", f.Name())
		}
	}
}

func BenchmarkCheckKnownStep(b *testing.B) {
	r := &spexv1.TransitionRequest{Id: "o-1", Action: "pay", ToState: "paid", EventTime: timestamppb.Now()}
	b.ReportAllocs()
	for b.Loop() {
		if err := checkKnownStep(r); err != nil {
			b.Fatal(err)
		}
	}
}

// The codec of steps takes any bytes for text. In the log, they would halt every replica.
func TestEveryTextOfAStepMustBeUTF8(t *testing.T) {
	fields, texts := new(spexv1.TransitionRequest).ProtoReflect().Descriptor().Fields(), 0
	for i := range fields.Len() {
		r := &spexv1.TransitionRequest{Id: "i", Action: "a", ToState: "t", Spec: "s", RequestId: "r", EventTime: timestamppb.Now()}
		if filled.Field(r, fields.Get(i), "x\xff"); r.Once != nil {
			r.Position = &typesv1.Position{Source: "log"}
		}
		if r.Past != nil { // TestFieldsAboutRows has the texts of its steps
			r.Position, r.Past = &typesv1.Position{Source: "log"}, &typesv1.Past{Actions: []string{"x\xff"}, More: true}
		}
		_, invalid := proto.Marshal(r)
		if err := CheckTransition(r, nil); (err == nil) != (invalid == nil) {
			t.Errorf("%s: the check says %v, and package proto %v", fields.Get(i).Name(), err, invalid)
		} else if err != nil {
			texts++
		}
	}
	if texts == 0 {
		t.Error("no field has text")
	}
}
