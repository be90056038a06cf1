// Package ltsfile reads and writes labelled transition systems as text: AUT
// (Aldebaran), DOT (Graphviz), Mermaid state diagrams and JSON.
//
// Readers accept input from anywhere and trust none of it. They read in chunks, keep
// no more than one line or token of the text, and stop at documented limits. They do not
// allocate memory for a size that a header only declares. So the memory that they use is
// bounded by a small multiple of the system that they return. Input may be UTF-8 or UTF-16, with the line ends
// of any system. An error about the content of a file is a
// *SyntaxError, which names the line and how to fix it.
//
// A system is a set of transitions: a transition that a file repeats is stored once, and Stats
// counts the repetitions. They make no difference to any equivalence.
//
// In these formats the internal action is a label like any other, so a reader needs
// its names; see Options.Tau. Labels are numbered in the order of their names, not of
// their places in the file: equal sets of actions give equal alphabets, and the order
// of lines changes nothing.
//
// The functions may be called concurrently with different arguments. They start no
// goroutines.
package ltsfile

import (
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/lts"
)

// Format is a way to write a transition system as text.
type Format string

const (
	// AUT is the Aldebaran format: a line "des (INITIAL, TRANSITIONS, STATES)" and
	// one line (FROM, "LABEL", TO) for each transition. States are numbers.
	AUT Format = "aut"
	// DOT is a Graphviz digraph whose edges have labels. An edge from a node that is not drawn
	// marks the initial state.
	DOT Format = "dot"
	// Mermaid is a stateDiagram-v2, alone or in a fenced block of Markdown. The reader replaces choices
	// and states that contain others by the transitions that they stand for; see Options.Note.
	Mermaid Format = "mermaid"
	// JSON is an object with the fields initial, states, tau and transitions.
	JSON Format = "json"
)

// Formats lists all formats.
func Formats() []Format { return []Format{AUT, DOT, Mermaid, JSON} }

// ParseFormat finds a format by its name. The error lists the names.
func ParseFormat(name string) (Format, error) {
	if f := Format(strings.ToLower(name)); slices.Contains(Formats(), f) {
		return f, nil
	}
	return "", fmt.Errorf("there is no format %q: use one of aut, dot, mermaid, json", name)
}

// FormatOf returns the format of a file by its extension, of any case: .aut, .dot or .gv, .mmd or
// .mermaid, .json. It does not read the file.
func FormatOf(filename string) (Format, bool) {
	switch strings.ToLower(path.Ext(filename)) {
	case ".aut":
		return AUT, true
	case ".dot", ".gv":
		return DOT, true
	case ".mmd", ".mermaid":
		return Mermaid, true
	case ".json":
		return JSON, true
	}
	return "", false
}

// The limits of a reader unless Options sets others.
const (
	// DefaultMaxLine is the greatest length of a line in bytes. In JSON, where the whole file may
	// be one line, it is the greatest stretch of white space.
	DefaultMaxLine = 1 << 20
	// DefaultMaxName is the greatest length of one label or state name in bytes.
	DefaultMaxName = 1 << 16
	// DefaultMaxNames is the greatest length in bytes of all different labels and
	// all state names together.
	DefaultMaxNames = 1 << 28
	// DefaultMaxLabels is the greatest number of different labels.
	DefaultMaxLabels = 1 << 22
	// DefaultMaxStates is the greatest number of states.
	DefaultMaxStates = 1 << 27
	// DefaultMaxTransitions is the greatest number of transitions, duplicates included.
	DefaultMaxTransitions = 1 << 27
	// DefaultMaxBytes is the greatest length of a file in bytes.
	DefaultMaxBytes = 1 << 34
	// MaxIdle is the number of states that a file may declare in addition to those that its
	// transitions can mention, two for each transition. So a file of one line cannot request the
	// memory of a hundred million states.
	MaxIdle = 1 << 20
)

// Options says how to read. The zero value is ready to use.
type Options struct {
	// Alphabet gets the visible labels; nil means a new alphabet for the system. The reader extends
	// it, even if it returns an error, so no other goroutine may use it meanwhile. lts.Align gives
	// one alphabet to systems that were read with different ones.
	Alphabet *lts.Alphabet
	// Tau names the internal action: each label that equals one of the names is internal. Nil means
	// the names that the file gives (only JSON can), or else "i" and "tau". An empty list that is
	// not nil means that all labels are visible.
	Tau []string
	// Limits; zero or less means the default.
	MaxLine, MaxName, MaxNames, MaxLabels, MaxStates, MaxTransitions int
	MaxBytes                                                         int64
	// If Stats is not nil, a reader that succeeds fills it in.
	Stats *Stats
	// If Note is not nil, a reader that succeeds tells it where the system says more or less than the
	// file does, in the order of the lines. Only Mermaid diagrams have such places.
	Note func(Note)
}

// Note tells how a reader took a part of a file.
type Note struct {
	// Line is the first line to which the note applies. It counts from 1.
	Line    int
	Message string
	// Hint says what to write if something else was meant.
	Hint string
}

// Stats has facts about a file that cannot be seen in the system.
type Stats struct {
	// Bytes is the size of the file, as UTF-8.
	Bytes int64
	// Duplicates is how often the file repeats a transition that it already has.
	Duplicates int
}

// defaultTau are the names of the internal action if neither the caller nor the file gives any:
// CADP and its format use "i", and mCRL2 uses "tau".
var defaultTau = []string{"i", "tau"}

// withDefaults sets the options that are not set.
func (o Options) withDefaults() Options {
	set := func(v *int, limit int) {
		if *v <= 0 {
			*v = limit
		}
	}
	set(&o.MaxLine, DefaultMaxLine)
	set(&o.MaxName, DefaultMaxName)
	set(&o.MaxNames, DefaultMaxNames)
	set(&o.MaxLabels, DefaultMaxLabels)
	set(&o.MaxStates, DefaultMaxStates)
	set(&o.MaxTransitions, DefaultMaxTransitions)
	// A state, a label and an offset into the transitions are 32-bit numbers.
	const most = 1<<31 - 2
	o.MaxStates, o.MaxTransitions = min(o.MaxStates, most), min(o.MaxTransitions, most)
	if o.MaxBytes <= 0 {
		o.MaxBytes = DefaultMaxBytes
	}
	return o
}

// Read reads one system, to the end of r. filename is used in errors only. Errors
// about the content are *SyntaxError; those of r are wrapped.
func Read(filename string, r io.Reader, f Format, o Options) (*lts.System, error) {
	o = o.withDefaults()
	src := newSource(filename, toUTF8(r), &o)
	d := newDraft(src, &o)
	var err error
	switch f {
	case AUT:
		err = readAUT(src, d)
	case DOT:
		err = readDOT(src, d)
	case Mermaid:
		err = readMermaid(src, d)
	case JSON:
		err = readJSON(src, d)
	default:
		_, err = ParseFormat(string(f))
	}
	if err != nil {
		return nil, err
	}
	return d.finish()
}
