package spec

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func wordsOf[T any](choices []choice[T]) (words []string) {
	for _, c := range choices {
		words = append(words, c.word)
	}
	return words
}

func TestSchemaAgreesWithTheParser(t *testing.T) {
	data, err := os.ReadFile("../../cmd/spex/internal/spec/spec.schema.json")
	if err != nil {
		t.Fatal(err)
	}
	var schema any
	if err := json.Unmarshal(data, &schema); err != nil {
		t.Fatal(err)
	}
	at := func(path string) any {
		v := schema
		for name := range strings.SplitSeq(path, "/") {
			if i, err := strconv.Atoi(name); err == nil {
				v = v.([]any)[i]
			} else if v = v.(map[string]any)[name]; v == nil {
				t.Fatalf("the schema has no %s", path)
			}
		}
		return v
	}
	for _, ref := range regexp.MustCompile(`"#/(.*?)"`).FindAllSubmatch(data, -1) {
		at(string(ref[1]))
	}
	for path, want := range map[string]any{
		"properties":                                 specFields,
		"properties/on_error/properties":             errorFields,
		"definitions/transition/properties":          transitionKeys,
		"definitions/part/properties":                partFields,
		"definitions/rule/properties":                ruleFields,
		"properties/model/enum":                      wordsOf(modelChoices),
		"properties/on_missing_model/enum":           wordsOf(missingChoices),
		"properties/timeout_in_terminal_states/enum": wordsOf(yesChoices),
		"properties/prunable_states/anyOf/0/enum":    wordsOf(prunableChoices),
		"properties/data/additionalProperties/enum":  wordsOf(typeChoices),
		"definitions/policy/enum":                    wordsOf(actionChoices),
		"properties/parts/maxItems":                  MaxParts,
		"properties/rules/maxItems":                  MaxRules,
		"properties/data/maxProperties":              MaxDeclaredFields,
		"properties/history_limit/maximum":           MaxHistoryLimit,
		"definitions/name/maxLength":                 MaxNameBytes,
		"definitions/text/maxLength":                 MaxTextBytes,
		"definitions/transitions/maxItems":           MaxTransitions,
		"definitions/rule/properties/per/maxItems":   MaxKeyFields,
	} {
		got := at(path)
		if fields, ok := got.(map[string]any); ok {
			got, want = sortedKeys(fields), slices.Sorted(slices.Values(want.([]string)))
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s is %v, the parser has %v", path, got, want)
		}
	}
	pattern := regexp.MustCompile(at("definitions/duration/pattern").(string))
	for _, text := range []string{"2d", "1d12h", "1.5s", "3µs", "100ms", "5", "1w", "1h2d", "1.5d", "-1h"} {
		if _, err := ParseDuration(text); pattern.MatchString(text) != (err == nil) {
			t.Errorf("the schema and the parser differ about the duration %s", text)
		}
	}
}
