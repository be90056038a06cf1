package compile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/verdict/rules"
)

func TestEveryKeyBesideAStepWithoutItsKey(t *testing.T) {
	// want has the findings of the last step.
	for _, tc := range []struct{ name, require, steps, want string }{
		{"a broken step gets one finding", "count.pay > 0", "refund ok=true, pay", "RULE_BROKEN true"},
		{"a malformed key leaves the previous values", "last.amount > 0", "refund ok=true amount=0, refund ok=maybe, pay", "RULE_BROKEN true"},
		{"a counted step names its key after totals were lost", "count.refund > 0 && data.amount > 0", "refund, refund ok=true, pay amount=0", "RULE_BROKEN true"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m, err := compiled(fmt.Appendf(document(tc.require), "\n  for_every: [ok]"))
			if err != nil {
				t.Fatal(err)
			}
			set, res := rules.New(m), rules.Result{}
			for i, step := range strings.Split(tc.steps, ", ") {
				words, data := strings.Fields(step), map[string]string{}
				for _, word := range words[1:] {
					field, value, _ := strings.Cut(word, "=")
					data[field] = value
				}
				res = set.Check(res.State, &rules.Step{Seq: uint64(i + 2), Action: words[0], Data: rules.DataOf(data)})
			}
			var words []string
			for _, f := range res.Findings {
				words = append(words, strings.TrimPrefix(f.Kind.String(), "REPORT_KIND_"))
				for _, key := range f.FailedKeys {
					words = append(words, key.Values...)
				}
			}
			if got := strings.Join(words, " "); got != tc.want {
				t.Errorf("%s after %s: got %q, want %q", tc.require, tc.steps, got, tc.want)
			}
		})
	}
}
