package rules_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestExplanationsOfProductsAndKeys(t *testing.T) {
	var many []string
	for i := range 23 {
		many = append(many, fmt.Sprint("0s b k=", i))
	}
	for _, c := range []struct{ rule, steps, want string }{
		{"require: data.n * 2 >= 1 && 3 > (data.n + 1) * -2", "0s a n=0.2", "0.2 * 2 >= 1 && 3 > (0.2 + 1) * -2 is false (0.4 >= 1, 3 > -2.4)."},
		{"require: 'data.k == (data.n * 2 > 1 ? \"a\" : \"b\")'", "0s a n=1 k=b", `"b" == (1 * 2 > 1 ? "a" : "b") is false (2 > 1).`},
		{"require: data.d * 2 < data.d", "0s a d=1m", "1m0s * 2 < 1m0s is false."},
		{"require: data.n * meta.n > 0 && data.n > 5", "0s a n=1", "1 * (unknown) > 0 && 1 > 5 is false."},
		{"require: 'math.round(data.n, 1) - math.floor(data.n) == 0'", "0s a n=1.25", "math.round(1.25, 1) - math.floor(1.25) == 0 is false."},
		{"require: data.n * data.n > 0", "0s a n=1e-10", "more than 20 digits before the point or 18 after"},
		{"require: data.n > last.n", "0s a n=1", `no step before step 2 has "n". If that is allowed, let the rule test for it with has(last.n).`},
		{"per: k, require: data.n > last.n", "0s b n=1; 0s a n=2 k=x", `it depends on step 2, which has no valid "k".`},
		{"per: k, require: count.b > 0", "0s a", "write for_every in place of per"},
		{"per: n, for_every: k, require: count.c > 0", "0s b n=1 k=x; 0s b n=2 k=y; 0s a n=1", `breaks rule "r" for n "1", with k "x", which`},
		{"for_every: [k, n], require: count.c > 0", "0s b n=1 k=x; 0s b n=2 k=x; 0s a", `for k "x" with n "1" and k "x" with n "2", which`},
		{"for_every: k, require: count.c > 0", strings.Join(many, "; ") + "; 0s a", `k "19" and 3 more, which requires count.c > 0: for k "0", 0 > 0 is false.`},
	} {
		p := newPlayer(t, "data: {n: number, k: text, d: duration}\nrules: [{name: r, action: a, "+c.rule+"}]")
		var got string
		for line := range strings.SplitSeq(c.steps, "; ") {
			res := p.set.Check(p.state, p.step(strings.Fields(line)))
			p.state = res.State
			for _, f := range res.Findings {
				got = p.set.Explain(f, "i").Explanation
			}
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s\ngot  %s\nwant %s", c.rule, got, c.want)
		}
	}
}
