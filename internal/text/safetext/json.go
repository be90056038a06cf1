package safetext

import (
	"bytes"
	"fmt"
	"io"
	"unicode/utf8"
)

// JSON returns JSON that a terminal shows as it is: characters that would control the terminal
// become \u escapes. A parser reads the same values, since such characters only occur in strings:
// the encoders escape those below U+0020 themselves. JSON may return text itself.
func JSON(text []byte) []byte {
	if bytes.IndexFunc(text, hiddenInJSON) < 0 {
		return text
	}
	out := make([]byte, 0, len(text)+16)
	for len(text) > 0 {
		r, n := utf8.DecodeRune(text)
		if hiddenInJSON(r) {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = append(out, text[:n]...)
		}
		text = text[n:]
	}
	return out
}

func hiddenInJSON(r rune) bool { return r >= 0x7f && hidden(r) }

// JSONWriter returns a writer that applies JSON to all that is written to it. Each call of Write must
// have whole characters.
func JSONWriter(w io.Writer) io.Writer { return jsonWriter{w} }

type jsonWriter struct{ w io.Writer }

func (j jsonWriter) Write(p []byte) (int, error) {
	if _, err := j.w.Write(JSON(p)); err != nil {
		return 0, err
	}
	return len(p), nil
}
