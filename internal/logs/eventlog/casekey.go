package eventlog

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// keyEscapes keep the parts of a key apart.
var keyEscapes = strings.NewReplacer(`\`, `\\`, "+", `\+`)

// joinKey returns the identifier of a case that several values make up. They are joined by a plus sign, and a plus sign or a
// backslash within them gets a backslash, so that different values never give one identifier. It is empty if all values are.
func joinKey(parts []string) string {
	if len(parts) == 1 {
		return parts[0]
	}
	if !slices.ContainsFunc(parts, func(part string) bool { return part != "" }) {
		return ""
	}
	for i, part := range parts {
		parts[i] = keyEscapes.Replace(part)
	}
	return strings.Join(parts, "+")
}

// key returns the identifier of the case of a row.
func (s *tableSource) key(row []string) string {
	if len(s.moreCase) == 0 {
		return s.name(row, s.caseAt)
	}
	s.parts = s.parts[:0]
	for _, at := range s.caseColumns {
		s.parts = append(s.parts, s.name(row, at))
	}
	return joinKey(s.parts)
}

// exactKey is key for a case that is written in this way for the first time. It checks the values.
func (s *tableSource) exactKey(row []string, line int) (string, error) {
	s.parts = s.parts[:0]
	for i, at := range s.caseColumns {
		part, err := s.checkCase(s.header[at], s.name(row, at), line)
		if err != nil {
			return "", err
		}
		s.parts = append(s.parts, part)
		if i == len(s.doubts) {
			s.doubts = append(s.doubts, caseDoubts{})
		}
		s.doubts[i].see(part, line)
	}
	return joinKey(s.parts), nil
}

// rounded finds numbers as spreadsheets show long ones, such as 4.50001E+11.
var rounded = regexp.MustCompile(`^([0-9])(?:[.,]([0-9]+))?[Ee]\+([0-9]{1,2})$`)

// checkCase refuses the identifier of a case that several cases may have because a spreadsheet has changed it. It
// returns the whole number for one that has all of its digits, such as 4.711E+03.
func (s *tableSource) checkCase(column, id string, line int) (string, error) {
	if len(id) > 2 && strings.Trim(id, "#") == "" {
		return "", s.log.fail(line, nil, fmt.Sprintf("%s: %q may stand for several instances", column, id),
			"the column was too narrow when the sheet was saved: widen it and save again")
	}
	if !strings.Contains(id, "+") {
		return id, nil
	}
	parts := rounded.FindStringSubmatch(id)
	if parts == nil {
		return id, nil
	}
	exponent, _ := strconv.Atoi(parts[3]) // cannot fail: it has two digits
	if digits := parts[1] + parts[2]; exponent == len(digits)-1 {
		return digits, nil
	}
	return "", s.log.fail(line, nil, fmt.Sprintf("%s: %q may stand for several instances", column, id),
		"a spreadsheet has rounded the number, or another program: export the log again, with that column as text")
}

// caseDoubts collects the signs that a value in a column of cases stands for several of them, or for none.
type caseDoubts struct {
	// rounded are long numbers that end as those of floating point do. exact means that another long one does not.
	rounded example
	exact   bool
	// several are lists with several elements, such as ['o1', 'o2'], and single those with one.
	several, single example
	// nobody are values that may stand for a missing one.
	nobody example
	// joined has the first values with a separator, but without brackets.
	joined []example
}

// example counts values, and has the first one.
type example struct {
	tallied
	text string
}

func (e *example) add(text string, line int) {
	if e.tallied.add(line); e.n == 1 {
		e.text = strings.Clone(text)
	}
}

// exactDigits is how many digits a spreadsheet keeps of a number.
const exactDigits = 15

// caseSeparators stand between the elements of a list.
const caseSeparators = ",;|"

func (d *caseDoubts) see(id string, line int) {
	first, last := id[0], id[len(id)-1]
	switch isList := first == '[' && last == ']' || first == '{' && last == '}' && !strings.Contains(id, ":"); {
	case isList && strings.Contains(id, ","):
		d.several.add(id, line)
	case isList:
		d.single.add(id, line)
	case !d.exact && len(id) > exactDigits && countDigits(id) == len(id):
		f, _ := strconv.ParseFloat(id, 64) // too large a number is not written like this
		d.exact = last != '0' || strconv.FormatFloat(f, 'f', -1, 64) != id
		d.rounded.add(id, line)
	case len(id) <= maxMissing && !isDigit(last) && mayBeMissing[strings.ToLower(id)]:
		d.nobody.add(id, line)
	case len(d.joined) < 100 && strings.ContainsAny(id, caseSeparators):
		d.joined = append(d.joined, example{tallied{1, line}, strings.Clone(id)})
	}
}

// checkCases refuses a column with lists of cases, and notes what else makes the cases doubtful. All rows have been read.
func (s *tableSource) checkCases() error {
	say := s.log.notes.say
	for i, d := range s.doubts {
		name := s.header[s.caseColumns[i]]
		if e := d.several; e.n > 0 && (d.single.n > 0 || strings.HasPrefix(name, "ocel:")) {
			return s.log.fail(e.line, nil, fmt.Sprintf("%s: %q names several cases, so this %s", name, e.text, isOCEL), "write a row for each case of an event; or "+flattenOCEL)
		} else if e.n > 0 {
			say("%s: %q is a list (line %d), and was read as one instance: if it names several instances, write a row for each", name, e.text, e.line)
		}
		if e := d.rounded; !d.exact && (e.n > 2 || len(e.text) > exactDigits+2) {
			say("%s: all long numbers end in zeros, as %s does (line %d): a program may have rounded them, so that several instances were read as one; export that column as text",
				name, e.text, e.line)
		}
		if e := d.nobody; e.n > 0 && len(s.cases) > 1 {
			say("%s: %q was read as an instance (line %d): if it stands for a missing value, --where %q passes over such rows", name, e.text, e.line, name+"!="+e.text)
		}
		if at := slices.IndexFunc(d.joined, s.joinsCases); at >= 0 {
			say("%s: %q names several instances (line %d), and was read as an instance of its own: write a row for each instance of a step", name, d.joined[at].text, d.joined[at].line)
		}
	}
	s.noteOtherCases()
	return nil
}

// joinsCases reports whether a value has several parts, and one of them is a case.
func (s *tableSource) joinsCases(e example) bool {
	parts := strings.FieldsFunc(e.text, func(r rune) bool { return strings.ContainsRune(caseSeparators, r) })
	return len(parts) > 1 && slices.ContainsFunc(parts, func(part string) bool {
		_, known := s.byCase[strings.TrimSpace(part)]
		return known
	})
}

// findOtherCases finds the unread columns that could have the case.
func (s *tableSource) findOtherCases(rows [][]string) {
	for _, at := range s.unread() {
		if soundsLikeIdentifier(s.header[at]) && repeats(rows, at) {
			s.otherCases = append(s.otherCases, s.header[at])
		}
	}
}

// noteOtherCases tells if nearly every row is a case of its own, or if the column that was guessed usually identifies a call, of
// which a case has several.
func (s *tableSource) noteOtherCases() {
	single := 0
	for _, c := range s.cases {
		if c.events == 1 {
			single++
		}
	}
	hint := "--case names another column"
	if len(s.otherCases) > 0 {
		hint = fmt.Sprintf("the instance may be %s, which --case names", quoted(s.otherCases))
	}
	name := plain(s.cols.Case)
	isCall := strings.HasSuffix(name, "requestid") || strings.HasSuffix(name, "traceid")
	switch {
	case single >= 3 && single*10 >= len(s.cases)*9 && len(s.whereAt) == 0:
		s.log.notes.say("%d of %d instances have a single step, so %q may not identify the instance; %s", single, len(s.cases), s.log.Columns().Case, hint)
	case isCall && s.log.opts.Columns.Case == "" && len(s.otherCases) > 0:
		s.log.notes.say("%q may identify a call; %s", s.cols.Case, hint)
	}
}
