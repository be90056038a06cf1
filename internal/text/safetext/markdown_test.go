package safetext

import "testing"

func TestMarkdown(t *testing.T) {
	for text, want := range map[string]string{
		`After "pay", order.yaml can do to_state_2 (a > b).`: `After "pay", order.yaml can do to_state_2 (a > b).`,
		"<img src=x> &amp;":   `\<img src=x> \&amp;`,
		"![a](http://x) a|b":  `!\[a\](http://x) a\|b`,
		"**a** ~~b~~ $c$ `d`": "\\*\\*a\\*\\* \\~\\~b\\~\\~ \\$c\\$ \\`d\\`",
		"__internal__ _a_b_":  `\_\_internal\_\_ \_a_b\_`,
		`a\<b>`:               `a\\\<b>`,
		"# a ##":              `\# a \##`,
		"> a":                 `\> a`,
		"- a - b":             `\- a - b`,
		"12. a":               `12\. a`,
		"-":                   "-",
	} {
		if got := Markdown(text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
