package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/steptext"
)

// Painted is text that is ready for a terminal: only the program chose its colours and line breaks.
// Convert a string to Painted only if no user, file or server has a part in it.
type Painted string

// Printf formats like fmt.Fprintf, but escapes control characters, line breaks and bidi marks in every
// argument that is not Painted. Commands print with it, so that no name of a user can forge a line or
// control the terminal. TestCommandsPrintSafely refuses other ways. In the same arguments, Printf replaces the
// reserved names of actions with words.
func Printf(w io.Writer, format string, args ...any) {
	_, _ = io.WriteString(w, string(Sprintf(format, args...)))
}

// Println writes one line in the way of Printf.
func Println(w io.Writer, line string) { Printf(w, "%s\n", line) }

// Sprintf is Printf for text that is printed later.
func Sprintf(format string, args ...any) Painted {
	if false {
		_ = fmt.Sprintf(format, args...) // makes go vet check the calls
	}
	safe := make([]any, len(args))
	for i, v := range args {
		switch v.(type) {
		case Painted, int, int64, uint64, uint32, float64:
			safe[i] = v
		default:
			safe[i] = escaped{v}
		}
	}
	return Painted(fmt.Sprintf(format, safe...))
}

// readable prepares a text for people: it has words for the reserved names of actions, and cannot control a terminal.
func readable(text string) string { return safetext.Visible(steptext.Prose(text)) }

// escaped formats its value and escapes the result.
type escaped struct{ value any }

// Format implements fmt.Formatter.
func (e escaped) Format(s fmt.State, verb rune) {
	if err, ok := e.value.(error); ok && verb != 'q' {
		_, _ = io.WriteString(s, steptext.Prose(safetext.Error(err)))
		return
	}
	_, _ = io.WriteString(s, readable(fmt.Sprintf(fmt.FormatString(s, verb), e.value)))
}

// Notef writes one line to stderr, in the way of Printf.
func (a *App) Notef(format string, args ...any) { Printf(a.Stderr, format+"\n", args...) }

// Warnf writes one line to stderr, marked as a warning, in the way of Printf.
func (a *App) Warnf(format string, args ...any) {
	Printf(a.Stderr, "%s "+format+"\n", append([]any{a.stderrPainter().Paint(Warn, "warning:")}, args...)...)
}

// WriteDocument writes a document that programs read, such as YAML, to stdout. A file or a pipe gets it
// exactly. A terminal gets it with control characters escaped.
func (a *App) WriteDocument(write func(w io.Writer) error) error {
	if !a.StdoutTTY {
		return write(a.Stdout)
	}
	var text strings.Builder
	if err := write(&text); err != nil {
		return err
	}
	_, err := io.WriteString(a.Stdout, safetext.Lines(text.String()))
	return err
}
