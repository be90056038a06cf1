package rules_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A filler gives each field of a message a value that is not zero. It writes into the lists, bytes and messages that are there.
type filler struct {
	*testing.T
	// last is the number that was given last.
	last int32
}

func (f *filler) fill(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch field := fields.Get(i); {
		case field.IsMap():
			f.Fatalf("teach the test to fill the map %s", field.FullName())
		case field.IsList():
			list := m.Mutable(field).List()
			for list.Len() < 2 {
				list.Append(list.NewElement())
			}
			for k := range list.Len() {
				list.Set(k, f.next(field, list.Get(k)))
			}
		case field.Message() != nil:
			f.fill(m.Mutable(field).Message())
		default:
			m.Set(field, f.next(field, m.Get(field)))
		}
	}
}

// next returns the value that takes the place of another one.
func (f *filler) next(field protoreflect.FieldDescriptor, was protoreflect.Value) protoreflect.Value {
	f.last++
	switch v := was.Interface().(type) {
	case protoreflect.Message:
		f.fill(v)
		return was
	case []byte:
		return protoreflect.ValueOf(append(v[:0], byte(f.last)))
	case bool:
		return protoreflect.ValueOf(!v)
	case string:
		return protoreflect.ValueOf(string('a' + f.last))
	case protoreflect.EnumNumber:
		return protoreflect.ValueOf(protoreflect.EnumNumber(f.last))
	case int32:
		return protoreflect.ValueOf(f.last)
	case int64:
		return protoreflect.ValueOf(int64(f.last))
	case uint32:
		return protoreflect.ValueOf(uint32(f.last))
	case uint64:
		return protoreflect.ValueOf(uint64(f.last))
	}
	f.Fatalf("teach the test to fill %s", field.FullName())
	return was
}

// Clone names each field, so this test fails for a new field that it lacks.
func TestCloneCopiesEachFieldAndSharesNothing(t *testing.T) {
	state, f := &statev1.RuleState{}, filler{T: t}
	f.fill(state.ProtoReflect())
	want, clone := proto.CloneOf(state), rules.Clone(state)
	if !proto.Equal(clone, want) {
		t.Fatalf("got  %v\nwant %v", clone, want)
	}
	f.fill(state.ProtoReflect())
	if !proto.Equal(clone, want) {
		t.Errorf("the clone has changed with the state:\ngot  %v\nwant %v", clone, want)
	}
	if rules.Clone(nil) != nil || !proto.Equal(rules.Clone(&statev1.RuleState{}), &statev1.RuleState{}) {
		t.Error("the clone of an empty state is not like it")
	}
}

func TestFingerprintTellsWhatFurtherStepsDependOn(t *testing.T) {
	p := newPlayer(t, amounts+`
- {name: total, action: c, require: sum.b.n > 0}
- {name: previous, action: c, require: last.m > 0}
- {name: deadline, action: a, per: k, expect: c, within: 1h}`)
	state := p.stateAfter(nil, p.steps([]string{"0s b n=1 m=1", "0s a k=x", "0s a k=y"}))
	after := func(line string) func(*statev1.RuleState) {
		return func(s *statev1.RuleState) { p.set.Check(s, p.step(strings.Fields(line))) }
	}
	for name, c := range map[string]struct {
		change  func(*statev1.RuleState)
		matters bool
	}{
		"a total":                 {after("0s b n=1"), true},
		"a previous value":        {after("0s b n=0 m=2"), true},
		"one more deadline":       {after("0s a k=z"), true},
		"the rule of a deadline":  {func(s *statev1.RuleState) { s.Deadlines[0].Rule++ }, true},
		"the key of a deadline":   {func(s *statev1.RuleState) { s.Deadlines[0].Key += "x" }, true},
		"the step of a deadline":  {func(s *statev1.RuleState) { s.Deadlines[0].Seq++ }, true},
		"a due time":              {func(s *statev1.RuleState) { s.Deadlines[0].Due++ }, true},
		"a due event time":        {func(s *statev1.RuleState) { s.Deadlines[0].EventDue++ }, true},
		"an overdue deadline":     {func(s *statev1.RuleState) { s.Deadlines[0].Overdue = true }, true},
		"incomplete totals":       {func(s *statev1.RuleState) { s.Incomplete = 1 }, true},
		"no room for a key":       {func(s *statev1.RuleState) { s.Full = 1 }, true},
		"partly unknown totals":   {func(s *statev1.RuleState) { p.set.InvalidateTotals(s, "b") }, true},
		"a doubt":                 {func(s *statev1.RuleState) { s.Doubts = []*statev1.DeadlineDoubt{{}} }, true},
		"a step that adds 0":      {after("0s b n=0"), false},
		"a rule that was broken":  {func(s *statev1.RuleState) { s.Broken = 1 }, false},
		"deadlines in some order": {func(s *statev1.RuleState) { s.Deadlines[0], s.Deadlines[1] = s.Deadlines[1], s.Deadlines[0] }, false},
	} {
		changed := rules.Clone(state)
		c.change(changed)
		if differs := rules.Fingerprint(changed) != rules.Fingerprint(state); differs != c.matters {
			t.Errorf("%s: the fingerprint differs: %t", name, differs)
		}
	}
}
