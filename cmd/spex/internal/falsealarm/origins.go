package falsealarm

import (
	"regexp"
	"slices"
	"strings"
)

// Some fields tell which code has handled an instance, or where. An excuse by one of them would hide the faults of all that traffic, and
// would end with the next deployment.

var (
	releaseWords = strings.Fields("release version ver build commit sha revision rev deploy deployment image")
	placeWords   = strings.Fields("host hostname replica pod node server machine container worker executor runner process pid thread instance ip")
	// programWords may stand before a release word, and labelWords after any word.
	programWords = strings.Fields("app application service code software program git source docker sdk lib library engine runtime")
	labelWords   = strings.Fields("id uuid name number no num tag hash digest label address addr")

	wordOfName   = regexp.MustCompile(`[A-Z]?[a-z]+|[A-Z]+`)
	releaseValue = regexp.MustCompile(`^(v\d+(\.\d+)+|\d+(\.\d+){2,})([-+].*)?$|^[0-9a-f]{40}$`)
)

// subjectOf returns the last word of a name that is no label, and the words before it.
func subjectOf(field string) (subject string, before []string) {
	for _, word := range wordOfName.FindAllString(field, -1) {
		word = strings.ToLower(word)
		if !slices.Contains(labelWords, word) {
			before = append(before, word)
		}
	}
	if len(before) == 0 {
		return "", nil
	}
	return before[len(before)-1], before[:len(before)-1]
}

// mayTellOrigin reports whether a field may name a release, a host or the like.
func mayTellOrigin(field, value string) bool {
	subject, _ := subjectOf(field)
	return slices.Contains(releaseWords, subject) || slices.Contains(placeWords, subject) || releaseValue.MatchString(value)
}

// tellsRelease reports whether a field surely names a release of the program, unlike terms_version or a version that counts updates.
func tellsRelease(field, value string) bool {
	subject, before := subjectOf(field)
	if len(before) == 0 {
		return subject == "release" || subject == "build" || subject == "version" && releaseValue.MatchString(value)
	}
	known := slices.Concat(programWords, releaseWords, placeWords)
	isForeign := func(word string) bool { return !slices.Contains(known, word) }
	return slices.Contains(releaseWords, subject) && !slices.ContainsFunc(before, isForeign)
}
