// Package steptext writes steps for people, with words in place of the reserved names of actions.
//
// JSON, stored data and input keep the reserved names, also inside explanations. So the words come in only where a text is shown.
// internal/server/console/assets/steptext.js does the same for the web UI, and is tested with the cases in testdata.
package steptext

import "strings"

// Package spec defines these names, in a higher layer.
const (
	initialisation = "__initialisation__"
	unknown        = "__unknown__"
)

const (
	beginsIn  = "begins in "
	beginIn   = "begin in "
	changesTo = "changes to"
)

// words is what people read for a reserved name: a label stands alone, and a noun in a sentence.
type words struct{ label, noun string }

var reserved = map[string]words{
	initialisation: {"begins", "the beginning"},
	unknown:        {changesTo, "a change of state"},
	"__internal__": {"internal step", "an internal step"},
	"__missed__":   {"missed steps", "missed steps"},
	"__resync__":   {"after a gap", "a gap in the source"},
}

// IsReserved reports whether people read words in place of an action's name.
func IsReserved(action string) bool {
	_, found := reserved[action]
	return found
}

// Label returns an action for an arrow of a diagram.
func Label(action string) string {
	if IsReserved(action) {
		return reserved[action].label
	}
	return action
}

// Cell returns an action for a column of actions. Parentheses tell words from the names that users chose.
func Cell(action string) string {
	if IsReserved(action) {
		return "(" + Label(action) + ")"
	}
	return action
}

// Noun returns an action for a sentence.
func Noun(action string) string {
	if IsReserved(action) {
		return reserved[action].noun
	}
	return action
}

// List returns the nouns of actions, with commas between them.
func List(actions []string) string {
	nouns := make([]string, len(actions))
	for i, action := range actions {
		nouns[i] = Noun(action)
	}
	return strings.Join(nouns, ", ")
}

// Arrow returns what stands between the two states of a step.
func Arrow(action string) string {
	switch {
	case action == unknown:
		return changesTo
	case IsReserved(action):
		return wordArrow(action)
	}
	return nameArrow(action)
}

func wordArrow(action string) string { return "--(" + Noun(action) + ")->" }

func nameArrow(action string) string { return "--[" + action + "]->" }

// Transition writes a step. The beginning of an instance has no state in from.
func Transition(from, action, to string) string {
	if from == "" {
		return beginsIn + to
	}
	between := func(arrow string) string { return from + " " + arrow + " " + to }
	text := between(Arrow(action))
	if action == unknown && Notation(text) != between(nameArrow(action)) {
		return between(wordArrow(action)) // the names of the states would be read as a part of the sentence
	}
	return text
}

// ForPrograms writes a step with its reserved name, for the fields and labels that were released in this form.
func ForPrograms(from, action, to string) string {
	if from == "" {
		return beginIn + to
	}
	return from + " " + nameArrow(action) + " " + to
}

// Notation turns a result of Transition or ForPrograms into the notation of .spex files. It returns any other text as it is.
func Notation(text string) string {
	if strings.Contains(text, " --[") {
		return text
	}
	if strings.Count(text, " --(") == 1 {
		for action := range reserved {
			if from, to, found := strings.Cut(text, " "+wordArrow(action)+" "); found {
				return from + " " + nameArrow(action) + " " + to
			}
		}
	}
	for _, prefix := range []string{beginsIn, beginIn} {
		if state, found := strings.CutPrefix(text, prefix); found {
			return "nil " + nameArrow(initialisation) + " " + state
		}
	}
	return strings.Replace(text, " "+changesTo+" ", " "+nameArrow(unknown)+" ", 1)
}
