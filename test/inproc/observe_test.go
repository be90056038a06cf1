package inproc

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/storage/settings"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
)

func logAt(n int) *client.Position {
	return &client.Position{Source: "log", Major: uint64(n), Global: true}
}

// effects sends a batch, and returns the effect of each step or its reason for a refusal.
func effects(t testing.TB, cl *client.Client, steps []*spexv1.TransitionRequest) (names []string) {
	t.Helper()
	results, err := cl.TransitionBatch(testContext(t), steps)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range results {
		name := strings.TrimPrefix(r.GetResponse().GetEffect().String(), "EFFECT_")
		if r.GetError() != nil {
			name = strings.TrimPrefix(r.GetError().GetReason().String(), "REASON_")
		}
		names = append(names, name)
	}
	return names
}

func TestObservationsInBatches(t *testing.T) { inBubble(t, testObservationsInBatches) }

func testObservationsInBatches(t *testing.T) {
	cl := Start(t, Options{Nodes: 1, Shards: 1, Replicas: 1}).Client()
	apply(t, cl, pingPong("walk"))
	steps := []*spexv1.TransitionRequest{
		{Id: "a", ToState: "right", Spec: "walk", Adopt: true, Position: logAt(1)},
		{Id: "a", ToState: "right", Position: logAt(2)},
		{Id: "a", ToState: "left", Position: logAt(3)},
		{Id: "a", ToState: "right", Spec: "other", Position: logAt(4)},
		{Id: "a", ToState: "right", Position: logAt(5)},
		{Id: "a", Forget: true},
		{Id: "b", ToState: "right", Spec: "other", SkipUnknown: true, Position: logAt(6)},
		{Id: "b", Spec: "walk", Begins: true, Position: logAt(7)},
	}
	const failed = " INSTANCE_IDENTIFIER_ALREADY_IN_USE INSTANCE_IDENTIFIER_ALREADY_IN_USE INSTANCE_IDENTIFIER_ALREADY_IN_USE SPECIFICATION_NOT_FOUND SPECIFICATION_NOT_FOUND]"
	for _, want := range []string{"[ADOPTED UNCHANGED UNSPECIFIED" + failed, "[ALREADY_READ ALREADY_READ ALREADY_READ" + failed} {
		if got := fmt.Sprint(effects(t, cl, steps)); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	// Rising positions of one instance share a log entry.
	results, err := cl.TransitionBatch(testContext(t), []*spexv1.TransitionRequest{{Id: "a", ToState: "right", Position: logAt(8)}, {Id: "a", ToState: "left", Position: logAt(9)}})
	if err != nil || results[1].GetResponse().GetSeq() != 4 || results[0].GetResponse().GetIndex() != results[1].GetResponse().GetIndex() {
		t.Errorf("%v, %v", results, err)
	}
	// The response to a single step has the action that the shard found, also over the link to the leader, and after a verdict.
	seal(t, cl, "walk")
	for range 2 {
		if r := step(t, cl, "a", "", "right", client.WithPosition(logAt(10)), client.WithRequestID("r")); r.Action != "ping" || r.Kind != typesv1.StepKind_STEP_KIND_INFERRED {
			t.Errorf("an inferred step: %v", r)
		}
		if r := step(t, cl, "a", "pong", "left", client.WithPosition(logAt(9))); r.Action != "" || r.State != "right" {
			t.Errorf("a step that was read before: %v", r)
		}
		time.Sleep(time.Second)
	}
	if r := step(t, cl, "c", "", "left", client.WithBegins("walk")); r.Effect != client.EffectBegan || r.Verdict == typesv1.Verdict_VERDICT_PENDING || r.Judgement == nil {
		t.Errorf("a beginning that the model has not seen: %v", r)
	}
}

// Positions outlive their instances and tombstones, through a split, and in a cluster with other shards too.
func TestPositionsSurviveARestore(t *testing.T) { inBubble(t, testPositionsSurviveARestore) }

func testPositionsSurviveARestore(t *testing.T) {
	old := Start(t, Options{Nodes: 1, Shards: 1, Replicas: 1})
	cl, window := old.Client(), settings.MinRequestWindow
	if _, err := cl.ChangeSettings(testContext(t), client.SettingsChange{RequestWindow: &window}); err != nil {
		t.Fatal(err)
	}
	apply(t, cl, pingPong("walk"))
	var records []*spexv1.TransitionRequest
	write := func(prefix string) {
		for i := range 12 {
			id := fmt.Sprint(prefix, i)
			records = append(records, &spexv1.TransitionRequest{Id: id, ToState: "right", Spec: "walk", Adopt: true, Position: logAt(len(records))})
			records = append(records, &spexv1.TransitionRequest{Id: id, ToState: "left", Spec: "walk", Forget: i%2 == 0, Position: logAt(len(records))})
		}
		// Generated ids never go back in time, so after another bubble they would be from the future, and keep the tombstones.
		named := make([]*spexv1.TransitionRequest, len(records))
		for i, r := range records {
			named[i] = proto.CloneOf(r)
			named[i].RequestId = fmt.Sprint("record-", i)
		}
		effects(t, cl, named)
	}
	write("old-")
	time.Sleep(window + time.Second)
	write("new-")
	old.Split(t, 2)
	dir := backup.Dir(t.TempDir())
	m, err := backup.CreateWith(testContext(t), cl, dir, backup.CreateOptions{Progress: silent})
	if err != nil {
		t.Fatal(err)
	}
	cl = Start(t, Options{Nodes: 1, Shards: 3, Replicas: 1}).Client()
	if _, err := backup.Restore(testContext(t), cl, dir, m.Name, backup.RestoreOptions{Progress: silent}); err != nil {
		t.Fatal(err)
	}
	// No identifier remembers this record, so only a mark can drop it.
	records = append(records, &spexv1.TransitionRequest{Id: "never seen", ToState: "right", Spec: "walk", Adopt: true, Position: logAt(0)})
	for i, got := range effects(t, cl, records) {
		if got != "ALREADY_READ" {
			t.Errorf("%v: %s", records[i], got)
		}
	}
	if r := step(t, cl, "old-0", "", "right", client.WithAdopt("walk"), client.WithPosition(logAt(99))); r.Effect != client.EffectAdopted {
		t.Errorf("a new record: %v", r)
	}
}

// The leader of a shard whose catalog is behind does not say that a specification is missing.
func TestNoAdoptionIsRefusedByACatalogThatIsBehind(t *testing.T) {
	inBubble(t, testNoAdoptionIsRefusedByACatalogThatIsBehind)
}

func testNoAdoptionIsRefusedByACatalogThatIsBehind(t *testing.T) {
	var gates [3]gate
	c := Start(t, Options{Shards: 3, Configure: func(node int, cfg *server.Config) {
		cfg.Hooks.Group = func(g *shard.Config) {
			if _, ok := g.Machine.(*catalog.Catalog); ok {
				g.Machine = gatedMachine{g.Machine, &gates[node], 0}
			}
		}
	}})
	led := uint32(0)
	Eventually(t, "a shard with another leader than the catalog", func() bool {
		led = led%3 + 1
		return c.Leader(0, led) != c.Leader(0, 0)
	})
	behind := c.Leader(0, led)
	slow, ahead := c.Client(behind), c.Client(c.Leader(0, 0))
	open := gates[behind].close()
	defer open()
	apply(t, ahead, pingPong("walk"))
	defer time.AfterFunc(300*time.Millisecond, open).Stop()
	id := inShard(t, 3, led, "x", 0)
	if r, err := slow.Transition(testContext(t), id, "", "right", client.WithAdopt("walk")); err != nil || r.Effect != client.EffectAdopted {
		t.Errorf("%v, %v", r, err)
	}
	if _, err := slow.Transition(testContext(t), "y", "", "right", client.WithAdopt("none")); !errors.Is(err, client.ErrSpecificationNotFound) {
		t.Errorf("a specification that nobody has applied: %v", err)
	}
}
