package fsm_test

import (
	"testing"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A replica of level 10 would halt at these forms, or check a rule with for_every as one without.
func TestFormsOfRulesThatNeedLevel11(t *testing.T) {
	for rule, needs := range map[string]bool{
		"require: data.n > last.put.n":                      false,
		"require: data.n > last.n":                          true,
		"require: has(last.n)":                              true,
		"when: last.n > 0, require: data.n > 0":             true,
		"for_every: [k], require: count.put > 0":            true,
		"require: data.n * 2 > 1":                           true,
		"require: math.abs(data.n) > 1":                     true,
		"require: 'data.n > (has(data.k) ? 1 : 2)'":         true,
		"expect: lock, within: 'duration(\"1m\") * data.n'": true,
	} {
		s, err := compile.Parse("till", []byte(fsm.Till+"rules: [{name: r, action: take, "+rule+"}]"))
		if err != nil {
			t.Fatal(err)
		}
		def, err := compile.Specification(s.Proto())
		if err != nil {
			t.Fatal(err)
		}
		below, from := api.CheckFeatures(fsm.Cluster{FeatureLevel: 10}, def), api.CheckFeatures(fsm.Cluster{FeatureLevel: 11}, def)
		if refused := fsm.ReasonOf(below) == typesv1.Reason_REASON_FEATURE_LEVEL; refused != needs || from != nil {
			t.Errorf("%s: at level 10 %v, at level 11 %v", rule, below, from)
		}
	}
}
