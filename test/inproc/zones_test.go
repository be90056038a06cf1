package inproc

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func inZones(zones []string) func(int, *server.Config) {
	return func(node int, cfg *server.Config) {
		quickPlacement(node, cfg)
		cfg.Zone = zones[node]
	}
}

// loseZone kills the nodes of a zone. Every shard must have its instance and take a step, and the catalog a specification.
func loseZone(t *testing.T, c *Cluster, zones []string, zone string) {
	t.Helper()
	var ids []string
	apply(t, c.Client(), pingPong("before"))
	for shard := range uint32(c.opts.Shards) {
		ids = append(ids, inShard(t, c.opts.Shards, shard+1, "zones", 0))
		mustInit(t, c.Client(), "before", ids[shard])
	}
	var left []int
	for node := range zones {
		if zones[node] == zone {
			c.Kill(node)
		} else {
			left = append(left, node)
		}
	}
	cl := c.Client(left...)
	apply(t, cl, pingPong("zones"))
	for _, id := range ids {
		step(t, cl, id, "ping", "right", client.WithExpectedSeq(2))
	}
}

// The planner does not run, so this is how the cluster was formed. Zone a has most of the nodes, and the one that forms the catalog.
func TestANewClusterSurvivesTheLossOfAZone(t *testing.T) {
	long.Only(t)
	inBubble(t, func(t *testing.T) {
		zones := []string{"a", "a", "a", "b", "c"}
		c := Start(t, Options{Nodes: 5, Configure: func(node int, cfg *server.Config) { cfg.Zone, cfg.Placement.Every = zones[node], time.Hour }})
		status := c.Status(0)
		if len(status.GetZoneRisks()) > 0 || status.GetNodes()[4].GetZone() != "c" {
			t.Fatalf("the status is %v", status)
		}
		if advice := status.GetShardAdvice(); advice.GetCommand() != "spex cluster shards 12" || advice.GetAutomatic() {
			t.Errorf("with 4 shards for 5 nodes, the advice is %v", advice)
		}
		loseZone(t, c, zones, "a")
	})
}

func TestReplicasFollowTheZones(t *testing.T) {
	long.Only(t)
	inBubble(t, func(t *testing.T) {
		zones := []string{"a", "a", "b", "b", ""}
		c := Start(t, Options{Nodes: 5, Shards: 5, Configure: inZones(zones)})
		says := func(text string) func(*spexv1.GetStatusResponse) bool {
			return func(s *spexv1.GetStatusResponse) bool {
				return slices.ContainsFunc(s.GetZoneRisks(), func(r *spexv1.ZoneRisk) bool { return strings.Contains(r.GetWhy(), text) && !r.GetAvoidable() })
			}
		}
		restartIn := func(zone string) {
			c.MustStop(4)
			zones[4] = zone
			c.Relaunch(4)
			c.AwaitReady(4)
		}
		awaitSettled(t, c, 0, "the status asks for a zone", says("start n4 with --zone"))
		restartIn("b")
		awaitSettled(t, c, 0, "the status asks for a third zone", says("the cluster has them in 2"))
		restartIn("c")
		awaitSettled(t, c, 0, "no zone is a risk", func(s *spexv1.GetStatusResponse) bool { return len(s.GetZoneRisks()) == 0 })
		loseZone(t, c, zones, "b")
	})
}

func TestShardsSplitByThemselvesAsNodesJoin(t *testing.T) {
	long.Only(t)
	inBubble(t, func(t *testing.T) {
		const patience = 20 * time.Second
		version := "test"
		c := Start(t, Options{Shards: 3, Configure: func(node int, cfg *server.Config) {
			quickPlacement(node, cfg)
			cfg.DeadAfter, cfg.Version = patience, version
		}})
		cl := c.Client(0)
		stays := func(why string) {
			t.Helper()
			time.Sleep(patience + 5*time.Second)
			plan, err := cl.Plan(testContext(t))
			told := why == "" || slices.ContainsFunc(plan.GetWaiting(), func(w *spexv1.PlanWait) bool { return strings.Contains(w.GetWhy(), why) })
			if shards := len(c.Status(0).GetShards()); err != nil || shards != 3 || !told || plan.GetShardAdvice().GetShards() != 9 {
				t.Fatalf("%d shards, the plan is %v, %v; want it to wait: %s", shards, plan, err, why)
			}
		}
		restart := func(as string) {
			c.MustStop(3)
			version = as
			c.Relaunch(3)
			c.AwaitReady(3)
		}
		c.Launch(c.Grow())
		c.AwaitReady(3)
		stays("") // the setting is off

		restart("next")
		if _, err := cl.ChangeSettings(testContext(t), client.SettingsChange{AutoSplit: new(true)}); err != nil {
			t.Fatal(err)
		}
		stays("different releases")

		restart("test")
		time.Sleep(patience / 2)
		if status := c.Status(0); len(status.GetShards()) != 3 || !status.GetShardAdvice().GetAutomatic() {
			t.Fatalf("soon after a restart, the status is %v", status)
		}
		awaitSettled(t, c, 0, "every node leads at least 2 of 9 shards", func(s *spexv1.GetStatusResponse) bool {
			return len(s.GetShards()) == 9 && s.GetShardAdvice() == nil && !slices.ContainsFunc(s.GetNodes(), func(n *spexv1.NodeStatus) bool { return n.GetLeaders() < 2 })
		})
	})
}
