//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// varyingFields may have any value of the same type, in every answer.
var varyingFields = []string{
	// They name the program.
	"feature_level", "cluster_feature_level", "go_version",
	// They depend on how the entries of a log fall.
	"index", "catalog_index", "applied_index", "commit_index", "lag", "acknowledged_shards", "incarnation", "term", "cursor", "next_page_token",
	// They depend on the clock.
	"age", "age_ms", "seconds", "minutes", "hours", "course", "erasure", "events_per_second",
	// An error has a status and a reason for programs.
	"message",
}

// varyingText matches the times after 2020, in which year the events of all scripts happen, and UUIDs, ids of nodes, and addresses.
var varyingText = regexp.MustCompile(`20(2[1-9]|[3-9]\d)-\d\d-\d\d([T ][\d:.]+Z?)?|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\bn1-\w+|\b127\.[\d.]+:\d+`)

// compareReplies says what a reply has lost or changed. Each element of varying names more fields like varyingFields.
func compareReplies(was, is reply, varying []string) []string {
	if was.status != is.status {
		return []string{fmt.Sprintf("%s, was %s", is.status, was.status)}
	}
	fields := slices.Concat(varyingFields, strings.Fields(strings.Join(varying, " ")))
	return compareValues("body", was.body, is.body, fields)
}

func compareValues(path string, was, is any, varying []string) (changes []string) {
	if reflect.TypeOf(was) != reflect.TypeOf(is) {
		return []string{fmt.Sprintf("%s is %.80s, was %.80s", path, steadyText(is), steadyText(was))}
	}
	switch was := was.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(was)) {
			value, kept := is.(map[string]any)[key]
			mayDiffer := slices.Contains(varying, key) && reflect.TypeOf(value) == reflect.TypeOf(was[key])
			if !kept {
				changes = append(changes, path+"."+key+" is gone")
			} else if !mayDiffer {
				changes = append(changes, compareValues(path+"."+key, was[key], value, varying)...)
			}
		}
	case []any:
		list := is.([]any)
		if len(list) != len(was) {
			return []string{fmt.Sprintf("%s has %d elements, had %d", path, len(list), len(was))}
		}
		for i := range was {
			changes = append(changes, compareValues(fmt.Sprint(path, ".", i), was[i], list[i], varying)...)
		}
	default:
		if steadyText(was) != steadyText(is) {
			return []string{fmt.Sprintf("%s is %s, was %s", path, steadyText(is), steadyText(was))}
		}
	}
	return changes
}

func steadyText(value any) string { return varyingText.ReplaceAllString(jsonText(value), "*") }

func jsonText(value any) string {
	text, _ := json.Marshal(value) // the value comes from parseOutput
	return string(text)
}

// parseOutput returns a JSON document, a list of several, or else the lines of the text.
func parseOutput(text string) any {
	var values []any
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	for decoder.More() {
		var value any
		if err := decoder.Decode(&value); err != nil {
			var lines []any
			for line := range strings.Lines(text) {
				lines = append(lines, line)
			}
			return lines
		}
		values = append(values, value)
	}
	if len(values) == 1 {
		return values[0]
	}
	return values
}

func TestRepliesMayOnlyGainFields(t *testing.T) {
	for _, tt := range []struct{ was, is, want string }{
		{`{"a": 1}`, `{"a": 1, "b": 2}`, ""},
		{`{"index": 1, "at": "2031-01-01T10:00:00Z"}`, `{"index": 2, "at": "2031-01-01T10:00:01.5Z"}`, ""},
		{`{"index": 1}`, `{}`, "body.index is gone"},
		{`{"index": 1}`, `{"index": "1"}`, `body.index is "1", was 1`},
		{`[{"a": "ok"}]`, `[{"a": "new"}]`, `body.0.a is "new", was "ok"`},
		{`{} {}`, `{} {} {}`, "body has 3 elements, had 2"},
		{`"2020-01-01"`, `"2020-01-02"`, `body is "2020-01-02", was "2020-01-01"`},
		{"a\nb", "a\nc", `body.1 is "c", was "b"`},
	} {
		changes := compareReplies(reply{body: parseOutput(tt.was)}, reply{body: parseOutput(tt.is)}, nil)
		if got := strings.Join(changes, "; "); got != tt.want {
			t.Errorf("%s after %s: got %q, want %q", tt.is, tt.was, got, tt.want)
		}
	}
}
