// Package wording has the pieces that messages about names share: lists, and "did you mean".
package wording

import (
	"strconv"
	"strings"
)

// MaxListed bounds the names in one list.
const MaxListed = 5

// List quotes up to MaxListed names and counts the rest. The conjunction stands before the last element.
func List(names []string, conjunction string) string {
	var quoted []string
	for _, n := range names[:min(len(names), MaxListed)] {
		quoted = append(quoted, strconv.Quote(n))
	}
	if more := len(names) - MaxListed; more > 0 {
		quoted = append(quoted, strconv.Itoa(more)+" more")
	}
	last := len(quoted) - 1
	if last < 1 {
		return strings.Join(quoted, "")
	}
	return strings.Join(quoted[:last], ", ") + " " + conjunction + " " + quoted[last]
}
