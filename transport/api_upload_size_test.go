package transport

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestElementsOfASpecificationAreCountedBeforeDecoding(t *testing.T) {
	for extra := range 2 {
		m := &typesv1.Specification{
			Name: "s", Transitions: make([]*typesv1.Transition, spec.MaxTransitions), Parts: make([]*typesv1.SpecificationPart, spec.MaxParts),
			PrunableStates: &typesv1.PrunableStates{States: make([]string, spec.MaxTransitions)},
			Timeouts:       make([]*typesv1.StateTimeout, spec.MaxTransitions), Data: make([]*typesv1.DataField, spec.MaxDeclaredFields),
		}
		for range spec.MaxRules {
			m.Rules = append(m.Rules, &typesv1.Rule{Actions: make([]string, spec.MaxRuleActions), Expect: make([]string, spec.MaxRuleActions), Per: make([]string, spec.MaxKeyFields)})
		}
		m.Parts[1] = &typesv1.SpecificationPart{Transitions: make([]*typesv1.Transition, spec.MaxTransitions+extra)}
		data, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		if err := checkSpecElements(data); (err != nil) != (extra > 0) {
			t.Errorf("%d past the limits: %v", extra, err)
		}
	}
}
