package eventlog

import "fmt"

// notes are what a reader guessed, decided or passed over, in the order of the first occurrence.
type notes struct {
	list []note
	at   map[string]int // by one
}

// note is a sentence about a log. A note that counts has a form for one occurrence and one for several.
type note struct {
	one, many string
	n, line   int
}

// say adds a sentence, unless it is there already.
func (n *notes) say(format string, args ...any) { n.count(fmt.Sprintf(format, args...), "", 0) }

// count counts an occurrence. one is the sentence about a single one, and many about several: it has a
// %d for their number. line is the line of the occurrence; the sentence names the first one. 0 means
// that no line is named.
func (n *notes) count(one, many string, line int) {
	i, known := n.at[one]
	if !known {
		if n.at == nil {
			n.at = make(map[string]int)
		}
		i = len(n.list)
		n.at[one] = i
		n.list = append(n.list, note{one: one, many: many, line: line})
	}
	n.list[i].n++
}

// String returns the sentence.
func (n note) String() string {
	text, at := n.one, "line"
	if n.many != "" && n.n > 1 {
		text, at = fmt.Sprintf(n.many, n.n), "first in line"
	}
	if n.line > 0 {
		text += fmt.Sprintf(" (%s %d)", at, n.line)
	}
	return text
}

// Notes returns what the reader guessed, decided or passed over so far, one sentence each. The notes
// are complete once Cases has been read.
func (l *Log) Notes() []string {
	out := make([]string, len(l.notes.list))
	for i, n := range l.notes.list {
		out[i] = n.String()
	}
	return out
}
