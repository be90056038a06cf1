package cli

import (
	"strings"
	"testing"
)

// A list has the same text whether it is written whole or one element after another.
func TestJSONList(t *testing.T) {
	for _, list := range [][]any{{}, {1}, {map[string]any{"a>b": []int{1, 2}, "c": []int{}}, "\u202e", nil}} {
		var whole, parts strings.Builder
		if err := WriteJSON(&whole, list); err != nil {
			t.Fatal(err)
		}
		l := NewJSONList(&parts)
		for _, v := range list {
			if err := l.Add(v); err != nil {
				t.Fatal(err)
			}
		}
		if err := l.End(); err != nil || parts.String() != whole.String() {
			t.Errorf("got %v, %s, want %s", err, parts.String(), whole.String())
		}
	}
}
