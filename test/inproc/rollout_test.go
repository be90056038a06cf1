package inproc

import (
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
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

// A finish installs its version on each shard. An abort returns to a version that the shard has already.
func TestAStepMayArriveAfterItsRollout(t *testing.T) {
	t.Run("finish", func(t *testing.T) { playLateStep(t, spexv1.RolloutAction_ROLLOUT_ACTION_FINISH, "tick") })
	t.Run("abort", func(t *testing.T) { playLateStep(t, spexv1.RolloutAction_ROLLOUT_ACTION_ABORT, "tock") })
}

func playLateStep(t *testing.T, end spexv1.RolloutAction, otherWay string) {
	inBubble(t, func(t *testing.T) {
		cl := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1}).Client()
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(end, err)
			}
		}
		change := func(action spexv1.RolloutAction, document string) {
			resp, err := cl.ChangeRollout(testContext(t), &spexv1.ChangeRolloutRequest{Spec: "counter", Action: action, Document: document})
			must(resp, err)
			must(cl.MigrateMatching(testContext(t), "counter", resp.GetWhere()))
		}
		applyCounter(t, cl, "model: specification\n")
		must(cl.Init(testContext(t), "counter", "c"))
		change(spexv1.RolloutAction_ROLLOUT_ACTION_BEGIN, "{name: counter, model: specification, transitions: [[up, tock, up]]}")
		during := time.Now()
		time.Sleep(time.Second)
		change(end, "")
		must(cl.Transition(testContext(t), "c", otherWay, "", client.WithEventTime(during)))
		resp, err := cl.Transition(testContext(t), "c", otherWay, "", client.WithEventTime(time.Now()))
		if resp.GetConformance() != "forbidden" {
			t.Errorf("%s after %v: %v, %v", otherWay, end, resp, err)
		}
	})
}
