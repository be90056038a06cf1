package requests

import (
	"testing"

	"github.com/google/uuid"
)

// Callers choose request ids, and every replica parses them: a panic would halt the whole shard.
func TestParseUUIDAgreesWithTheLibrary(t *testing.T) {
	const valid = "019b76da-a800-7000-8000-0123456789ab"
	for i := range len(valid) {
		for j := range len(valid) {
			for _, c := range []byte("-0fFg \xff") {
				text := []byte(valid)
				text[i], text[j] = c, c
				want, err := uuid.ParseBytes(text)
				canonical := err == nil && want.String() == string(text)
				var got [16]byte
				if ok := ParseUUID(&got, string(text)); ok != canonical || ok && got != want {
					t.Fatalf("%q: got %x, %t; want %t", text, got, ok, canonical)
				}
			}
		}
	}
}
