package httpapi_test

import (
	"encoding/json"
	"os"
	"slices"
	"testing"
)

func TestOlderFieldsOfAStepAreDeprecated(t *testing.T) {
	text, err := os.ReadFile("spex.openapi3.json")
	if err != nil {
		t.Fatal(err)
	}
	var doc struct {
		Components struct {
			Schemas map[string]struct {
				Properties map[string]struct{ Deprecated bool }
			}
		}
	}
	if err := json.Unmarshal(text, &doc); err != nil {
		t.Fatal(err)
	}
	for message, want := range map[string][]string{"spex.v1.StepResponse": {"allowed", "off_model", "verdict"}, "spex.v1.Step": {"allowed", "verdict"}} {
		var got []string
		for name, property := range doc.Components.Schemas[message].Properties {
			if property.Deprecated {
				got = append(got, name)
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s has the deprecated fields %v, want %v", message, got, want)
		}
	}
}
