package steptext

import (
	"regexp"
	"strings"
)

// contextBytes is how much of the text before a name decides what the name stands for.
const contextBytes = 32

var (
	// mention matches what may stand for a reserved action. A quotation is matched whole, so that names inside it stay.
	mention = regexp.MustCompile(`(?:Action )?"(?:[^"\\\n]|\\.)*"|nil --\[__initialisation__\]->|--\[__[a-z]+__\]->|\b__[a-z]+__\b`)
	name    = regexp.MustCompile(`__[a-z]+__`)
	// literalBefore and literalAfter match the text around a name that is a user's value or state, or that a user must type.
	literalBefore = regexp.MustCompile(`(?:[^ (]|(?:[=>]|" of|\b(?:is|name|write|written|remove|the|state|from|to|in|by|get|no instance|unknown action)) )$`)
	literalAfter  = regexp.MustCompile(`^(?:[-.@]\w| --| changes to | [=!]= )`)
	// stepBefore matches a word that a name only describes further.
	stepBefore = regexp.MustCompile(`\b[Ss]tep (?:\d+ )?$`)
)

// Prose replaces the reserved names in the sentences of Spex, such as an explanation or an error. A name stays if it stands alone,
// or is a value, a part of an expression, or what a user has typed or must type.
func Prose(text string) string {
	if !strings.Contains(text, "__") {
		return text
	}
	var out strings.Builder
	done := 0
	for _, at := range mention.FindAllStringIndex(text, -1) {
		start, end := at[0], at[1]
		out.WriteString(text[done:start])
		out.WriteString(reword(text[max(start-contextBytes, 0):start], text[start:end], text[end:]))
		done = end
	}
	return out.String() + text[done:]
}

// reword returns the words for one match of mention.
func reword(before, found, after string) string {
	action := name.FindString(found)
	noun := Noun(action)
	quoted := `"` + action + `"`
	standsAlone := strings.TrimSpace(before) == "" && (found == action || after == "")
	switch {
	case !IsReserved(action), strings.HasPrefix(after, " STATE"):
		return found
	case found == "nil "+nameArrow(action):
		return strings.TrimSpace(beginsIn)
	case found == nameArrow(action):
		return Arrow(action)
	case found == "Action "+quoted:
		return strings.ToUpper(noun[:1]) + noun[1:]
	case found != action && found != quoted:
		return found
	case standsAlone, literalBefore.MatchString(before), literalAfter.MatchString(after):
		return found
	case stepBefore.MatchString(before):
		return "(" + noun + ")"
	case strings.HasSuffix(before, "action "):
		return "for " + noun
	case strings.HasSuffix(before, "every "):
		return "step (" + noun + ")"
	}
	return noun
}
