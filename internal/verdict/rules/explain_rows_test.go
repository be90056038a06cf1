package rules_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func rowRules(t *testing.T, action, require string) *rules.Set {
	t.Helper()
	document := "name: s\ndata: {total: number, fee: number, n: number, price: number, kind: text, has_sent_at: bool}\ntransitions:\n  - [a, go, b]\n"
	for _, stay := range []string{"row", "commit", "add_pay", "remove_pay", "edit_total"} {
		document += "  - {action: " + stay + ", in: any}\n"
	}
	return setOf(t, document+"rules: [{name: r, action: "+action+", require: '"+require+"'}]")
}

func setOf(t *testing.T, document string) *rules.Set {
	t.Helper()
	s, err := compile.Parse(t.Name(), []byte(document))
	if err != nil {
		t.Fatal(err)
	}
	m, err := compile.Specification(s.Proto())
	if err != nil {
		t.Fatal(err)
	}
	return rules.New(m)
}

func TestExplanationsOfRows(t *testing.T) {
	for _, c := range []struct{ action, require, values, want string }{
		{"commit", "last.row.total == last.row.fee + sum.add_pay.n - sum.remove_pay.n", "5 1 0.3 0.1", "total is 5, fee is 1, and the sum of pay.n is 0.2."},
		{"commit", "sum.remove_pay.n - sum.add_pay.n <= 1", "-1 -4", "the sum of pay.n is -3."},
		{"commit", "count.add_pay - count.remove_pay == 0", "3 1", "the number of pay rows is 2."},
		{"commit", "count.remove_pay == 0", "1", "the number of pay rows ever changed or removed is 1."},
		{"commit", "math.abs(sum(add_pay, data.n * data.price) - sum(remove_pay, data.n * data.price) - last.row.total) <= 0.05", "9 2 1",
			"the sum of n * price over pay is 7, and total is 1."},
		{"commit", "sum.add_pay.n - sum.remove_pay.n > 0 && last.row.has_sent_at", "(unknown) 0 false", "the sum of pay.n is unknown, and sent_at is not set."},
		{"commit", "count.edit_total == 0", "2", "the number of changes of total is 2."},
		{"row", "data.total >= last.row.total", "1 2", "total is 1, and total was 2 before."},
		{"add_pay", `data.kind == "x" || sum.add_pay.n - sum.remove_pay.n > 9`, "y 5 1", `pay.kind is "y", and the sum of pay.n was 4 before.`},
	} {
		set := rowRules(t, c.action, c.require)
		f := &typesv1.Finding{Kind: rules.Broken, Rule: "r", Action: c.action, Values: strings.Fields(c.values)}
		for _, subject := range []string{`A transaction of "i" breaks`, `Existing rows of "i" break`} {
			if got, want := set.Explain(f, "i").Explanation, subject+` rule "r": `+c.want; got != want {
				t.Errorf("%s\ngot  %s\nwant %s", c.require, got, want)
			}
			f.ExistingRows = true
		}
	}
}

func TestAnOverdueRowIsExplainedWithoutItsAction(t *testing.T) {
	document := "name: s\ntransitions: [[a, go, b], {action: [row, commit], in: any}]\nrules: [{name: r, action: row, expect: row, within: 1m}]"
	f := &typesv1.Finding{Kind: rules.Overdue, Rule: "r", Action: "row", Seq: 2, Within: durationpb.New(time.Minute)}
	const want = `"i" is overdue by rule "r": its row did not change within 1m.`
	if got := setOf(t, document).Explain(f, "i").Explanation; got != want {
		t.Error(got)
	}
}
