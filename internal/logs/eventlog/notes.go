package eventlog

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
)

// notes are what a reader guessed, decided or passed over, in the order of the first occurrence.
type notes struct {
	list []note
	at   map[string]int // by released.one
}

// note is a sentence about a log.
type note struct {
	// released speaks of cases and events, as JSON must. shown speaks of instances and steps.
	released, shown noteText
	n, line         int
	// routine is set if the note only says how the file was read, and leaves no doubt.
	routine bool
}

// noteText has the sentence about one occurrence, and for a note that counts also that about several, with a %d for their number.
type noteText struct{ one, many string }

// phrase is a part of a sentence that has users' text only in double quotes.
type phrase string

var (
	// logWord also matches quotations and flags, so that the words in them stay.
	logWord   = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|--[a-z-]+|\b(?:a case|an event|cases?|events?)\b`)
	spexWords = map[string]string{"a case": "an instance", "case": "instance", "cases": "instances", "an event": "a step", "event": "step", "events": "steps"}
)

// Reword writes instances and steps for the cases and events in a sentence that programs know in its released form. The sentence may
// have users' text only in double quotes.
func Reword(text string) string {
	return logWord.ReplaceAllStringFunc(text, func(word string) string { return cmp.Or(spexWords[word], word) })
}

// say adds a sentence, unless it is there already. Arguments count as users' text, unless they are phrases.
func (n *notes) say(format string, args ...any) {
	added := n.add(noteText{one: fmt.Sprintf(format, args...)}, 0)
	if added == nil {
		return
	}
	reworded := slices.Clone(args)
	for i, arg := range args {
		if p, ours := arg.(phrase); ours {
			reworded[i] = Reword(string(p))
		}
	}
	added.shown.one = fmt.Sprintf(Reword(format), reworded...)
}

// mention is say for a routine note.
func (n *notes) mention(format string, args ...any) {
	n.say(format, args...)
	n.list[n.at[fmt.Sprintf(format, args...)]].routine = true
}

// count counts an occurrence in a line. one and many are as in noteText, and have users' text only in double quotes.
func (n *notes) count(one, many string, line int) {
	if added := n.add(noteText{one, many}, line); added != nil {
		added.shown = noteText{Reword(one), Reword(many)}
	}
}

// add counts an occurrence of a sentence that is shown as it is, and returns the note if it is new. The note names the line of the
// first occurrence, unless that is 0.
func (n *notes) add(text noteText, line int) *note {
	if i, known := n.at[text.one]; known {
		n.list[i].n++
		return nil
	}
	if n.at == nil {
		n.at = make(map[string]int)
	}
	n.at[text.one] = len(n.list)
	n.list = append(n.list, note{released: text, shown: text, n: 1, line: line})
	return &n.list[len(n.list)-1]
}

func (n note) sentence(f noteText) string {
	text, at := f.one, "line"
	if f.many != "" && n.n > 1 {
		text, at = fmt.Sprintf(f.many, n.n), "first in line"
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
		out[i] = n.sentence(n.released)
	}
	return out
}

// ShownNotes returns the Notes for people.
func (l *Log) ShownNotes() (out []string) {
	for _, n := range l.notes.list {
		out = append(out, n.sentence(n.shown))
	}
	return out
}

// Doubts returns the ShownNotes about what was passed over or is not certain.
func (l *Log) Doubts() (out []string) {
	for _, n := range l.notes.list {
		if !n.routine {
			out = append(out, n.sentence(n.shown))
		}
	}
	return out
}
