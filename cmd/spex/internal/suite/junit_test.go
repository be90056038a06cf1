package suite

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestJUnitHasNoReservedNames(t *testing.T) {
	o := Options{junit: filepath.Join(t.TempDir(), "junit.xml")}
	finding := findingJSON{Name: "new --[__unknown__]-> sent", Text: `Step 1 "__initialisation__" breaks a rule.`, Fails: true}
	if err := o.writeJUnit(resultJSON{Findings: []findingJSON{finding}}); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(o.junit)
	if err != nil {
		t.Fatal(err)
	}
	if text := string(data); !strings.Contains(text, `name="new changes to sent"`) || strings.Contains(text, "__") {
		t.Error(text)
	}
}
