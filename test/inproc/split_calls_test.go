package inproc

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

// TestCallsAcrossSplits has one cluster grow from part to part.
func TestCallsAcrossSplits(t *testing.T) {
	long.Only(t)
	inBubble(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1})
		cl := c.Client()
		applyCounter(t, cl, "")
		for i := range splitCounters {
			mustInit(t, cl, "counter", fmt.Sprint(i))
		}
		runPart(t, "dry run", func(part testing.TB) { dryRunAcrossSplits(part, c) })
		runPart(t, "seal", func(part testing.TB) { sealAcrossSplits(part, c, cl) })
		applyCounter(t, cl, "model: specification\n")
		runPart(t, "migration", func(part testing.TB) { migrateAcrossSplits(part, c, cl) })
		runPart(t, "sources and indexes", func(part testing.TB) { positionsAcrossSplits(part, c, cl) })
		runPart(t, "retirement", func(part testing.TB) { retireAcrossSplits(part, c, cl) })
	})
}

const splitCounters = 60

// whileSplitting calls f again and again, until the cluster has two more shards.
func whileSplitting(t testing.TB, c *Cluster, f func()) {
	t.Helper()
	node := c.Server(0).Node()
	want := node.ShardCount() + 2
	if _, err := c.Client().SetShards(testContext(t), uint32(want), false); err != nil {
		t.Fatal(err)
	}
	Eventually(t, "two splits", func() bool {
		f()
		return node.ShardCount() == want
	})
}

// A split between two pages neither hides an instance from a dry run nor shows it twice.
func dryRunAcrossSplits(t testing.TB, c *Cluster) {
	service := spexv1.NewMigrationServiceClient(dialNode(t, c, 0))
	req := &spexv1.TrySpecificationRequest{Spec: "counter", Document: "name: counter\nmodel: learned\ntransitions: [{from: up, action: tock, to: up}]", PageSize: 13}
	sum := &spexv1.TrySpecificationResponse{}
	for pages := 1; pages == 1 || req.PageToken != ""; pages++ {
		page, err := service.TrySpecification(testContext(t), req)
		if err != nil {
			t.Fatal(err)
		}
		protocol.AddTrial(sum, page)
		if req.PageToken = page.GetNextPageToken(); pages == 1 || pages == 3 {
			c.Split(t, c.Server(0).Node().ShardCount()+1)
		}
	}
	if sum.GetInstances() != splitCounters || len(sum.GetFailures()) > 0 {
		t.Errorf("the dry run has judged %d of %d instances; failures: %v", sum.GetInstances(), splitCounters, sum.GetFailures())
	}
}

// A seal waits for the shards that appear meanwhile, and has what they learned.
func sealAcrossSplits(t testing.TB, c *Cluster, cl *client.Client) {
	learned := 0
	whileSplitting(t, c, func() {
		if _, err := cl.LearnModel(testContext(t), "counter"); err != nil {
			t.Fatal(err)
		}
		for range 8 {
			step(t, cl, fmt.Sprint(learned%splitCounters), fmt.Sprint("new-", learned), "up")
			learned++
		}
		m := seal(t, cl, "counter")
		if m.GetMode() != typesv1.ModelMode_MODEL_MODE_SEALED || int(m.GetTransitions()) != 1+learned {
			t.Fatalf("after %d new steps and the beginning: %v", learned, m)
		}
	})
}

// Migrations count each instance once, and the steps that a client has queued meanwhile keep their order.
func migrateAcrossSplits(t testing.TB, c *Cluster, cl *client.Client) {
	ctx, stop := context.WithCancel(testContext(t))
	var writer sync.WaitGroup
	sent := 0
	writer.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(pause) {
			for range 24 {
				if err := cl.TransitionAsync(testContext(t), fmt.Sprint(sent%12), "tick", "up", client.WithEventTime(time.Unix(int64(1+sent), 0))); err != nil {
					t.Error(err)
				}
				sent++
			}
		}
	})
	defer writer.Wait()
	defer stop()
	moved := uint64(0)
	whileSplitting(t, c, func() {
		got, err := cl.MigrateInstances(testContext(t), "counter")
		counted := got.GetMoved() + got.GetCurrent()
		for _, busy := range got.GetStayed() {
			counted += busy.GetInstances()
		}
		if moved += got.GetMoved(); err != nil || counted != splitCounters {
			t.Fatalf("%v, %v", got, err)
		}
	})
	stop()
	writer.Wait()
	if err := cl.Flush(testContext(t)); err != nil && !isDeviation(err) || moved == 0 {
		t.Fatalf("%d instances were migrated: %v", moved, err)
	}
	for i := range 12 {
		next := i
		for _, s := range history(t, cl, fmt.Sprint(i)) {
			if s.GetAction() != "tick" {
				continue
			}
			if got := s.GetEventTime().GetSeconds(); got != int64(1+next) {
				t.Fatalf("instance %d has step %d in the place of step %d", i, got, 1+next)
			}
			next += 12
		}
		if next != sent+i {
			t.Errorf("instance %d ends before step %d of %d", i, next, sent)
		}
	}
}

// A child knows what its parent had read from a source, its log goes on at the parent's index, and the routes name it.
func positionsAcrossSplits(t testing.TB, c *Cluster, cl *client.Client) {
	var records []*spexv1.TransitionRequest
	before := map[string]*spexv1.StepResponse{}
	for i := range splitCounters {
		id := fmt.Sprint("row-", i)
		records = append(records, &spexv1.TransitionRequest{Id: id, ToState: "up", Spec: "counter", Adopt: true, Position: logAt(2*i + 1)},
			&spexv1.TransitionRequest{Id: id, ToState: "up", Forget: i%2 == 0, Position: logAt(2*i + 2)})
		before[fmt.Sprint(i)] = step(t, cl, fmt.Sprint(i), "tick", "up")
	}
	effects(t, cl, records)
	shards := c.Server(0).Node().ShardCount() + 1
	c.Split(t, shards)
	for i, got := range effects(t, cl, records) {
		if got != "ALREADY_READ" {
			t.Errorf("%v: %s", records[i], got)
		}
	}
	moved := 0
	for id, was := range before {
		got, err := cl.Get(testContext(t), id, client.Stale(), client.MinIndex(was.GetIndex()))
		if err != nil || got.GetInstance().GetSeq() != was.GetSeq() {
			t.Fatalf("%v, %v; want %v", got, err, was)
		}
		if got.GetInstance().GetShard() != was.GetShard() {
			moved++
		}
	}
	if routes := c.Server(0).Node().Routes(); moved == 0 || len(routes.GetRanges()) != shards || len(routes.GetLeaders()) != shards {
		t.Errorf("%d instances have moved; the routes for %d shards: %v", moved, shards, routes)
	}
}

// A version that is being retired stays while a new shard has an instance of it, although the parent has none left.
func retireAcrossSplits(t testing.TB, c *Cluster, cl *client.Client) {
	ctx, def := testContext(t), pingPong("old")
	plan, err := cl.SetShards(ctx, uint32(c.Server(0).Node().ShardCount()+1), true)
	if err != nil {
		t.Fatal(err)
	}
	split, id := plan.GetLayout().GetSplits()[0], "old"
	for slot := uint32(0); slot < split.GetFirstSlot() || slot > split.GetLastSlot(); slot = uint32(ring.SlotOf("default", id)) {
		id += "."
	}
	apply(t, cl, def)
	mustInit(t, cl, "old", id)
	def.Transitions = append(def.Transitions, &typesv1.Transition{From: "left", Action: "rest", To: "right"})
	apply(t, cl, def)
	if _, err := cl.ChangeSettings(ctx, client.SettingsChange{SpecVersions: new(uint64(1))}); err != nil {
		t.Fatal(err)
	}
	retired := func() bool {
		_, _, err := cl.GetSpecification(ctx, "old", 1)
		return errors.Is(err, client.ErrSpecificationNotFound)
	}
	time.Sleep(3 * time.Second) // the other shards drop it
	c.Split(t, int(split.GetChild()))
	time.Sleep(3 * time.Second)
	if resp := step(t, cl, id, "ping", "right"); retired() || resp.GetShard() != split.GetChild() || resp.GetSpecVersion() != 1 {
		t.Fatalf("retired: %t; a step of its instance: %v", retired(), resp)
	}
	if _, err := cl.Delete(ctx, id); err != nil {
		t.Fatal(err)
	}
	mustInit(t, cl, "old", id) // the tombstone would keep the version too
	Eventually(t, "the version to be retired", retired)
}
