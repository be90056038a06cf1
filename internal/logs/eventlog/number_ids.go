package eventlog

import (
	"errors"
	"strings"
)

// NumberIDs says whether numbers of JSON with one value, such as 1.1 and 1.10, are one id. It is a flag's value.
type NumberIDs string

const (
	// IDsUnstated is IDsByValue with a note or a warning, since the user may not mean it.
	IDsUnstated NumberIDs = ""
	// IDsByValue makes them one id.
	IDsByValue NumberIDs = "value"
	// IDsAsWritten gives each its WrittenID.
	IDsAsWritten NumberIDs = "written"
)

const (
	// UsageNumberIDs describes the flag.
	UsageNumberIDs = "`how` JSON numbers such as 1.1 and 1.10 are read as ids: written keeps them apart, value makes them one (default: value, with a warning)"
	// HintNumberIDs ends a message about such numbers.
	HintNumberIDs = "give --number-ids written if such numbers are different ids, or --number-ids value if they are one"
)

// Set implements pflag.Value.
func (n *NumberIDs) Set(text string) error {
	*n = NumberIDs(text)
	if *n != IDsByValue && *n != IDsAsWritten {
		return errors.New("must be written or value")
	}
	return nil
}

// String implements pflag.Value.
func (n *NumberIDs) String() string { return string(*n) }

// Type implements pflag.Value.
func (n *NumberIDs) Type() string { return "string" }

// WrittenID returns the id that release 7fc1694 gave to a number of JSON. Only the forms 1001.0 and 1.001E3 become 1001.
func WrittenID(number string) string {
	if plain := sheetNumber(number); !strings.Contains(plain, "E") {
		return plain
	}
	return number
}

// idSpellings is what a log knows about the numbers that name its cases. Only IDsUnstated uses it.
type idSpellings struct {
	// shortened is set once an id is not its WrittenID, and merged once a note names two spellings of a case.
	shortened, merged bool
	// noteNext asks for a note about the next id that is shortened.
	noteNext bool
}

// NoteShortenedIDs asks for a note about the first id such as 1.10 even if the log has no 1.1. It is for cases that meet those of
// other logs. Call it before Cases.
func (l *Log) NoteShortenedIDs() { l.spellings.noteNext = true }

// noteSpelling tells of the first record that IDsAsWritten would not give to its case.
func (s *tableSource) noteSpelling(r record, c *tableCase) {
	l := s.log
	if !l.spellings.shortened || l.spellings.merged {
		return
	}
	first, written := c.id, c.id
	if c.extra != nil && len(c.extra.formerIDs) > 0 {
		first = c.extra.formerIDs[0]
	}
	if key, _ := s.writtenKey(r); key != s.key(r.cells) {
		written = l.opts.Prefix + key
	}
	switch {
	case written != first:
		l.spellings.merged = true
		l.notes.say("the ids %s (line %d) and %s (line %d) were read as one instance: %s", first, c.line, written, r.line, HintNumberIDs)
	case written != c.id && l.spellings.noteNext:
		l.spellings.noteNext = false
		l.notes.say("the id %s (line %d) names the instance %s, unless an instance %[1]s exists: %[4]s", written, r.line, c.id, HintNumberIDs)
	}
}
