package compile_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func TestSignsOfLimits(t *testing.T) {
	const plain = "sum.out.n + data.n <= sum.pay.n"
	const corrected = "sum.out.n - sum.fix.n + data.n <= sum.pay.n"
	// meant is empty if the rule must not be listed.
	for _, tc := range []struct{ require, steps, meant string }{
		{plain, "pay=9 out=-1 out=0", "-sum.out.n - data.n <= sum.pay.n"},
		{plain, "pay=9 out=-1 out=1", ""},
		{plain, "pay=9 out=0", ""},
		{plain, "pay=-9 out=-10", ""},
		{"!has(data.n) || data.n <= sum.pay.n - sum.out.n", "pay=9 out=-1", "-data.n <= sum.pay.n + sum.out.n"},
		{"sum.pay.n + sum.out.n + data.n >= 0", "pay=9 out=1", "sum.pay.n - sum.out.n - data.n >= 0"},
		{"-(sum.out.n + data.n) < 50 && has(data.n)", "out=1", "sum.out.n + data.n < 50"},
		{"sum.pay.n - sum.fix.n >= 0", "pay=9 fix=-1 out=0", "sum.pay.n + sum.fix.n >= 0"},
		{"!(sum.out.n + data.n > sum.pay.n)", "pay=9 out=1", ""},
		{"!(sum.out.n + data.n > sum.pay.n)", "pay=9 out=-1", "-sum.out.n - data.n <= sum.pay.n"},
		{"sum.out.n + data.n >= 0", "out=1 out=2", ""},
		{"data.n <= 5", "out=-18", ""},
		{"sum.out.n + data.n <= (sum.pay.n - 1) * 1.1", "pay=9 out=-1", "-sum.out.n - data.n <= (sum.pay.n - 1) * 1.1"},
		{"sum.out.n + data.n <= (count.fix == 1 ? 5 : sum.pay.n)", "pay=9 out=-1", "-sum.out.n - data.n <= (count.fix == 1 ? 5 : sum.pay.n)"},
		{"sum.out.n + data.n * -2 <= sum.pay.n", "pay=9 out=-1 out=-1", ""},
		{"math.abs(sum.out.n + data.n) <= sum.pay.n", "pay=9 out=-1", ""},
		// Sums of differences and corrections, as spex attach writes them.
		{corrected, "pay=9 pay=-2 fix=-1 out=1", ""},
		{corrected, "pay=9 fix=-1 out=0", ""},
		{corrected, "pay=9 out=-1 fix=-1 out=-2", "-sum.out.n - sum.fix.n - data.n <= sum.pay.n"},
		{"data.n >= 0 || sum.pay.n - sum.fix.n <= sum.out.n + data.n", "fix=1 out=5", ""},
		{"sum.pay.n - sum.fix.n >= sum.out.n", "pay=9 fix=-1 out=0", ""},
	} {
		const text = "name: s\ntransitions: [[a, pay, a], [a, out, a], [a, fix, a]]\ndata: {n: number}\nrules: [{name: r, action: out, require: %q}]"
		s, err := spec.Parse("s.yaml", fmt.Appendf(nil, text, tc.require))
		if err != nil {
			t.Fatal(err)
		}
		def, err := compile.Specification(s.Proto())
		if err != nil {
			t.Fatal(err)
		}
		set := rules.New(def)
		var state *statev1.RuleState
		var signs rules.AmountSigns
		for step := range strings.FieldsSeq(tc.steps) {
			action, n, _ := strings.Cut(step, "=")
			res := set.Check(state, &rules.Step{Action: action, Data: rules.DataOf(map[string]string{"n": n})})
			state = res.State
			signs.Add(res.Signs)
		}
		meant := ""
		if signs == (rules.AmountSigns{Away: 1}) {
			meant, _ = rules.OtherSign(def.Rules[0])
		}
		if meant != tc.meant {
			t.Errorf("%s after %s: got %q, want %q", tc.require, tc.steps, meant, tc.meant)
		}
	}
}
