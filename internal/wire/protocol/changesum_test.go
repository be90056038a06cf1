package protocol

import (
	"fmt"
	"testing"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestSumsAreBounded(t *testing.T) {
	trial, migration := &spexv1.TrySpecificationResponse{}, &spexv1.MigrateInstancesResponse{}
	const rare, frequent = 2 * maxGroups, 10
	for i := range rare + frequent {
		id, state := fmt.Sprint(i), fmt.Sprint(min(i, rare))
		AddTrial(trial, &spexv1.TrySpecificationResponse{
			ChangedSteps: map[string]uint64{"overdue": 1}, Changes: []*spexv1.StepChange{{State: state, Steps: 1, Examples: []*spexv1.ChangedStep{{Instance: id}}}},
		})
		AddStayed(migration, &spexv1.StayedInstances{State: state, Instances: 1, Examples: []string{id}})
	}
	if top := trial.Changes[0]; len(trial.Changes) != maxGroups || !trial.Truncated || trial.ChangedSteps["overdue"] != rare+frequent || top.Steps != frequent || len(top.Examples) != maxExamples {
		t.Errorf("trial: %v", trial)
	}
	if rest := migration.Stayed[0]; len(migration.Stayed) != maxGroups+1 || rest.State != "" || rest.Instances != rare+frequent-maxGroups || len(rest.Examples) != maxExamples {
		t.Errorf("migration: %v", migration)
	}
}
