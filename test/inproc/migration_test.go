package inproc

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func counterSpec(t *testing.T, rest string) *typesv1.Specification {
	t.Helper()
	if !strings.Contains(rest, "model:") {
		rest += "\nmodel: learned"
	}
	s, err := spec.Parse("counter", []byte("name: counter\ntransitions:\n  - {from: up, action: tick, to: up}\n"+rest))
	if err != nil {
		t.Fatal(err)
	}
	return s.Proto()
}

func applyCounter(t *testing.T, cl *client.Client, rest string) {
	t.Helper()
	if _, err := cl.ApplyWith(testContext(t), counterSpec(t, rest), forNew); err != nil {
		t.Fatal(err)
	}
}

func TestMigrationWhileClientsWrite(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const next = "  - {from: up, action: read, to: up}\nmodel: specification\nrules: [{name: four, action: read, require: count.tick == 4}]\n"
		const instances = 8
		cl, ctx := Start(t, Options{Shards: 2}).Client(), testContext(t)
		applyCounter(t, cl, "model: specification\n")
		var why string
		for i := range instances {
			mustInit(t, cl, "counter", fmt.Sprint(i))
			why = step(t, cl, fmt.Sprint(i), "read", "up").GetExplanation()
		}
		for limit, want := range map[uint64]uint64{0: instances, 5: 5} {
			got, err := cl.TrySpecification(ctx, counterSpec(t, strings.Replace(next, "4", "0", 1)), limit)
			if err != nil || got.Instances != want || got.ChangedSteps["allowed"] != want || (got.NextPageToken == "") != (limit == 0) {
				t.Errorf("dry run with the limit %d: %v, %v", limit, got, err)
			}
		}
		applyCounter(t, cl, next)
		var writers sync.WaitGroup
		for i := range instances {
			writers.Go(func() {
				for range 4 {
					if _, err := cl.Transition(ctx, fmt.Sprint(i), "tick", "up"); err != nil {
						t.Error(err)
					}
				}
			})
		}
		for _, moved := range []uint64{instances, 0} {
			if got, err := cl.MigrateInstances(ctx, "counter"); err != nil || got.Moved != moved || got.Current != instances-moved {
				t.Errorf("got %v, %v; want %d moved", got, err, moved)
			}
		}
		writers.Wait()
		if changes, err := cl.Changes(ctx, client.ChangeFilter{}); err != nil || changes.GetChanges()[0].GetAction() != "migration begun" {
			t.Errorf("audit log: %v, %v", changes, err)
		}

		dir, m := takeBackup(t, cl)
		cl = Start(t, Options{Nodes: 1, Replicas: 1, Shards: 3}).Client()
		if _, err := backup.Restore(testContext(t), cl, dir, m.Name, backup.RestoreOptions{Progress: silent}); err != nil {
			t.Fatal(err)
		}
		for i := range instances {
			if got := step(t, cl, fmt.Sprint(i), "read", "up"); got.GetSpecVersion() != 2 || got.GetConformance() != "ok" || len(got.GetFindings()) > 0 {
				t.Errorf("after the restore: %v", got)
			}
			for st, err := range cl.History(testContext(t), fmt.Sprint(i)) {
				if err != nil || st.GetSeq() == 2 && st.GetExplanation() != why {
					t.Errorf("got %v, %v; want the explanation %q", st, err, why)
				}
			}
		}
	})
}

func TestMigrationOfSeveralPages(t *testing.T) {
	long.Only(t)
	inBubble(t, func(t *testing.T) {
		const instances = 1100
		cl := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1}).Client()
		applyCounter(t, cl, "")
		for i := range instances {
			mustInit(t, cl, "counter", fmt.Sprintf("%0*d", spec.MaxIdentifierBytes, i))
		}
		if got, err := cl.TrySpecification(testContext(t), counterSpec(t, ""), 0); err != nil || got.Instances != instances {
			t.Errorf("dry run: %v, %v", got, err)
		}
		applyCounter(t, cl, "model: specification\n")
		for _, moved := range []uint64{instances, 0} {
			if got, err := cl.MigrateInstances(testContext(t), "counter"); err != nil || got.Moved != moved || got.Current != instances-moved {
				t.Errorf("got %v, %v; want %d moved", got, err, moved)
			}
		}
	})
}

func TestDryRunJudgesByASealedLearnedModel(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		cl, ctx := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1}).Client(), testContext(t)
		applyCounter(t, cl, "  - {from: up, action: stop, to: down}\n")
		mustInit(t, cl, "counter", "a")
		step(t, cl, "a", "tick", "up")
		step(t, cl, "a", "stop", "stopped")
		if _, err := cl.SealModel(ctx, "counter"); err != nil {
			t.Fatal(err)
		}
		mustInit(t, cl, "counter", "b")
		step(t, cl, "b", "read", "up")
		got, err := cl.TrySpecification(ctx, counterSpec(t, "  - {from: up, action: read, to: up}\n"), 0)
		if err != nil || fmt.Sprint(got.ChangedSteps) != "map[allowed:1 forbidden:1]" || got.ModelMode != typesv1.ModelMode_MODEL_MODE_SEALED || got.StrandedInstances != 1 {
			t.Errorf("got %v, %v", got, err)
		}
	})
}

func TestMigrationIsRefusedOrPartial(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := Start(t, Options{Replicas: 1, Shards: 3})
		cl, raw, ctx := c.Client(), spexv1.NewMigrationServiceClient(dialNode(t, c, 0)), testContext(t)
		_, err := cl.MigrateInstances(ctx, "counter")
		wantReason(t, err, typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND)
		applyCounter(t, cl, "on_missing_model: reject\n")
		_, err = cl.MigrateInstances(ctx, "counter")
		wantReason(t, err, typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND)
		applyCounter(t, cl, "")
		for says, req := range map[string]*spexv1.MigrateInstancesRequest{"is 2, not 1": {Spec: "counter", SpecVersion: 1}, "page_token": {Spec: "counter", PageToken: "?"}} {
			if _, err := raw.MigrateInstances(ctx, req); !strings.Contains(fmt.Sprint(err), says) {
				t.Errorf("got %v, want %q", err, says)
			}
		}
		for says, req := range map[string]*spexv1.TrySpecificationRequest{
			"document:1": {Spec: "counter", Document: "nmae: counter"},
			"page_size":  {Spec: "counter", PageSize: 10_001},
			"is called":  {Spec: "mine", Document: "{name: counter, transitions: [{from: a, action: b, to: c}]}"}, // the role is checked for spec
		} {
			if _, err := raw.TrySpecification(ctx, req); !strings.Contains(fmt.Sprint(err), says) {
				t.Errorf("got %v, want %q", err, says)
			}
		}
		c.MustStop(2)
		var partial *client.PartialError
		if _, err := cl.MigrateInstances(testContext(t), "counter"); !errors.As(err, &partial) || len(partial.Failures) != 1 {
			t.Errorf("without one shard: %v", err)
		}
	})
}
