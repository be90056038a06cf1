package eventlog

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// sameName is the note about activities that spellings finds.
const sameName = "activities whose letters have their accents stored in different ways were read as one"

// spellings finds texts that look the same and are stored in different ways: é may be one character, or an e and an
// accent, as on a Mac. It has the first way in which each text with separate accents was written.
type spellings map[string]string

// findAlike returns the number of an earlier text that looks the same. known has the numbers of all earlier texts.
func findAlike[N int | uint32](s *spellings, known map[string]N, text string) (n N, ok bool) {
	isASCII := true
	for i := range len(text) {
		isASCII = isASCII && text[i] < utf8.RuneSelf
	}
	if isASCII {
		return 0, false
	}
	key := norm.NFC.String(text)
	if first, apart := (*s)[key]; apart {
		return known[first], true
	}
	if key == text {
		return 0, false
	}
	if n, ok = known[key]; !ok {
		if *s == nil {
			*s = make(spellings)
		}
		(*s)[key] = text
	}
	return n, ok
}

// nameTable has the distinct activities and states. Events refer to them by number, the index in all.
type nameTable struct {
	log *Log
	all []string
	// at has the number of each way in which a name is written.
	at map[string]uint32
	as spellings
}

func newNameTable(l *Log) nameTable { return nameTable{log: l, at: make(map[string]uint32)} }

// number returns the number of a name. It stores a copy of a new one, since the name itself would keep its whole record
// in memory.
func number[T string | []byte](t *nameTable, name T) uint32 {
	if i, ok := t.at[string(name)]; ok {
		return i
	}
	own := strings.Clone(string(name))
	if i, known := findAlike(&t.as, t.at, own); known {
		t.log.notes.say(sameName)
		t.at[own] = i
		return i
	}
	t.log.budget.spent += int64(caseBytes + len(own)) // the next event checks it
	i := uint32(len(t.all))
	t.all = append(t.all, own)
	t.at[own] = i
	return i
}

// noteCapitals tells about activities that differ only in capital letters, or in the blanks that XES keeps.
func (t *nameTable) noteCapitals() {
	seen := make(map[string]string, len(t.all))
	pairs, example := 0, ""
	for _, name := range t.all {
		lower := strings.ToLower(clean(name))
		if other, ok := seen[lower]; !ok {
			seen[lower] = name
		} else if pairs++; pairs == 1 {
			example = fmt.Sprintf("%q and %q", other, name)
		}
	}
	if pairs > 0 {
		t.log.notes.say("%s only in capital letters or blanks from another one, such as %s: they count as different activities", plural(pairs, "activity differs", "activities differ"), example)
	}
}
