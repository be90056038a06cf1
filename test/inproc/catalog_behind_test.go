package inproc

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/server"
	"github.com/spexio/spex/shard"
)

// TestACatalogThatIsBehind: a node whose catalog is behind takes a retired version for the newest
// one. When a client begins an instance without naming a version, the node looks for a newer
// version before it refuses.
func TestACatalogThatIsBehind(t *testing.T) { inBubble(t, testACatalogThatIsBehind) }

func testACatalogThatIsBehind(t *testing.T) {
	var gates [3]gate
	c := Start(t, Options{Shards: 1, Configure: gateCatalogs(&gates)})
	cl := c.Client()
	one := uint64(1)
	if _, err := cl.ChangeSettings(testContext(t), client.SettingsChange{SpecVersions: &one}); err != nil {
		t.Fatal(err)
	}
	def := pingPong("walk")
	apply(t, cl, def)
	behind := 0
	for c.Leader(0, 0) == behind || c.Leader(0, 1) == behind {
		behind++
	}
	slow := c.Client(behind)
	if _, _, err := slow.GetSpecification(testContext(t), "walk", 1); err != nil { // so that this node has version 1
		t.Fatal(err)
	}

	open := gates[behind].close()
	defer open()
	ahead := c.Client((behind + 1) % 3)
	def.Transitions = append(def.Transitions, &typesv1.Transition{From: "left", Action: "rest", To: "right"})
	apply(t, ahead, def)
	Eventually(t, "version 1 to be retired", func() bool {
		_, _, err := ahead.GetSpecification(testContext(t), "walk", 1)
		var e *client.Error
		return errors.As(err, &e) && e.Reason == typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND
	})
	defer time.AfterFunc(300*time.Millisecond, open).Stop()
	for i, begin := range []func() (uint64, error){
		func() (uint64, error) {
			resp, err := slow.Init(testContext(t), "walk", "second")
			return resp.GetSpecVersion(), err
		},
		func() (uint64, error) {
			resp, err := slow.Mock(testContext(t), "walk", "third", "left")
			return resp.GetSpecVersion(), err
		},
	} {
		if version, err := begin(); err != nil || version != 2 {
			t.Errorf("request %d: version %d, %v", i, version, err)
		}
	}
}

func TestTheStatusOfANodeWithAnOldCatalogSaysSo(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var gates [3]gate
		c := Start(t, Options{Shards: 1, Configure: gateCatalogs(&gates)})
		behind := (c.Leader(0, 0) + 1) % 3
		alarms := func() (all []string) {
			for _, n := range c.Status(behind).GetNodes() {
				all = append(all, n.GetAlarms()...)
			}
			return all
		}
		open := gates[behind].close()
		defer open()
		versions := uint64(3)
		if _, err := c.Client(c.Leader(0, 0)).ChangeSettings(testContext(t), client.SettingsChange{SpecVersions: &versions}); err != nil {
			t.Fatal(err)
		}
		if got := alarms(); len(got) != 1 || !strings.Contains(got[0], "its catalog lags") {
			t.Errorf("the alarms are %q", got)
		}
		defer time.AfterFunc(300*time.Millisecond, open).Stop()
		if got := alarms(); len(got) != 0 {
			t.Errorf("a catalog that catches up in a moment raises %q", got)
		}
	})
}

// gateCatalogs puts the catalog of each node behind its gate.
func gateCatalogs(gates *[3]gate) func(int, *server.Config) {
	return func(node int, cfg *server.Config) {
		cfg.Hooks.Group = func(g *shard.Config) {
			if _, ok := g.Machine.(*fsm.Catalog); ok {
				g.Machine = gatedMachine{g.Machine, &gates[node], 0}
			}
		}
	}
}
