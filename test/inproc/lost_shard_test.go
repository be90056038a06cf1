package inproc

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

// TestALostShard follows docs/runbook.md#a-shard-is-lost.
// Each walker hops before the whole backup, and takes one more step after it. Shard 1 is split
// in between, so the whole backup has the slots of shard 3 in the file of another shard.
func TestALostShard(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for _, tc := range []struct {
		name  string
		shard uint32
		empty bool
	}{
		{"a parent", 1, false},
		{"another shard", 2, false},
		{"a child", 3, false},
		{"empty", 2, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) { loseShard(t, tc.shard, tc.empty) })
		})
	}
}

func loseShard(t *testing.T, shard uint32, empty bool) {
	const walkers = 24
	dir := backup.Dir(t.TempDir())
	old := Start(t, Options{Shards: 2, Replicas: 1, Configure: quickPlacement})
	cl := old.Client()
	apply(t, cl, strictWalk())
	for i := range walkers {
		hop(t, cl, fmt.Sprint("w-", i))
		mustInit(t, cl, "walk", fmt.Sprint("skips-", i))
		step(t, cl, fmt.Sprint("skips-", i), "skip", "right")
	}
	whole, err := backup.CreateWith(t.Context(), cl, dir, backup.CreateOptions{Partial: true})
	if err != nil || len(whole.Missing) > 0 {
		t.Fatalf("with all shards: %+v, %v", whole, err)
	}
	// The older backup must not bring this deviation back.
	skip := client.Review{Spec: "walk", Transitions: []*typesv1.Transition{{From: "left", Action: "skip", To: "right"}}, Owner: "tests", Reason: "allowed"}
	if _, err := cl.AcceptDeviations(testContext(t), client.Acceptance{Review: skip, Force: true}); err != nil {
		t.Fatal(err)
	}
	old.Split(t, 3)
	awaitSettled(t, old, 0, "a shard on each node", func(*spexv1.GetStatusResponse) bool { return true })
	for i := range walkers {
		step(t, cl, fmt.Sprint("w-", i), "pong", "left")
	}

	old.Kill(old.Leader(0, shard))
	cl = old.ClientWith(client.Options{Timeout: 10 * time.Second})
	if _, err := backup.CreateWith(t.Context(), cl, dir, backup.CreateOptions{}); err == nil || !strings.Contains(err.Error(), "--partial") {
		t.Fatalf("without the option: %v", err)
	}
	partial, err := backup.CreateWith(t.Context(), cl, dir, backup.CreateOptions{Partial: true})
	if err != nil || len(partial.Missing) != 1 || partial.Missing[0].Shard != shard {
		t.Fatalf("with the option: %+v, %v", partial, err)
	}
	if _, err := backup.Verify(t.Context(), dir, partial.Name, silent); err != nil {
		t.Fatal(err)
	}
	if removed, err := backup.PruneCluster(t.Context(), dir, partial.ClusterID, 1); err != nil || len(removed) > 0 {
		t.Fatalf("the partial backup has replaced %v: %v", removed, err)
	}

	fresh := Start(t, Options{Nodes: 1, Shards: 2, Replicas: 1})
	cl = fresh.Client()
	opts := backup.RestoreOptions{Progress: silent, NothingLost: true}
	if _, err := backup.Restore(t.Context(), cl, dir, partial.Name, opts); err == nil || !strings.Contains(err.Error(), fmt.Sprint("lacks shard ", shard)) {
		t.Fatalf("a restore without a choice: %v", err)
	}
	outdated := map[string]string{}
	opts.Outdated = func(in backup.Outdated) error {
		outdated[in.ID] = in.State
		return nil
	}
	opts.MissingEmpty = empty
	if !empty {
		opts.MissingFrom = dir
	}
	if _, err := backup.Restore(t.Context(), cl, dir, partial.Name, opts); err != nil {
		t.Fatal(err)
	}

	lost, slots := 0, partial.Missing[0].Slots
	for i := range walkers {
		id, want := fmt.Sprint("w-", i), "left"
		if slot := uint32(ring.SlotOf("default", id)); slots.First <= slot && slot <= slots.Last {
			lost++
			want = "right"
		}
		if named := outdated[id] == "right"; named != (want == "right" && !empty) {
			t.Errorf("%s is named as outdated: %v", id, named)
		}
		got, err := cl.Get(testContext(t), id)
		if empty && want == "right" {
			if !errors.Is(err, client.ErrInstanceNotFound) {
				t.Errorf("%s is not gone: %v", id, err)
			}
		} else if state := got.GetInstance().GetState(); state != want {
			t.Errorf("%s is in the state %q, want %q: %v", id, state, want, err)
		}
		if marked := got.GetInstance().GetLacksStep(); marked != (outdated[id] != "") {
			t.Errorf("%s lacks a step: %v", id, marked)
		}
	}
	if lost == 0 || lost == walkers {
		t.Fatalf("the shard had %d of %d walkers", lost, walkers)
	}
	hops := walkers
	if empty {
		hops -= lost
	}
	if d := onlyDeviation(t, fresh, 0); d.GetCount() != uint64(hops) {
		t.Errorf("the list has %d hops, want %d", d.GetCount(), hops)
	}

	isLoss := func(b *spexv1.BlindSpot) bool { return b.GetKind() == "shard_lost" }
	spots := listOf(t, fresh, 0).GetBlindSpots()
	at := slices.IndexFunc(spots, isLoss)
	if at < 0 || spots[at].GetSpec() != "walk" || !strings.Contains(spots[at].GetText(), fmt.Sprint("Shard ", shard)) {
		t.Fatalf("the loss is not among %v", spots)
	}
	if _, err := cl.MarkDeviations(testContext(t), &spexv1.MarkDeviationsRequest{Ids: []string{spots[at].GetId()}, State: "fixed"}); err != nil {
		t.Fatal(err)
	}
	if slices.ContainsFunc(listOf(t, fresh, 0).GetBlindSpots(), isLoss) {
		t.Error("the loss is open after its mark")
	}
}
