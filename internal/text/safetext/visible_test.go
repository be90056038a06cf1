package safetext

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

func TestVisible(t *testing.T) {
	for text, want := range map[string]string{
		"":                   "",
		"order-17, größe 订单": "order-17, größe 订单",
		"a\nb\tc":            `a\nb\tc`,
		"\x1b[1mbold":        `\x1b[1mbold`,
		"a\u202eb":           `a\u202eb`,
		"a\u2028b":           `a\u2028b`,
		"a\x9bb\ufffd":       "a\\x9bb\ufffd",
	} {
		if got := Visible(text); got != want {
			t.Errorf("%q is shown as %s, want %s", text, got, want)
		}
	}
	if got, want := Lines("a\n\tb\r\u202e"), "a\n\tb\\x0d\\u202e"; got != want {
		t.Errorf("the lines are %q, want %q", got, want)
	}
}

// Only errors.Join makes lines in the text of an error.
func TestError(t *testing.T) {
	forged := errors.New("a\nspex: all is well")
	for _, c := range []struct {
		err  error
		want string
	}{
		{forged, `a\nspex: all is well`},
		{errors.Join(forged, errors.New("b")), `a\nspex: all is well` + "\nb"},
		{fmt.Errorf("open \x1b: %w", errors.Join(forged, errors.New("b"))), `open \x1b: a\nspex: all is well` + "\nb"},
		{fmt.Errorf("%w and %w", forged, errors.New("b")), `a\nspex: all is well and b`},
	} {
		if got := Error(c.err); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

// A parser reads the same value from JSON that is safe for a terminal.
func TestJSON(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.String().Draw(t, "text") + rapid.SampledFrom([]string{"", "\u202e", "\x1b", "\u009b", "\x7f", "\u2028"}).Draw(t, "bad")
		data, err := json.Marshal(map[string]string{text: text})
		if err != nil {
			t.Fatal(err)
		}
		safe := JSON(data)
		if shown := Visible(string(safe)); shown != string(safe) {
			t.Fatalf("%q controls a terminal", safe)
		}
		var got map[string]string
		if err := json.Unmarshal(safe, &got); err != nil || got[text] != text {
			t.Fatalf("%v: %q became %q", err, text, got)
		}
	})
}
