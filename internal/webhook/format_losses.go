package webhook

import (
	"fmt"
	"strings"
)

// lossTitle is the title of a message about a possible deviation, or about something else that was not checked. A step of an unknown
// instance has no specification.
func lossTitle(m *Message, spec string, show func(string) string) string {
	switch {
	case m.Source != "":
		return "Checks wait for the source " + show(m.Source)
	case m.Possible != "":
		return spec + ": possible deviation " + show(m.Possible)
	case m.Spec != "":
		return spec + ": not everything was checked"
	case m.Namespace != "":
		return "Not everything was checked in the namespace " + show(m.Namespace)
	}
	return "More things were not checked"
}

// lossText has the words of the list, which count the steps of all time.
func lossText(m *Message, show func(string) string) string {
	if m.Source != "" || m.condition {
		return show(m.Explanation)
	}
	text := fmt.Sprintf("%s New: %d.", show(m.Explanation), m.NewCount)
	if m.Instance != "" {
		text += " The last one was of " + show(m.Instance) + "."
	}
	return strings.TrimSpace(text)
}
