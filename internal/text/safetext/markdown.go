package safetext

import (
	"regexp"
	"strings"
)

// markup finds what Markdown may not show as it is: characters within a line, underscores except between letters, and the
// marks of a heading, a quote or a list.
var markup = regexp.MustCompile("[\\\\`*\\[\\]<&~|$]|[\\pL\\pN](?:_+[\\pL\\pN]+)+|_|^\\s*(?:>|(?:#+|[-+]|\\d+[.)])\\s)|\\s#+$")

// Markdown escapes one line of text, so that Markdown shows all of it as text, also in the cell of a table.
func Markdown(text string) string {
	return markup.ReplaceAllStringFunc(text, func(found string) string {
		at := strings.IndexAny(found, "\\`*[]<&~|$>#-+.)")
		if at < 0 && found != "_" {
			return found // a word such as to_state
		}
		at = max(at, 0)
		return found[:at] + `\` + found[at:]
	})
}
