package cli

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"math"

	"github.com/spexio/spex/internal/text/safetext"
)

// WriteJSON writes one indented JSON document with a final newline.
func WriteJSON(w io.Writer, value any) error { return writeJSON(w, value, "", "  ") }

// WriteJSONLine writes one JSON document as one line.
func WriteJSONLine(w io.Writer, value any) error { return writeJSON(w, value, "", "") }

// writeJSON writes JSON that is exact for a parser and harmless on a terminal.
func writeJSON(w io.Writer, value any, prefix, indent string) error {
	enc := json.NewEncoder(safetext.JSONWriter(w))
	// Names of states contain '>' and '&', and the output is not for HTML.
	enc.SetEscapeHTML(false)
	enc.SetIndent(prefix, indent)
	return enc.Encode(value)
}

// JSONList writes a list as WriteJSON does, but one element after another, so that a long list needs no memory. After
// an error, the list stays without its end, and no parser takes it for a whole one.
type JSONList struct {
	out   *bufio.Writer
	isAny bool // the list has an element
}

// NewJSONList begins a list.
func NewJSONList(w io.Writer) *JSONList { return &JSONList{out: bufio.NewWriterSize(w, 64<<10)} }

// Add writes an element.
func (l *JSONList) Add(value any) error {
	var text bytes.Buffer
	text.WriteString(map[bool]string{false: "[\n  ", true: ",\n  "}[l.isAny])
	l.isAny = true
	if err := writeJSON(&text, value, "  ", "  "); err != nil {
		return err
	}
	_, err := l.out.Write(bytes.TrimSuffix(text.Bytes(), []byte("\n")))
	return err
}

// End writes the end of the list.
func (l *JSONList) End() error {
	_, _ = l.out.WriteString(map[bool]string{false: "[]\n", true: "\n]\n"}[l.isAny]) // Flush returns the error
	return l.out.Flush()
}

// MapSlice converts each element of a list. The result is never nil, so that JSON has [] and not null.
func MapSlice[A, B any](in []A, f func(A) B) []B {
	out := make([]B, len(in))
	for i, v := range in {
		out[i] = f(v)
	}
	return out
}

// Optional returns nil for the empty string, so that JSON has null.
func Optional[S ~string](s S) *string {
	if s == "" {
		return nil
	}
	v := string(s)
	return &v
}

// Round3 rounds to three decimals; measurements are not more precise.
func Round3(x float64) float64 { return math.Round(x*1000) / 1000 }
