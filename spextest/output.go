package spextest

import (
	"io"

	"github.com/spexio/spex/internal/text/steptext"
)

// proseWriter writes words in place of the reserved names of actions. Each call of Write must have whole lines.
type proseWriter struct{ w io.Writer }

func (p proseWriter) Write(text []byte) (int, error) {
	if _, err := io.WriteString(p.w, steptext.Prose(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}
