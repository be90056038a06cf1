package eventlog

import (
	"hash/maphash"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// tidy returns a text without blanks around it, and with usual blanks for line breaks, tabs and blanks that do not break a line.
func tidy(cell string) string {
	if cell == "" {
		return ""
	}
	if first, last := cell[0], cell[len(cell)-1]; first <= ' ' || first >= utf8.RuneSelf || last <= ' ' || last >= utf8.RuneSelf {
		cell = strings.TrimFunc(cell, isInvisible)
	}
	for i := range len(cell) {
		if c := cell[i]; c < ' ' || c == "\u00a0"[0] {
			cell = usualBlanks.Replace(cell)
			break
		}
	}
	return cell
}

// clean returns the value of a cell, for data and metadata alike: its tidy text, or "" if that stands for a missing value.
func clean(cell string) string {
	cell = tidy(cell)
	if len(cell) < 2 || len(cell) > maxMissing {
		return cell
	}
	switch cell[0] {
	case '#', '\\', '(', '<', '[', 'n', 'N':
		if missing[strings.ToLower(cell)] && !likeMissing[cell] {
			return ""
		}
	}
	return cell
}

var usualBlanks = strings.NewReplacer("\u00a0", " ", "\r\n", " ", "\n", " ", "\r", " ", "\t", " ")

// isInvisible reports whether a character is a blank, also one that does not break a line or has no width.
func isInvisible(r rune) bool {
	return unicode.IsSpace(r) || r == '\u200b' || r == '\u2060' || r == '\ufeff'
}

// missing has what databases, spreadsheets and libraries write for a missing value, in lower case.
var missing = words(`null (null) <null> [null] \n nan nat <na> #n/a #n/a! #ref! #value! #name? #num! #null! #div/0! #spill! #calc! #error!
	#nv #bezug! #wert! #zahl! #valeur! #nombre! #nom? #¡ref! #¡valor! #¿nombre? #¡num! #¡div/0! #n/d #rif! #valore! #nome?`)

// likeMissing has names and codes that differ from NaN and NaT only in their capitals.
var likeMissing = words("NAN Nan NAT Nat nat Null")

// missingTimes has what stands for a missing time, and may be a name in other columns.
var missingTimes = words("na nan nat null none n/a n.a. n.a n/v nil tbd open offen - -- – — ? unknown infinity -infinity <nil> undefined (empty)")

// isDash reports whether a value is what log services show for a missing one. Unlike those of missing, it may be meant in
// columns with text.
func isDash(value string) bool {
	switch value {
	case "-", "--", "–", "—", "(empty)", "(blank)", "(none)", "(not set)", "<nil>":
		return true
	}
	return false
}

// isNobody reports whether the value of a case stands for a missing one.
func isNobody(value string) bool { return isDash(value) || value == "[]" || value == "{}" }

// mayBeMissing has what some programs write for a missing value, and others for a name.
var mayBeMissing = words("null none n/a na nil undefined unknown")

// cleanTime returns the value of a cell with a time.
func cleanTime(cell string) string {
	cell = clean(cell)
	if clock, isZero := strings.CutPrefix(cell, "0000-00-00"); isZero && strings.Trim(clock, " T0:.Z") == "" {
		return ""
	}
	if len(cell) > 0 && !(cell[0] >= '1' && cell[0] <= '9') && len(cell) <= 20 && missingTimes[strings.ToLower(cell)] {
		return ""
	}
	return cell
}

// maxMissing is at least the length of each text in missing.
const maxMissing = 12

func words(text string) map[string]bool {
	set := make(map[string]bool)
	for _, word := range strings.Fields(text) {
		set[word] = true
	}
	return set
}

// padding finds names that differ only in blanks. It has a hash of the first way in which each name was written, by its
// number, or 0 for one without more blanks than its value has.
type padding []uint32

// see reads a cell with the n-th name, and its value. known reports whether an earlier row has the name. see returns
// whether the first of them has it with other blanks.
func (p *padding) see(cell, value string, n int, known bool) bool {
	isPadded := len(cell) != len(value)
	if !isPadded && n >= len(*p) {
		return false
	}
	hash := uint32(0)
	if isPadded {
		hash = uint32(maphash.String(hashSeed, cell)) | 1
	}
	if known {
		return n >= len(*p) || (*p)[n] != hash
	}
	for isPadded && n >= len(*p) {
		*p = append(*p, 0)
	}
	if isPadded {
		(*p)[n] = hash
	}
	return false
}

// cell returns the value of a field of a record, or "" if the record ends before it.
func (s *tableSource) cell(row []string, at int) string { return clean(raw(row, at)) }

// name is cell for a case or an activity, which may be called null.
func (s *tableSource) name(row []string, at int) string {
	value := s.cell(row, at)
	mayBeNull := value == "" && s.nullIsName && at != s.stateAt
	if mayBeNull && tidy(raw(row, at)) == "null" {
		return "null"
	}
	return value
}

// hasNullValues reports whether the word null stands in several columns, or in one that has neither cases nor activities.
func (s *tableSource) hasNullValues(rows [][]string) bool {
	columns := 0
	for at := range s.header {
		if !slices.ContainsFunc(rows, func(row []string) bool { return raw(row, at) == "null" }) {
			continue
		}
		columns++
		if at != s.activityAt && !slices.Contains(s.caseColumns, at) {
			return true
		}
	}
	return columns > 1
}

// raw returns a field of a record as it is written, or "" if the record ends before it.
func raw(row []string, at int) string {
	if at < 0 || at >= len(row) {
		return ""
	}
	return row[at]
}

// activity returns the activity of a record. If several columns make it up, their values are joined by a
// plus sign, as in other tools.
func (s *tableSource) activity(row []string) string {
	activity := s.name(row, s.activityAt)
	if len(s.more) == 0 {
		return activity
	}
	empty := activity == ""
	s.joined = append(s.joined[:0], activity...)
	for _, at := range s.more {
		s.joined = append(s.joined, '+')
		cell := s.cell(row, at)
		s.joined = append(s.joined, cell...)
		empty = empty && cell == ""
	}
	if empty {
		return ""
	}
	return string(s.joined)
}

// timestamp returns the timestamp of a record.
func (s *tableSource) timestamp(row []string) string {
	text := cleanTime(raw(row, s.timeAt))
	if s.clockAt < 0 {
		return text
	}
	return joinTimes(text, s.cell(row, s.clockAt))
}
