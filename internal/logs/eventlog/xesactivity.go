package eventlog

import (
	"strings"

	"github.com/spexio/spex/internal/logs/xmlscan"
)

// xesActivity says which attributes make up the activity of an event: those that the caller named, or those
// of classifiers that the caller named. An attribute has precedence over a classifier of the same name, and
// the first event decides.
type xesActivity struct {
	// columns are the names that the caller gave.
	columns     []string
	classifiers map[string][]string
	// places has the places of the attributes among the values of an event, once the first event decided.
	places []int
	joined []byte
}

// addClassifier notes a classifier of events. attrs are those of its element.
func (a *xesActivity) addClassifier(attrs []xmlscan.Attr) {
	var name, keys, scope string
	for _, at := range attrs {
		switch string(at.Name) {
		case "name":
			name = string(at.Value)
		case "keys":
			keys = string(at.Value)
		case "scope":
			scope = string(at.Value)
		}
	}
	if scope == "trace" || name == "" {
		return
	}
	if a.classifiers == nil {
		a.classifiers = make(map[string][]string)
	}
	a.classifiers[name] = classifierKeys(keys)
}

// classifierKeys splits the keys of a classifier. A key with blanks stands between single quotes.
func classifierKeys(text string) (keys []string) {
	for text = strings.TrimSpace(text); text != ""; text = strings.TrimSpace(text) {
		end, skip := strings.IndexAny(text, " \t\n\r"), 0
		if text[0] == '\'' {
			text = text[1:]
			end, skip = strings.IndexByte(text, '\''), 1
		}
		if end < 0 {
			return append(keys, text)
		}
		keys = append(keys, text[:end])
		text = text[end+skip:]
	}
	return keys
}

// keys returns the keys of all attributes that may make up the activity: those of the columns, and then those
// of the classifiers with their names.
func (a *xesActivity) keys() []string {
	keys := append([]string(nil), a.columns...)
	for _, c := range a.columns {
		keys = append(keys, a.classifiers[c]...)
	}
	return keys
}

// decide finds out from the first event which attributes make up the activity.
func (a *xesActivity) decide(v *xesValues) (missing string) {
	next := len(a.columns)
	for i, c := range a.columns {
		keys := len(a.classifiers[c])
		switch {
		case v.has[i]:
			a.places = append(a.places, i)
		case keys == 0:
			a.places = nil
			return c
		default:
			for k := range keys {
				a.places = append(a.places, next+k)
			}
		}
		next += keys
	}
	return ""
}

// of returns the activity of an event. Several values are joined by a plus sign, as in other tools. If the
// first attribute is missing, of returns its key.
func (a *xesActivity) of(v *xesValues) (activity []byte, missing string) {
	if a.places == nil {
		if missing := a.decide(v); missing != "" {
			return nil, missing
		}
	}
	first := a.places[0]
	if !v.has[first] {
		return nil, v.wanted[first]
	}
	if len(a.places) == 1 {
		return v.values[first], ""
	}
	a.joined = append(a.joined[:0], v.values[first]...)
	for _, at := range a.places[1:] {
		a.joined = append(a.joined, '+')
		if v.has[at] {
			a.joined = append(a.joined, v.values[at]...)
		}
	}
	return a.joined, ""
}
