package eventlog

import (
	"fmt"
)

// notes are what a reader guessed, decided or passed over, in the order of the first occurrence.
type notes struct {
	list []note
	at   map[string]int // by note.one
}

// note is a sentence about a log.
type note struct {
	// one is the sentence about one occurrence. A note that counts may have many, the sentence about several, with a %d for their number.
	one, many string
	n, line   int
	// routine is set if the note only says how the file was read, and leaves no doubt.
	routine bool
}

// say adds a sentence, unless it is there already.
func (n *notes) say(format string, args ...any) { n.count(fmt.Sprintf(format, args...), "", 0) }

// mention is say for a routine note.
func (n *notes) mention(format string, args ...any) {
	n.say(format, args...)
	n.list[n.at[fmt.Sprintf(format, args...)]].routine = true
}

// count counts an occurrence in a line. one and many are as in note. The note names the line of the first occurrence, unless that is 0.
func (n *notes) count(one, many string, line int) {
	if i, known := n.at[one]; known {
		n.list[i].n++
		return
	}
	if n.at == nil {
		n.at = make(map[string]int)
	}
	n.at[one] = len(n.list)
	n.list = append(n.list, note{one: one, many: many, n: 1, line: line})
}

func (n note) sentence() string {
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
		out[i] = n.sentence()
	}
	return out
}

// Doubts returns the Notes about what was passed over or is not certain.
func (l *Log) Doubts() (out []string) {
	for _, n := range l.notes.list {
		if !n.routine {
			out = append(out, n.sentence())
		}
	}
	return out
}
