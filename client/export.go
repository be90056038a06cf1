package client

import (
	"context"
	"os"
	"path/filepath"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// forbidden reports whether a learning model has transitions that its specification forbids. If
// such a model were imported without learning, these transitions would become legal.
func forbidden(ctx context.Context, m Manager, info *spexv1.ModelInfo, transitions []*typesv1.Transition) (bool, error) {
	if info.GetMode() != typesv1.ModelMode_MODEL_MODE_LEARNING {
		return false, nil // the seal or the import has decided about forbidden transitions
	}
	def, _, err := m.GetSpecification(ctx, info.GetSpec(), info.GetSpecVersion())
	if err != nil {
		return false, err
	}
	s, err := spec.FromProto(def)
	if err != nil {
		return false, err
	}
	found, _ := model.ForbiddenSteps(s, modelTransitions(transitions), 1)
	return len(found) > 0, nil
}

func modelTransitions(list []*typesv1.Transition) []model.Transition {
	out := make([]model.Transition, len(list))
	for i, t := range list {
		out[i] = model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
	}
	return out
}

// writeModel replaces the whole model file of a specification atomically: a reader finds either
// the old content or the new.
func writeModel(dir string, f *model.File) (path string, err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	tmp, err := os.CreateTemp(dir, ".*.spex.tmp")
	if err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			_ = tmp.Close() // closing twice is harmless
			_ = os.Remove(tmp.Name())
		}
	}()
	if err := model.Encode(tmp, f); err != nil {
		return "", err
	}
	if err := tmp.Chmod(0o644); err != nil {
		return "", err
	}
	if err := tmp.Sync(); err != nil {
		return "", err
	}
	if err := tmp.Close(); err != nil {
		return "", err
	}
	path = filepath.Join(dir, f.Spec+".spex")
	return path, os.Rename(tmp.Name(), path)
}
