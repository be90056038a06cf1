package inproc

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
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

const (
	saleThatShips = "{name: sale, model: specification, transitions: [[new, pay, paid], [paid, ship, sent], [paid, hold, held], [held, free, paid]]}"
	saleThatPacks = "{name: sale, model: specification, transitions: [[new, pay, paid], [paid, pack, packed], [packed, ship, sent]]}"
)

// replicas are programs that apply their own files.
type replicas struct {
	*testing.T
	cluster *Cluster
}

// start begins a program, whose rollouts end after a minute.
func (r replicas) start(document string) (*client.Client, *spexv1.ApplySpecificationResponse) {
	r.Helper()
	s, err := spec.Parse("sale", []byte(document))
	if err != nil {
		r.Fatal(err)
	}
	cl := r.cluster.Client()
	resp, err := cl.ApplyWith(testContext(r.T), s.Proto(), &spexv1.ApplyOptions{FinishAfter: durationpb.New(time.Minute)})
	if err != nil {
		r.Fatal(err)
	}
	return cl, resp
}

// takes reports steps, which must be correct unless they begin with "!".
func (r replicas) takes(cl *client.Client, id string, actions ...string) {
	r.Helper()
	for _, action := range actions {
		var err error
		action, wrong := strings.CutPrefix(action, "!")
		if action == "init" {
			_, err = cl.Init(testContext(r.T), "sale", id)
		} else {
			_, err = cl.Transition(testContext(r.T), id, action, "")
		}
		if _, deviates := errors.AsType[*client.DeviationError](err); deviates != wrong || !deviates && err != nil {
			r.Fatalf("%s of %s: %v", action, id, err)
		}
	}
}

// want checks the newest version, and that the gate passes.
func (r replicas) want(cl *client.Client, version uint64) {
	r.Helper()
	if _, got, err := cl.GetSpecification(testContext(r.T), "sale", 0); got != version {
		r.Fatalf("the newest version is %d, want %d: %v", got, version, err)
	}
	if list, err := cl.FindDeviations(testContext(r.T), &spexv1.ListDeviationsRequest{}); err != nil || list.Summary.Gate != "" {
		r.Fatalf("the gate fails: %v, %v", list.GetSummary(), err)
	}
}

func TestTheRolloutOfAProgramEndsByItself(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		r := replicas{t, Start(t, Options{Nodes: 1, Replicas: 1, Shards: 2})}
		old, _ := r.start(saleThatShips)
		r.takes(old, "running", "init", "pay")
		r.takes(old, "held", "init", "pay", "hold")
		next, resp := r.start(saleThatPacks)
		if !resp.RolloutOpen || resp.Move.Moved != 2 {
			t.Fatal(resp)
		}
		r.takes(next, "running", "pack")
		time.Sleep(50 * time.Second)
		r.start(saleThatShips)
		r.takes(old, "a", "init", "pay", "ship")
		time.Sleep(50 * time.Second)
		r.want(next, 2)
		time.Sleep(15 * time.Second)
		r.want(next, 3)
		r.takes(next, "held", "free")
		r.want(next, 3)

		old, resp = r.start(saleThatShips)
		if !resp.RolloutOpen || len(resp.Notes) == 0 {
			t.Fatalf("a restart after the end: %v", resp)
		}
		r.takes(old, "b", "init", "pay", "ship")
		r.takes(old, "held", "hold")
		time.Sleep(65 * time.Second)
		r.want(next, 3)
		r.takes(next, "held", "free")
		time.Sleep(15 * time.Second)
		r.takes(next, "held", "!ship")
		r.takes(old, "c", "init", "pay", "!ship")
	})
}

func TestAnOldReplicaMovesNothingBack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := replicas{t, Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1})}
		old, _ := r.start(saleThatShips)
		next, _ := r.start(strings.Replace(saleThatShips, "]]}", "], [paid, refund, refunded]]}", 1))
		r.takes(old, "a", "init", "pay")
		restarted, _ := r.start(saleThatShips)
		r.takes(restarted, "b", "init", "pay")
		r.takes(next, "a", "refund")
		r.takes(next, "b", "refund")
		r.want(next, 2)

		r.start(saleThatPacks)
		if _, err := next.ChangeRollout(testContext(t), &spexv1.ChangeRolloutRequest{Spec: "sale", Action: spexv1.RolloutAction_ROLLOUT_ACTION_FINISH}); err != nil {
			t.Fatal(err)
		}
		r.start(saleThatShips)
		r.want(next, 4)
	})
}

func TestANodeGoesOnMovingAfterItsResponse(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := replicas{t, Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1})}
		cl, _ := r.start(saleThatShips)
		r.takes(cl, "a", "init")
		if _, err := cl.Transition(testContext(t), "a", "hold", "", client.WithAfter("paying")); err != nil {
			t.Fatal(err)
		}
		if _, resp := r.start(strings.Replace(saleThatShips, "]]}", "], [held, refund, refunded]]}", 1)); resp.Move.Remaining == "" {
			t.Fatalf("an instance with a held step: %v", resp)
		}
		if _, err := cl.Transition(testContext(t), "a", "pay", "", client.WithRequestID("paying")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		r.takes(cl, "a", "refund")
	})
}
