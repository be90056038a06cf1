package wording

import "fmt"

// DidYouMean returns the result of Suggest as a question, or "" when no candidate is near.
func DidYouMean(word string, candidates []string) string {
	if near := Suggest(word, candidates); near != "" {
		return fmt.Sprintf("did you mean %q?", near)
	}
	return ""
}

// Instead returns the hint for an unknown name: the nearest of the known ones, or else a list of them.
func Instead(word string, known []string) string {
	if hint := DidYouMean(word, known); hint != "" || len(known) == 0 {
		return hint
	}
	return "use " + List(known, "or")
}
