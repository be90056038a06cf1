package backup

import (
	"testing"
	"time"

	"github.com/spexio/spex/fsm"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// No instance brings the version to the new shard.
func TestAHeldStepAdoptsItsInstanceAfterARestore(t *testing.T) {
	for name, tt := range map[string]struct {
		after  []string
		others typesv1.OtherSources
	}{
		"it waits for another outbox": {others: typesv1.OtherSources_OTHER_SOURCES_BEHIND},
		"it waits for a cause":        {after: []string{"never"}},
	} {
		t.Run(name, func(t *testing.T) {
			old := newMachines(t, 1, start)
			spec := old.introduce("order", true)
			old.install(1, spec)
			old.must(1, &statev1.Command{Kind: &statev1.Command_Step{Step: &statev1.Step{
				Key: keyOf("a"), Action: "stay", ToState: "b", RequestId: "row", EventTime: start.UnixNano(), After: tt.after,
				Observation: &statev1.Observation{
					Mode: statev1.Observation_MODE_ADOPT, Spec: spec.Name, SpecVersion: spec.Version,
					Reading: &typesv1.Reading{Mapping: 1, OtherSources: tt.others},
				},
			}}})
			dir, c := Dir(t.TempDir()), newMachines(t, 1, start)
			mustRestore(t, c, dir, take(t, old, dir), RestoreOptions{})

			c.now = c.now.Add(24 * time.Hour)
			res := c.must(1, &statev1.Command{Kind: &statev1.Command_EndHold{EndHold: &statev1.EndHold{Key: keyOf("a")}}}).(*fsm.EndHoldResult)
			if len(res.Took) != 1 || res.Lost != 0 {
				t.Errorf("got %+v, want one step and no loss", res)
			}
		})
	}
}
