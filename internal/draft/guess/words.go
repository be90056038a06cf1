package guess

import (
	"slices"
	"strings"
	"unicode"
)

// A vocabulary is a set of words, in the singular and in lower case.
type vocabulary []string

func vocabularyOf(text string) vocabulary { return strings.Fields(text) }

// in reports whether a name has one of the words.
func (v vocabulary) in(name string) bool { return slices.ContainsFunc(words(name), v.has) }

func (v vocabulary) has(word string) bool { return slices.Contains(v, word) }

// ends reports whether a name ends with one of the words.
func (v vocabulary) ends(name string) bool {
	all := words(name)
	return len(all) > 0 && v.has(all[len(all)-1])
}

// words splits a name in any style into words in the singular: "orderLines" and "order_lines" give order and line.
func words(name string) (all []string) {
	var spaced strings.Builder
	letters := []rune(name)
	for i, r := range letters {
		if i > 0 && unicode.IsUpper(r) && (!unicode.IsUpper(letters[i-1]) || i+1 < len(letters) && unicode.IsLower(letters[i+1])) {
			spaced.WriteByte(' ')
		}
		spaced.WriteRune(unicode.ToLower(r))
	}
	for word := range strings.FieldsFuncSeq(spaced.String(), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
		all = append(all, singular(word))
	}
	return all
}

func singular(word string) string {
	for _, ending := range [][2]string{
		{"statuses", "status"}, {"sses", "ss"}, {"xes", "x"}, {"tches", "tch"}, {"nches", "nch"}, {"shes", "sh"}, {"series", "series"}, {"movies", "movie"}, {"ies", "y"},
		{"ss", "ss"}, {"us", "us"}, {"is", "is"}, {"s", ""},
	} {
		if stem, ok := strings.CutSuffix(word, ending[0]); ok && stem+ending[1] != "" {
			return stem + ending[1]
		}
	}
	return word
}

// plain joins the words of a name.
func plain(name string) string { return strings.Join(words(name), "_") }

// besides returns the words of a name that are not among some others.
func besides(name string, others ...vocabulary) []string {
	return slices.DeleteFunc(words(name), slices.Concat(others...).has)
}

// lastWord returns "" for a name without words.
func lastWord(name string) string {
	all := plain(name)
	return all[strings.LastIndex(all, "_")+1:]
}
