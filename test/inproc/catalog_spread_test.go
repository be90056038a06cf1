package inproc

import (
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/auth"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A node admits callers and begins instances by its own replica of the catalog. So a call that changes what the node goes by returns
// when the node has the change. That holds for a repeated call too: the first one may still be waiting.
func TestAChangeReturnsWhenEveryNodeHasIt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		var gates [3]gate
		c := Start(t, Options{Shards: 1, Configure: gateCatalogs(&gates)})
		first, slow := c.Leader(0, 0), bystander(c)
		cl := c.Client(first)
		apply(t, cl, busy())
		token := grantToShop(t, cl, auth.Reader)
		settleTime := time.Minute
		must := func(_ any, err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, change := range []struct {
			name string
			make func()
		}{
			{"a new version", func() { apply(t, cl, pingPong("busy")) }},
			{"the same version", func() { apply(t, cl, pingPong("busy")) }},
			{"a deletion", func() { must(cl.DeleteSpecification(ctx, "busy")) }},
			{"other grants", func() { grantToShop(t, cl, auth.Writer) }},
			{"a revocation", func() { must(cl.RevokeToken(ctx, token)) }},
			{"a setting", func() { must(cl.ChangeSettings(ctx, client.SettingsChange{SettleTime: &settleTime})) }},
			{"the end of an upgrade", func() { must(cl.FinishUpgrade(ctx)) }},
		} {
			time.Sleep(time.Second) // the catalog comes to rest
			catalog := c.Server(slow).Node().Decisions().Catalog
			before := catalog.Applied()
			time.AfterFunc(600*time.Millisecond, gates[slow].close())
			change.make()
			if catalog.Applied() == before {
				t.Errorf("the slow node lacks %s", change.name)
			}
		}
	})
}

// A shard that still had the old model would take the step for known, and the model would lack it for good.
func TestAReplacedModelLearnsTheVeryNextStep(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var gates [3]gate
		c := Start(t, Options{Shards: 1, Configure: gateCatalogs(&gates)})
		cl, slow, def := c.Client(c.Leader(0, 0)), bystander(c), pingPong("walk")
		if _, err := cl.TransferLeadership(t.Context(), 1, c.Status(slow).GetNodeId()); err != nil {
			t.Fatal(err)
		}
		apply(t, cl, def)
		if _, err := cl.ImportModel(t.Context(), "walk", true, def.Transitions); err != nil {
			t.Fatal(err)
		}
		mustInit(t, cl, "walk", "a")
		time.AfterFunc(600*time.Millisecond, gates[slow].close())
		if _, err := cl.ReplaceModel(t.Context(), "walk", true, def.Transitions[1:]); err != nil {
			t.Fatal(err)
		}
		step(t, cl, "a", "ping", "right")
		_, learned, err := cl.GetModel(t.Context(), "walk", 0)
		if !slices.ContainsFunc(learned, func(step *typesv1.Transition) bool { return step.GetAction() == "ping" }) {
			t.Errorf("the model has %v: %v", learned, err)
		}
	})
}
