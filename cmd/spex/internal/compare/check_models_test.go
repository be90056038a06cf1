package compare

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAModelThatOnlyRepeatsItsSpecificationIsNotChecked(t *testing.T) {
	const model = "Specification: lamp\nLearning mode: false\n\nnil --[__initialisation__]-> off\noff --[light]-> on\n"
	for _, tt := range []struct {
		name, kind, happened string
		failed               int
	}{
		{"an export without what happened", "specification", "", 1},
		{"a whole export", "specification", model, 0},
		{"a learned model", "learned", "", 0},
	} {
		dir := t.TempDir()
		files := map[string]string{"lamp.yaml": "name: lamp\ntransitions: [[off, light, on]]\nmodel: " + tt.kind, "lamp.spex": model}
		if tt.happened != "" {
			files[".lamp.happened"] = tt.happened
		}
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		specs, err := loadSpecs([]string{dir})
		if err != nil {
			t.Fatal(err)
		}
		out, err := checkModels(dir, specs, "")
		if err != nil {
			t.Fatal(err)
		}
		saysWhy := strings.Contains(out.Models[0].Error, "nothing was checked")
		if passes := checkOutcome(out, false) == nil; out.Failed != tt.failed || passes == saysWhy {
			t.Errorf("%s: %+v", tt.name, out)
		}
	}
}
