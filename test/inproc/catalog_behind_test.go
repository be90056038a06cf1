package inproc

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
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

// A node whose catalog is behind takes a deviation for known that is open again.
func TestAListWithAnOldCatalogPassesNoGate(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		var gates [3]gate
		c := Start(t, Options{Shards: 1, Configure: gateCatalogs(&gates)})
		behind := 0
		for c.Leader(0, 0) == behind || c.Leader(0, 1) == behind {
			behind++
		}
		ahead, slow := c.Client(c.Leader(0, 0)), c.Client(behind)
		sealedPingPong(t, ahead, "walk")
		mustInit(t, ahead, "walk", "a")
		step(t, ahead, "a", "hop", "right")
		list := func() *spexv1.ListDeviationsResponse {
			resp, err := slow.FindDeviations(testContext(t), &spexv1.ListDeviationsRequest{OnlyList: true})
			if err != nil {
				t.Fatal(err)
			}
			return resp
		}
		Eventually(t, "the deviation", func() bool { return len(list().GetList()) == 1 })
		known := &spexv1.MarkDeviationsRequest{Namespace: "default", Ids: []string{list().GetList()[0].GetId()}, State: "known", Owner: "o", Note: "n"}
		if _, err := slow.MarkDeviations(testContext(t), known); err != nil {
			t.Fatal(err)
		}
		if resp := list(); resp.GetSummary().GetGate() != "" || len(resp.GetBlindSpots()) > 0 {
			t.Fatalf("while it is known: %v", resp)
		}

		open := gates[behind].close()
		defer open()
		if _, err := ahead.MarkDeviations(testContext(t), &spexv1.MarkDeviationsRequest{Ids: known.Ids, State: "open"}); err != nil {
			t.Fatal(err)
		}
		resp := list()
		if s, spots := resp.GetSummary(), resp.GetBlindSpots(); s.GetKnown() != 1 || len(spots) != 1 || spots[0].GetKind() != "catalog" ||
			!strings.HasPrefix(s.GetGate(), "the list is not complete") || !strings.Contains(s.GetUncheckedGate(), "out of date") {
			t.Errorf("with an old catalog: %v", resp)
		}
		if resp, err := c.Server(behind).Node().MarkDeviations(testContext(t), known); err == nil {
			t.Errorf("a mark that only seems to be set: %v, %v", resp, err)
		}
		open()
		if resp := list(); resp.GetSummary().GetFailing() != 1 || len(resp.GetBlindSpots()) > 0 {
			t.Errorf("after it has caught up: %v", resp)
		}
	})
}

// gateCatalogs puts the catalog of each node behind its gate.
func gateCatalogs(gates *[3]gate) func(int, *server.Config) {
	return func(node int, cfg *server.Config) {
		cfg.Hooks.Group = func(g *shard.Config) {
			if _, ok := g.Machine.(*catalog.Catalog); ok {
				g.Machine = gatedMachine{g.Machine, &gates[node], 0}
			}
		}
	}
}

// A node that has just started may lead a shard before its catalog has applied the newest version.
func TestARestartedNodeBeginsInstancesInTheNewestVersion(t *testing.T) {
	for name, begin := range map[string]func(*testing.T, *client.Client) (*spexv1.StepResponse, error){
		"a beginning": func(t *testing.T, cl *client.Client) (*spexv1.StepResponse, error) {
			return cl.Init(testContext(t), "walk", "a")
		},
		"an adoption": func(t *testing.T, cl *client.Client) (*spexv1.StepResponse, error) {
			return cl.Transition(testContext(t), "a", "", "left", client.WithSnapshot("walk"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				var replay gate
				var withVersion1 uint64
				c := Start(t, Options{Nodes: 1, Shards: 1, Configure: func(_ int, cfg *server.Config) {
					cfg.Hooks.Group = func(g *shard.Config) {
						if _, ok := g.Machine.(*catalog.Catalog); ok {
							g.Machine = gatedMachine{g.Machine, &replay, withVersion1}
						}
					}
				}})
				def := pingPong("walk")
				applied, err := c.Client().ApplySpecification(testContext(t), def)
				if err != nil {
					t.Fatal(err)
				}
				withVersion1 = applied.GetCatalogIndex()
				def.Transitions = append(def.Transitions, &typesv1.Transition{From: "left", Action: "rest", To: "right"})
				apply(t, c.Client(), def)
				c.Kill(0)

				open := replay.close()
				defer open()
				c.Relaunch(0)
				time.Sleep(5 * time.Second)
				defer time.AfterFunc(300*time.Millisecond, open).Stop()
				if resp, err := begin(t, c.Client()); err != nil || resp.GetSpecVersion() != 2 {
					t.Errorf("version %d, %v", resp.GetSpecVersion(), err)
				}
			})
		})
	}
}
