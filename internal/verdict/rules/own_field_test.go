package rules_test

import (
	"strings"
	"testing"

	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestAFieldOfTheStepIsBlamedBeforeTheUnknownPast(t *testing.T) {
	for _, tt := range []struct{ rule, data, blamed string }{
		{"require: last.n + data.m == data.n", "m=1", "n"},
		{"require: last.n + data.m == data.n", "m=x n=1", "m"},
		{"require: last.n + data.m == data.n", "m=1 n=1", ""},
		{"require: last.b.n >= data.n", "", "n"},
		{"require: meta.m >= data.n", "", "n"},
		{"require: 'last.n == data.n && data.k == \"x\"'", "n=1", "k"},
		{"require: '!has(last.n) || data.n >= last.n'", "", "n"},
		{"require: 'count.a == 0 || data.n <= last.a.n'", "", "n"},
		{"require: 'last.n > 0 && (data.m > 5 || data.k == \"x\")'", "m=1", "k"},
		{"require: 'last.n > 0 && (data.m > 5 || data.k == \"x\")'", "", "m"},
		{"require: 'last.n > (data.k == \"x\" ? data.n : data.m)'", "k=x m=1", "n"},
		{"require: 'last.n > (last.m > 0 ? data.n : data.m)'", "", "n"},
		{"when: data.k == \"x\", require: last.n == data.n", "k=x", "n"},
		{"when: last.m > 0, require: last.n == data.n", "", "n"},
		{"when: last.m > data.m, require: last.n > 0", "", "m"},

		// After some past, a correct sender leaves these fields out.
		{"require: 'last.n == data.n || data.k == \"correction\"'", "n=1", ""},
		{"require: 'count.a == 0 || data.k == \"retry\"'", "", ""},
		{"require: '!(last.n > 0 && data.m > 5)'", "", ""},
		{"require: 'last.n > 0 && (!has(data.m) || data.m > last.m)'", "", ""},
		{"require: 'last.n > 0 && (data.m > 5 || data.k == \"x\")'", "m=9", ""},
		{"require: 'last.n > (data.k == \"x\" ? data.n : data.m)'", "k=x n=1", ""},
		{"require: 'last.n > (last.m > 0 ? data.n : data.m)'", "n=1", ""},
		{"when: last.m > 0, require: data.n > 0", "", ""},
	} {
		p := newPlayer(t, amounts+"- {name: r, action: a, "+tt.rule+"}")
		st := p.step(strings.Fields("1s a " + tt.data))
		st.BlamesOwnFields = true
		findings := p.set.Check(p.set.Unknown(), st).Findings
		if len(findings) != 1 || findings[0].Kind != rules.Unchecked {
			t.Errorf("%s with %q has the findings %v", tt.rule, tt.data, findings)
			continue
		}
		if blamed := ownFieldOf(findings[0]); blamed != tt.blamed {
			t.Errorf("%s with %q blames %q, want %q", tt.rule, tt.data, blamed, tt.blamed)
		}
	}
}

// ownFieldOf returns the field that an unchecked finding blames on its own step, or "".
func ownFieldOf(f *typesv1.Finding) string {
	if f.FieldSeq != f.Seq {
		return ""
	}
	return f.Field
}
