package eventlog

import (
	"bytes"
	"io"
	"regexp"
)

var (
	// psqlTable finds JSON as psql shows it to people: below a header, or with a plus sign at the end of its lines.
	psqlTable = regexp.MustCompile(`^(.*\n-+\r?\n [\[{]| \[\{.*, *\+\r?\n)`)
	// psqlCopy finds what the text format of COPY makes of JSON: a quote within a string, and a line break between records.
	psqlCopy = regexp.MustCompile(`[^\\]\\\\"\s*[^\s,:}\]]|\}, \\n \{`)
)

// psqlWatch looks for signs that psql has changed the JSON that is read through it.
type psqlWatch struct {
	r     io.Reader
	begun bool
	// sign says what was found, or is empty.
	sign string
}

func (w *psqlWatch) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	switch text := p[:n]; {
	case w.sign != "":
	case !w.begun && psqlTable.Match(text):
		w.sign = "this looks like a table of psql"
	case (bytes.Contains(text, []byte(`\\"`)) || bytes.Contains(text, []byte(`\n {`))) && psqlCopy.Match(text):
		w.sign = `this looks like the output of \copy or COPY, which adds backslashes`
	}
	w.begun = true
	return n, err
}

// hint says how to get the JSON as it is. It is empty without a sign.
func (w *psqlWatch) hint() string {
	if w.sign == "" {
		return ""
	}
	return w.sign + ": export it with psql -At -c 'SELECT row_to_json(t) FROM ... t'"
}
