package happened

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/sys/atomicfile"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

// unknown begins a file that has a reason in the place of transitions.
const unknown = "Unknown: "

// Path returns the path of the file that belongs to a model's file. It is hidden, so that `spex model import DIR/*` does not take it.
func Path(modelPath string) string {
	dir, name := filepath.Split(modelPath)
	return dir + "." + strings.TrimSuffix(name, filepath.Ext(name)) + ".happened"
}

// Write writes the file for a model that was exported to modelPath, or removes it if the model is learned. If it cannot find out what
// happened, the file says why: the export is still good for an import, and Read fails.
func Write(ctx context.Context, from Source, modelPath string, info *spexv1.ModelInfo) error {
	list, ok, err := ask(ctx, from, info.GetSpec(), info.GetSpecVersion())
	var content bytes.Buffer
	if ok {
		err = model.Encode(&content, &model.File{Spec: info.GetSpec(), Transitions: list})
	}
	switch {
	case err != nil:
		return atomicfile.WriteFile(Path(modelPath), []byte(unknown+err.Error()+"\n"), 0o644)
	case ok:
		return atomicfile.WriteFile(Path(modelPath), content.Bytes(), 0o644)
	}
	if err := os.Remove(Path(modelPath)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Read returns the transitions to compare with a specification, given those of the model at modelPath: what happened, and what the model
// has beyond the specification. Without a file, or if the model is learned, these are the model's own. Then onlySpec reports
// whether they are just those of a specification with `model: specification`, as in an export that has lost its second file.
func Read(modelPath string, s *typesv1.Specification, own []model.Transition) (list []model.Transition, onlySpec bool, err error) {
	if !lookup.Judges(s) {
		return own, false, nil
	}
	specified := map[model.Transition]bool{model.Init(s.GetInitialState()): true}
	for _, t := range s.GetTransitions() {
		specified[transition(t)] = true
	}
	added := slices.DeleteFunc(slices.Clone(own), func(t model.Transition) bool { return specified[t] })
	data, err := os.ReadFile(Path(modelPath))
	if errors.Is(err, fs.ErrNotExist) {
		return own, len(added) == 0 && len(own) == len(specified), nil
	}
	if err != nil {
		return nil, false, err
	}
	if why, found := strings.CutPrefix(string(data), unknown); found {
		return nil, false, fmt.Errorf("the export could not find out what instances did (%s): export again", strings.TrimSpace(why))
	}
	f, err := model.Decode(Path(modelPath), bytes.NewReader(data))
	if err != nil {
		return nil, false, err
	}
	return model.Union(f.Transitions, added, staysLike(s, f.Transitions)), false, nil
}

// staysLike returns the loops of the stays whose actions have happened in one of their states, for all states that instances reached.
func staysLike(s *typesv1.Specification, happened []model.Transition) (loops []model.Transition) {
	places, reached, stayed := spec.NewMap(s), map[string]bool{}, map[string]bool{}
	for _, t := range happened {
		reached[t.To] = true
		stayed[t.Action] = stayed[t.Action] || t.From == t.To && places.Stays(t.From, t.Action)
	}
	for _, t := range s.GetTransitions() {
		if reached[t.GetFrom()] && stayed[t.GetAction()] && places.Stays(t.GetFrom(), t.GetAction()) {
			loops = append(loops, transition(t))
		}
	}
	return loops
}
