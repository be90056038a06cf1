package jsonrecords

import (
	"errors"
	"strings"
)

// patience is how many pieces of the other stream may come before a partial line is given up.
const patience = 10_000

var errNoEnd = errors.New("a partial line of the container has no end: its rest is not written yet, or is lost")

// Partials has the lines of a container of which only the first pieces have been read. The zero value has none.
type Partials struct {
	stdout, stderr partial
	// lost counts the lines that were given up, and are not reported yet.
	lost int
}

// partial is the beginning of a line.
type partial struct {
	begun bool
	// text stops growing when it is too long.
	text []byte
	nesting
	// tried is set once the brackets have closed. passed counts the pieces of the other stream since the last of this one.
	tried  bool
	passed int
}

// Waiting reports whether a line has begun and not ended. Otherwise, a new Reader that goes on here finds the same records.
func (p *Partials) Waiting() bool { return p.stdout.begun || p.stderr.begun || p.lost > 0 }

// giveUp counts a line that has begun as lost.
func (p *Partials) giveUp(line *partial) {
	if line.begun {
		*line = partial{}
		p.lost++
	}
}

// join takes a piece, and returns its line if that is whole now. An object is whole with its last bracket, since the end of its
// line may never be written.
func (p *Partials) join(w wrapped, maxBytes int) (text string, whole bool) {
	line, other := &p.stdout, &p.stderr
	if w.stderr {
		line, other = other, line
	}
	if other.passed++; other.passed > patience {
		p.giveUp(other)
	}
	// Long lines of text stay several records of Docker, as programs that read its field log have them.
	if !line.begun && (!w.partial || w.docker != "" && !strings.HasPrefix(strings.TrimLeft(w.text, space), "{")) {
		return w.text, true
	}
	if line.begun, line.passed = true, 0; len(line.text) <= maxBytes {
		line.text = append(line.text, w.text...)
	}
	if w.partial && !line.closes(w.text) {
		return "", false
	}
	if text = string(line.text); !isRecord(text) && isRecord(w.text) { // the container was killed, and another goes on
		p.giveUp(line)
		return w.text, true
	}
	*line = partial{}
	return text, true
}

// closes reports whether the last piece has made the line a record.
func (l *partial) closes(piece string) bool {
	for i := 0; i < len(piece) && !l.tried; i++ {
		if l.take(piece[i]); piece[i] == '}' && l.depth == 0 && !l.quoted {
			l.tried = true
			return isRecord(string(l.text))
		}
	}
	return false
}

func isRecord(text string) bool {
	_, err := Parse(text)
	return err == nil
}

// unwrap sets the parts of a record that depend on its text, and returns why it cannot be read.
func (r *Reader) unwrap(text string, rec *Record) error {
	var w wrapped
	var ok bool
	if text == "" || text[0] != '{' {
		w, ok = prefixedLine(text)
	}
	if ok {
		rec.Text, rec.Prefixed = text, true
	} else {
		v, err := Parse(text)
		if rec.Text = string(v); err != nil {
			return err
		}
		if w, ok = dockerLine(v); !ok {
			rec.Value = v
			return nil
		}
	}
	err := r.open(w, rec)
	if err != nil && w.docker == "" {
		rec.Text = ""
	}
	return err
}

// open sets the values of a record once its line is whole.
func (r *Reader) open(w wrapped, rec *Record) error {
	line, whole := r.partials.join(w, r.options.MaxBytes)
	keep := w.docker != "" && r.options.KeepDocker
	switch {
	case !whole, !keep && strings.Trim(line, space) == "":
		return nil
	case len(line) > r.options.MaxBytes:
		return r.tooLarge()
	}
	inner, err := Value(""), errNoObject
	if w.docker == "" || strings.HasPrefix(strings.TrimLeft(line, space), "{") {
		inner, err = Parse(line)
	}
	switch rec.Inner = inner; {
	case err == nil && !keep:
		rec.Value = merged(w.fields, inner)
	case err == nil:
		rec.Value = merged(inner, w.fields.With("log", quoted(line)))
	case !keep && !w.platform && (w.docker == "" || beginsObject(line) || line != w.text):
		return err
	case w.docker != "" && line == w.text:
		rec.Value = w.docker
	default:
		rec.Value = w.fields.With("log", quoted(line))
	}
	return nil
}

// errNoObject spares the parsing of text that stays in its record of Docker.
var errNoObject = errors.New("the record is no JSON object")
