package workflows

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/verdict/tally"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// catalog has the second at which each specification was applied, or 0 if it is deleted.
type fakeCatalog map[string]int64

func (c fakeCatalog) Models() (list []catalog.ModelStatus) {
	for _, name := range slices.Sorted(maps.Keys(c)) {
		list = append(list, catalog.ModelStatus{Key: machine.SpecKey{Name: name, Version: 1}})
	}
	return list
}

func (c fakeCatalog) Spec(_, name string, _ uint64) (catalog.SpecView, bool) {
	d := &typesv1.Specification{Rules: []*typesv1.Rule{{Name: "x"}, {Name: "y"}, {Name: "z"}}}
	return catalog.SpecView{Definition: d, AppliedAt: time.Unix(c[name], 0)}, c[name] != 0
}

func (fakeCatalog) FirstVersion(machine.SpecKey) uint64 { return 1 }

// shard has one forbidden step for each name, and two unlisted steps for each version.
type shard []string

func (s shard) TakeActivity() map[tally.Spec]*judge.Activity {
	taken := map[tally.Spec]*judge.Activity{}
	for _, name := range s {
		taken[tally.Spec{Name: name}] = &judge.Activity{Forbidden: 1}
	}
	return taken
}

func (s shard) TakeRuleActivity() map[judge.RuleName]*judge.RuleActivity {
	taken := map[judge.RuleName]*judge.RuleActivity{}
	for _, name := range s {
		taken[judge.RuleName{Spec: tally.Spec{Name: name}, Rule: "y"}] = &judge.RuleActivity{Broken: 1}
	}
	return taken
}

func (shard) LastStep(machine.SpecKey, []uint64) int64 { return 7 }
func (shard) Unlisted(machine.SpecKey) uint64          { return 2 }

func TestNewSpecificationsBeyondTheLimitShareCounts(t *testing.T) {
	c := fakeCatalog{"order": 1, "gone": 0, "spex-drill": 1}
	for i := range maxSpecs + 9 {
		c[fmt.Sprint("a", i)] = int64(2 + i)
	}
	var m Meter
	m.Keep(c, shard{"order", "a332"})
	got := m.Read(c, []Replica{{shard{"order", "gone", "spex-drill", "", fmt.Sprint("a", maxSpecs)}, true}, {shard{}, false}})
	if len(got) != maxSpecs+1 {
		t.Errorf("%d counts", len(got))
	}
	for name, want := range map[string]Counts{
		"order": {Activity: judge.Activity{Forbidden: 2}, LastStep: 7, Unlisted: 2, Rules: map[string]judge.RuleActivity{"x": {}, "y": {Broken: 2}, "z": {}}},
		// Its first rule is the last one within maxRules.
		"a332": {Activity: judge.Activity{Forbidden: 1}, LastStep: 7, Unlisted: 2, Rules: map[string]judge.RuleActivity{"x": {}, "": {Broken: 1}}},
		"":     {Activity: judge.Activity{Forbidden: 2}, Unlisted: 20, Rules: map[string]judge.RuleActivity{"": {Broken: 2}}},
	} {
		if c := got[tally.Spec{Name: name}]; !reflect.DeepEqual(c, want) {
			t.Errorf("%q has %+v, want %+v", name, c, want)
		}
	}
	c["order"] = 0
	got = m.Read(c, nil)
	if _, kept := got[tally.Spec{Name: "order"}]; kept || len(got) != maxSpecs+1 || got[tally.Spec{}].Forbidden != 2 {
		t.Errorf("after a deletion: kept %t, %d counts, the others have %+v", kept, len(got), got[tally.Spec{}])
	}
}
