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

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/safefile"
	"github.com/spexio/spex/internal/verdict/lookup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// unknownPrefix begins a file that has no transitions, and says instead why the export could not find them out.
const unknownPrefix = "Unknown: "

// Path returns the path of the file with the transitions that happened, given the path of the exported model. The file is hidden, so that
// `spex model import DIR/*` does not take it.
func Path(modelPath string) string {
	dir, name := filepath.Split(modelPath)
	return dir + "." + strings.TrimSuffix(name, filepath.Ext(name)) + ".happened"
}

// Write writes the transitions that happened into the file beside the model that was exported to modelPath. It removes the file if the
// model is learned. If it cannot find out what happened, the file says why: the export is still good for an import, and Read fails.
func Write(ctx context.Context, from Source, modelPath string, info *spexv1.ModelInfo) error {
	list, ok, err := fetchTransitions(ctx, from, info.GetSpec(), info.GetSpecVersion())
	var content bytes.Buffer
	if ok {
		err = model.Encode(&content, &model.File{Spec: info.GetSpec(), Transitions: list})
	}
	switch {
	case err != nil:
		return safefile.WriteFile(Path(modelPath), []byte(unknownPrefix+err.Error()+"\n"), 0o644)
	case ok:
		return safefile.WriteFile(Path(modelPath), content.Bytes(), 0o644)
	}
	if err := os.Remove(Path(modelPath)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Read returns the transitions to compare with the specification s: those that happened, and those that the model has beyond s. own has the
// transitions of the model at modelPath. Without a file beside the model, or if the model is learned, Read returns own. onlySpec is then
// set if s has `model: specification` and own is just the transitions of s, as in an export that has lost its second file.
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
	if why, found := strings.CutPrefix(string(data), unknownPrefix); found {
		return nil, false, fmt.Errorf("the export could not find out what instances did (%s): export again", strings.TrimSpace(why))
	}
	f, err := model.Decode(Path(modelPath), bytes.NewReader(data))
	if err != nil {
		return nil, false, err
	}
	return model.Union(f.Transitions, added, stayLoops(s, f.Transitions)), false, nil
}

// stayLoops returns the loops of the stays (the actions that keep the state) that count as having happened. Once an action has happened as
// a stay in one state, its loops count in all states that instances have reached.
func stayLoops(s *typesv1.Specification, happened []model.Transition) (loops []model.Transition) {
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
