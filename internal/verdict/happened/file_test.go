package happened

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/model"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// cluster has a job that can start and finish. One has started.
type cluster struct {
	first    typesv1.FirstModel
	failures []*spexv1.ShardFailure
}

func (c cluster) spec() *typesv1.Specification {
	return &typesv1.Specification{Name: "job", InitialState: "new", FirstModel: c.first, Transitions: []*typesv1.Transition{
		{From: "new", Action: "start", To: "active"}, {From: "active", Action: "finish", To: "done"},
	}}
}

func (c cluster) GetSpecification(context.Context, string, uint64) (*typesv1.Specification, uint64, error) {
	return c.spec(), 1, nil
}

func (c cluster) ReadModel(context.Context, *spexv1.GetModelRequest) (*spexv1.GetModelResponse, error) {
	return &spexv1.GetModelResponse{Transitions: c.spec().GetTransitions(), Activity: []*spexv1.Activity{{Count: 1}, {}}}, nil
}

func (c cluster) Deviations(context.Context, string, int) (*spexv1.ListDeviationsResponse, error) {
	return &spexv1.ListDeviationsResponse{Failures: c.failures}, nil
}

func TestWhatACheckReadsOfAnExport(t *testing.T) {
	start, skip := model.Transition{From: "new", Action: "start", To: "active"}, model.Transition{From: "new", Action: "finish", To: "done"}
	whole := []model.Transition{model.Init("new"), start, {From: "active", Action: "finish", To: "done"}}
	judging, path := cluster{first: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION}, filepath.Join(t.TempDir(), "job.spex")
	export := func(c cluster) {
		t.Helper()
		if err := Write(t.Context(), c, path, &spexv1.ModelInfo{Spec: "job"}); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(what string, own, want []model.Transition, wantOnlySpec bool) {
		t.Helper()
		if got, onlySpec, err := Read(path, judging.spec(), own); err != nil || !slices.Equal(got, want) || onlySpec != wantOnlySpec {
			t.Errorf("%s: %v, %v, %v; want %v, %v", what, got, onlySpec, err, want, wantOnlySpec)
		}
	}
	expect("the specification, without a second file", whole, whole, true)
	expect("a part of it, without a second file", whole[:2], whole[:2], false)

	export(judging)
	expect("an export", whole, []model.Transition{start}, false)
	expect("an export with a line added", append(whole, skip), []model.Transition{skip, start}, false)

	export(cluster{first: judging.first, failures: []*spexv1.ShardFailure{{Shard: 1}}})
	if _, _, err := Read(path, judging.spec(), whole); err == nil || !strings.Contains(err.Error(), "not all shards") {
		t.Errorf("an export while a shard was down: %v", err)
	}

	export(cluster{})
	if _, err := os.Stat(Path(path)); !os.IsNotExist(err) {
		t.Errorf("a learned model keeps the second file of an earlier export: %v", err)
	}
}
