package client

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// shelf is a manager that only has models, each with one transition.
type shelf struct {
	Manager
	names []string
	to    map[string]string
}

func (s shelf) Models(context.Context) ([]*spexv1.ModelInfo, error) {
	var infos []*spexv1.ModelInfo
	for _, name := range s.names {
		infos = append(infos, &spexv1.ModelInfo{Spec: name, Transitions: 1})
	}
	return infos, nil
}

func (shelf) GetSpecification(_ context.Context, name string, _ uint64) (*typesv1.Specification, uint64, error) {
	return &typesv1.Specification{Name: name}, 1, nil
}

func (s shelf) GetModel(_ context.Context, spec string, _ uint64) (*spexv1.ModelInfo, []*typesv1.Transition, error) {
	return nil, []*typesv1.Transition{{From: "new", Action: "go", To: s.to[spec]}}, nil
}

// ExportModels returns an error for a model that cannot be written, and writes the others.
func TestExportModelsWritesWhatItCan(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "taken.spex"), 0o755); err != nil {
		t.Fatal(err)
	}
	m := shelf{names: []string{"arrow", "blank", "taken", "word"}, to: map[string]string{"arrow": "a --[b]-> c", "blank": "done ", "taken": "x", "word": "done"}}
	paths, err := ExportModels(t.Context(), m, dir)
	if want := []string{filepath.Join(dir, "blank.spex"), filepath.Join(dir, "word.spex")}; !slices.Equal(paths, want) {
		t.Errorf("wrote %q, want %q", paths, want)
	}
	if err == nil || !strings.Contains(err.Error(), `model of "arrow": transition`) || !strings.Contains(err.Error(), `model of "taken": `) {
		t.Errorf("the error is %v", err)
	}
	data, err := os.ReadFile(filepath.Join(dir, "blank.spex"))
	if want := "Specification: blank\nLearning mode: false\nBlanks that belong to names: 1\nnew --[go]-> done \n"; err != nil || string(data) != want {
		t.Errorf("wrote %q, want %q (%v)", data, want, err)
	}
}
