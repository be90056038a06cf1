package wording

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxTitle is the most characters that a title has before its ellipsis.
const maxTitle = 160

// abbreviations have one full stop, and end no sentence.
var abbreviations = []string{"approx", "ca", "dr", "excl", "incl", "max", "min", "mr", "mrs", "no", "st", "vs"}

// Title returns the first sentence of a description, on one line and without its full stop. A very long sentence is cut.
func Title(description string) string {
	words := strings.Fields(description)
	for i := 1; i < len(words); i++ {
		if endsSentence(words[i-1], words[i]) {
			words = words[:i]
			break
		}
	}
	title := strings.TrimSuffix(strings.Join(words, " "), ".")
	if utf8.RuneCountInString(title) <= maxTitle {
		return title
	}
	title = string([]rune(title)[:maxTitle])
	if space := strings.LastIndexByte(title, ' '); space > len(title)/2 {
		title = title[:space]
	}
	return title + "…"
}

// endsSentence reports whether a sentence ends between two words. In doubt it goes on: a long title is better than half a sentence.
func endsSentence(word, next string) bool {
	stem, stopped := strings.CutSuffix(word, ".")
	initial, _ := utf8.DecodeRuneInString(next)
	if !stopped || !unicode.IsUpper(initial) {
		return false
	}
	last := []rune(stem[strings.LastIndexByte(stem, '.')+1:])
	oneLetter := len(last) == 1 && unicode.IsLetter(last[0]) // as in "e.g." and "U.S."
	return !oneLetter && !slices.Contains(abbreviations, strings.ToLower(stem))
}
