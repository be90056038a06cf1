package eventlog

import (
	"strings"
	"testing"
)

// remarks returns a log of three events with these remarks.
func remarks(comma, a, b, c string) string {
	return strings.Join([]string{"order_id", "event", "time", "remark\n1", "order", "2026-03-02 09:00", a + "\n1", "pay", "2026-03-02 09:01", b + "\n1", "ship", "2026-03-02 09:02", c + "\n"}, comma)
}

func TestStrayQuotes(t *testing.T) {
	const all, text, enclosed = "1: order pay ship\n", "read as text, as in exports without quoting", "the lines up to there look like steps; --quotes none"
	none := Options{Quotes: QuotesNone}
	checkExports(t, []export{
		{"two, with tabs", remarks("\t", `"call first`, "", `pipe 2"`), Options{}, all, text},
		{"in lines that follow each other", remarks("\t", `"a`, `b"`, ""), Options{}, all, text},
		{"one alone", remarks("\t", `"`, "", ""), Options{}, all, text},
		{"one in the last line", remarks("\t", "", "", `"a`), Options{}, all, text},
		{"in the first column", "remark\torder_id\tevent\n\"a\t1\torder\nb\"\t1\tpay\n", Options{}, paid, text},
		{"two in one line", "a\tb\torder_id\tevent\n\"a\tb\"\t1\torder\n\t\t1\tpay\n", Options{}, paid, text},
		{"a quoted word first", remarks("\t", `"red" please`, `"a" or "b"`, `""x`), Options{}, all, "stray double quotes in 3 lines"},
		{"JSON in a column", remarks("\t", `{"a": "b"}`, `"a": 1`, `["x"]`), Options{}, all, text},
		{"two, with commas", remarks(",", `"call first`, "", `pipe 2"`), Options{}, refused, "export:2: a double quote is closed only in line 4, and " + enclosed},
		{"two, with semicolons and no times", "order_id;event;remark\n1;order;\"a\n1;pay;b\"\n", Options{}, refused, enclosed},
		{"two in different cases, without times", "order_id;event;remark\n1;order;\"a\n2;pay;b\"\n", Options{}, "1: order\n", "if these are steps, --quotes none reads them"},
		{"a quoted word first, with commas", remarks(",", `"red" please`, "", ""), Options{}, refused, "--quotes none"},
		{"two in one line, with commas", "order_id,a,b,event,c\n1,\"x,y\",order,z\n", Options{}, refused, "only if its double quotes are text; --quotes none"},
		{"a quoted comma, and the last cell left out", "order_id,a,event,time,c\n1,\"x,y\",order,2026-03-02\n", Options{}, "1: order\n", ""},
		{"with the option", remarks(",", `"call first`, `"red" please`, `pipe 2"`), none, all, ""},
		{"quotes stay in names", "order_id\tevent\n1\t\"a\"\n", none, "1: \"a\"\n", ""},

		{"a field of two lines, with tabs", remarks("\t", "\"a\nb \"\"c\"\"\"", `"d"`, "\"e\tf\""), Options{}, all, ""},
		{"a field of two lines, first", "remark,order_id,event,time\n\"a\nb\",1,order,2026-03-02\n,1,pay,2026-03-03\n", Options{}, paid, ""},
		{"rows within a field", remarks(",", `"as in`, "", `x"`), Options{Quotes: QuotesDouble}, "1: order\n", ""},
	})
}

func TestEscapes(t *testing.T) {
	const all = "1: order pay ship\n"
	escapes := Options{Escapes: true}
	checkExports(t, []export{
		{"a line break of MySQL", "order_id\tremark\tevent\n1\ta\\\nb\torder\n1\t\\N\tpay\n", escapes, paid, ""},
		{"a delimiter", remarks(",", `a\,b`, `c\\`, ""), escapes, all, ""},
		{"a delimiter, without the option", remarks(",", `a\,b`, "", ""), Options{}, refused, "--escapes"},
		{"a quote", remarks(",", `"a \"b\", c"`, `"\\"`, `"d""e"`), escapes, all, ""},
		{"a quote, without the option", remarks(",", `"a \"b\", c"`, "", ""), Options{}, refused, "--escapes"},
		{"names of PostgreSQL", "order_id\tevent\nshop\\\\1\ta\\tb\n", Options{Escapes: true, Quotes: QuotesNone}, "shop\\1: a b\n", ""},
		{"a missing value", "order_id\tevent\n\\N\ta\n", escapes, refused, `order_id is "\\N", which stands for a missing value`},
		{"lines without an end", "order_id,event\n1," + strings.Repeat("x\\\n", maxToken), escapes, refused, "longer than"},
		{"bad lines", remarks(",", "", "a,b", "") + "1,close\n", Options{SkipBadLines: true}, "1: order ship\n", "2 lines cannot be read and were passed over (first in line 3)"},
	})
}
