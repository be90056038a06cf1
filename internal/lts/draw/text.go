package draw

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// Sizes of text, in pixels.
const (
	fontSize   = 12
	lineHeight = 15
)

// TextWidth returns about how wide a text is in the sans-serif font of a browser with the given size. It is
// rather too wide than too narrow.
func TextWidth(text string, size float64) float64 {
	w := 0.0
	for _, r := range text {
		switch {
		case unicode.Is(unicode.Mn, r) || unicode.Is(unicode.Cf, r):
		case r >= 0x1100 && !unicode.IsSpace(r) && r != '…' && r != '→' && !(r >= 0x2000 && r < 0x2e80):
			w += 1.05 // Chinese, Japanese and Korean characters, and emoji
		case strings.ContainsRune("iIjl.,:;|!'()[] ftr", r):
			w += 0.38
		case strings.ContainsRune("mwMW@%—…→", r):
			w += 0.98
		case unicode.IsUpper(r):
			w += 0.74
		default:
			w += 0.62
		}
	}
	return w * size
}

// Lines returns the lines of a name in a drawing: at most lines of about width characters.
func Lines(name string, width, lines int) []string { return wrap(visible(name), width, lines) }

// wrap breaks a text into at most maxLines lines of about width characters. It breaks at spaces and after
// signs that separate words, else within a word. What has no room ends in an ellipsis.
func wrap(text string, width, maxLines int) []string {
	var lines []string
	for rest := text; ; {
		if utf8.RuneCountInString(rest) <= width {
			return append(lines, rest)
		}
		if len(lines) == maxLines-1 {
			return append(lines, cut(rest, width-1)+"…")
		}
		line := cut(rest, width)
		if at := strings.LastIndexAny(line, " _-/.:"); at > len(line)/3 {
			line = line[:at+1]
		}
		rest = strings.TrimLeft(rest[len(line):], " ")
		lines = append(lines, strings.TrimRight(line, " "))
	}
}

// cut returns the first n characters of a text.
func cut(text string, n int) string {
	for i := range text {
		if n--; n < 0 {
			return text[:i]
		}
	}
	return text
}
