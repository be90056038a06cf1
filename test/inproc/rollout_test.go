package inproc

import (
	"testing"

	"github.com/spexio/spex/backup"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestARolloutOutlastsARestore(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		small := Options{Nodes: 1, Replicas: 1, Shards: 1}
		cl := Start(t, small).Client()
		applyCounter(t, cl, "model: specification\n")
		const next = "{name: counter, model: specification, transitions: [[up, tock, up]]}"
		_, err := cl.ChangeRollout(testContext(t), &spexv1.ChangeRolloutRequest{Spec: "counter", Action: spexv1.RolloutAction_ROLLOUT_ACTION_BEGIN, Document: next})
		if err != nil {
			t.Fatal(err)
		}
		dir, m := takeBackup(t, cl)
		cl = Start(t, small).Client()
		_, err = backup.Restore(testContext(t), cl, dir, m.Name, backup.RestoreOptions{Progress: silent})
		if err != nil {
			t.Fatal(err)
		}
		got, err := cl.ChangeRollout(testContext(t), &spexv1.ChangeRolloutRequest{Spec: "counter", Action: spexv1.RolloutAction_ROLLOUT_ACTION_FINISH})
		if removed := got.GetApplied().GetRemoved(); len(removed) != 1 || removed[0].GetAction() != "tick" {
			t.Errorf("the finish: %v, %v", got, err)
		}
	})
}
