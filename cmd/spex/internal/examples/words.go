package examples

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// word is a name, or a field with its value.
type word struct {
	text string
	// quoted is set if text stood in quotes, and so has no special meaning.
	quoted bool
	// value is nil unless the word is a field.
	value *string
}

func (w word) is(keyword string) bool { return w.text == keyword && !w.quoted && w.value == nil }

// cells splits a line into the words of its columns, and drops its comment. In a heading, commas and colons are words of their own.
func cells(line string, isHeading bool) ([][]word, error) {
	signs := ""
	if isHeading {
		signs = ":,"
	}
	columns := [][]word{nil}
	for {
		line = strings.TrimSpace(line)
		column := &columns[len(columns)-1]
		switch {
		case line == "" || line[0] == '#':
			return columns, nil
		case line[0] == '|':
			columns, line = append(columns, nil), line[1:]
		case strings.Contains(signs, line[:1]):
			*column, line = append(*column, word{text: line[:1]}), line[1:]
		default:
			w, rest, err := cutWord(line, signs)
			if err != nil {
				return nil, err
			}
			*column, line = append(*column, w), rest
		}
	}
}

// cutWord removes a word from the beginning of a line.
func cutWord(line, signs string) (w word, rest string, err error) {
	w.quoted = line[0] == '"'
	w.text, rest, err = cutText(line, "=|"+signs)
	if after, isField := strings.CutPrefix(rest, "="); isField && err == nil {
		w.value = new(string)
		*w.value, rest, err = cutText(after, "|")
	}
	return w, rest, err
}

// cutText removes a text in quotes from the beginning of a line, or else all before a space or one of some signs.
func cutText(line, signs string) (text, rest string, err error) {
	ends := func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(signs, r) }
	if !strings.HasPrefix(line, `"`) {
		text = line
		if end := strings.IndexFunc(line, ends); end >= 0 {
			text, rest = line[:end], line[end:]
		}
		if strayPunctuation.MatchString(text) {
			return "", "", fmt.Errorf(`%.60s has a quote or a separator that would become a part of it (use straight double quotes, and only spaces between fields)`, text)
		}
		return text, rest, nil
	}
	quoted, err := strconv.QuotedPrefix(line)
	if err != nil {
		return "", "", errors.New(`a text in quotes does not end, or has a wrong escape (write \" for a quote and \\ for a backslash)`)
	}
	rest = line[len(quoted):]
	if rest != "" && strings.IndexFunc(rest, ends) != 0 {
		return "", "", errors.New(`a text goes on after its quotes (write \" for a quote within a text)`)
	}
	text, err = strconv.Unquote(quoted)
	return text, rest, err
}

var (
	// strayPunctuation matches a text with the quotes or the separators of other languages.
	strayPunctuation = regexp.MustCompile("^['`“”„‘’«»]|[,;]$")

	plainName  = regexp.MustCompile(`^[\pL_][\pL\pN_./-]*$`)
	plainValue = regexp.MustCompile(`^[\pL\pN_.:/@+-]+$`)
)

// written returns a name as a line has it.
func written(name string) string {
	if plainName.MatchString(name) {
		return name
	}
	return strconv.Quote(name)
}

// writtenValue is written for the value of a field.
func writtenValue(value string) string {
	if plainValue.MatchString(value) {
		return value
	}
	return strconv.Quote(value)
}
