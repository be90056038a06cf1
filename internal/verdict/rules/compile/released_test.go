package compile_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// releasedLanguage lists all that rules can say at the released feature levels. It changes only when feature.Released does.
const releasedLanguage = "testdata/released_language.txt"

// laterFields has the level of each field and type that came after feature.Rules, by its line in the list.
var laterFields = map[string]uint32{
	"field spex.types.v1.Rule.when":        feature.When,
	"field spex.types.v1.Rule.for_every":   rules.Level(&typesv1.Rule{ForEvery: []string{"key"}}),
	"field spex.types.v1.Instruction.term": rules.Level(&typesv1.Rule{Program: []*typesv1.Instruction{{Op: "sum", Term: []*typesv1.TermInstruction{{Op: "data"}}}}}),
}

// A released build takes a rule that it cannot read for unchecked, while a later build judges it: replicas would differ.
// So whatever the language gains must wait for a level that no released build accepts.
func TestAdditionsToTheLanguageHaveANewFeatureLevel(t *testing.T) {
	text, err := os.ReadFile(releasedLanguage)
	if err != nil {
		t.Fatal(err)
	}
	released, now := strings.Split(strings.TrimSpace(string(text)), "\n"), language(t)
	for _, line := range released {
		if level := now[line]; level == 0 || level > feature.Released {
			t.Errorf("%q is released, but now has level %d", line, level)
		}
	}
	for line, level := range now {
		if !slices.Contains(released, line) && (level <= feature.Released || level > feature.Newest) {
			t.Errorf("%q is new, and has level %d: give it a level above %d in internal/feature/levels.go", line, level, feature.Released)
		}
	}
}

// language returns what this build can store and compile, each with the level that it demands of a cluster.
func language(t *testing.T) map[string]uint32 {
	found := map[string]uint32{}
	for op, level := range feature.Operations() {
		found["operation "+op] = level
	}
	field := func(name protoreflect.FullName) {
		line := "field " + string(name)
		found[line] = max(feature.Rules, laterFields[line])
	}
	for _, m := range []protoreflect.ProtoMessage{&typesv1.Rule{}, &typesv1.Instruction{}} {
		for i, fields := 0, m.ProtoReflect().Descriptor().Fields(); i < fields.Len(); i++ {
			field(fields.Get(i).FullName())
		}
	}
	for i, types := 0, typesv1.DataType(0).Descriptor().Values(); i < types.Len(); i++ {
		field(types.Get(i).FullName())
	}
	for _, e := range candidates() {
		if r := compiled("has(data.text) == ((" + e + ") == (" + e + "))"); r != nil {
			if what := rules.Unreadable(r); what != "" {
				t.Errorf("%s compiles to %s that no replica would take: list it in internal/feature/levels.go", e, what)
			}
			found["expression "+e] = rules.Level(r)
		}
	}
	return found
}

// candidates applies the operators and the usual functions of CEL to all types, and reads each type by each name.
func candidates() []string {
	types := []string{"text", "number", "instant", "duration", "bool"}
	list := []string{"time", "state", "id", "count.pay", "last.pay.time"}
	for _, a := range types {
		for _, form := range []string{"data.%s", "meta.%s", "sum.pay.%s", "last.pay.%s", "last.%s", "math.abs(data.%s)", "math.round(data.%s)", "sum(pay, data.%s)",
			"!data.%s", "-data.%s", "has(data.%s)", "has(sum.pay.%s)",
			"size(data.%s)", "string(data.%s)", "int(data.%s)", "duration(data.%s)", "timestamp(data.%s)", "data.bool ? data.%s : data.%[1]s"} {
			list = append(list, fmt.Sprintf(form, a))
		}
		for _, constant := range []string{`"a"`, "1", `timestamp("2026-03-14T09:00:00Z")`, `duration("5m")`, "true"} {
			list = append(list, fmt.Sprintf("data.%s in [%s]", a, constant))
		}
		for _, b := range types {
			for op := range strings.FieldsSeq("+ - * / % == != < <= > >= && || in") {
				list = append(list, fmt.Sprintf("data.%s %s data.%s", a, op, b))
			}
		}
	}
	return list
}

// compiled returns a rule with the condition, or nil if the compiler refuses it.
func compiled(condition string) *typesv1.Rule {
	s, err := compile.Parse("probe.yaml", fmt.Appendf(nil, `name: probe
transitions: [[open, pay, open]]
data: {text: text, number: number, instant: time, duration: duration, bool: bool}
rules: [{name: probe, action: pay, require: '%s'}]
`, condition))
	if err != nil {
		return nil
	}
	m, err := compile.Specification(s.Proto())
	if err != nil {
		return nil
	}
	return m.GetRules()[0]
}
