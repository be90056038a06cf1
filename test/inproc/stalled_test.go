package inproc

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
)

func TestAReplicaThatAppliesNothingIsBehind(t *testing.T) {
	long.InGate(t)
	for _, tc := range []stallCase{
		{name: "the catalog", group: 0, leads: true},
		{name: "the catalog", group: 0},
		{name: "shard 1", group: 1, leads: true},
		{name: "shard 1", group: 1},
	} {
		t.Run(fmt.Sprintf("%s/leads=%t", tc.name, tc.leads), func(t *testing.T) {
			inBubble(t, tc.run)
		})
	}
}

// stallCase is a replica that stops applying entries: the leader of a group or a follower. name is that of the group in texts.
type stallCase struct {
	name  string
	group uint32
	leads bool
}

// behind returns how many failures the group survives, and why its replicas are behind, by node.
func (tc stallCase) behind(c *Cluster, ask int) (survives int32, why map[int]string) {
	status := c.Status(ask)
	group := append([]*spexv1.ShardStatus{status.GetCatalog()}, status.GetShards()...)[tc.group]
	why = map[int]string{}
	for _, r := range group.GetReplicas() {
		if r.GetBehind() != "" {
			why[c.Node(r.GetNodeId())] = r.GetBehind()
		}
	}
	return group.GetFailureTolerance(), why
}

func (tc stallCase) run(t *testing.T) {
	var gates [3]gate
	log := newRecorder()
	c := Start(t, Options{Shards: 1, Configure: func(node int, cfg *server.Config) {
		log.configure(node, cfg)
		cfg.Hooks.Group = func(g *shard.Config) {
			if g.ID == tc.group {
				g.Machine = gatedMachine{g.Machine, &gates[node], 0}
			}
		}
	}})
	apply(t, c.Client(), pingPong("walk"))
	time.Sleep(time.Minute)
	stalled := c.Leader(0, tc.group)
	if !tc.leads {
		stalled = (stalled + 1) % 3
	}
	other := (stalled + 1) % 3
	wantHealthy := func(when string) {
		t.Helper()
		if survives, why := tc.behind(c, other); survives != 1 || len(why) > 0 || c.Server(stalled).Node().Stalled() != "" {
			t.Errorf("%s, the group survives %d failures, and these are behind: %v", when, survives, why)
		}
	}
	wantHealthy("while idle")

	open := gates[stalled].close()
	defer open()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if tc.group == 0 {
		_, _ = c.Client(other).ApplySpecification(ctx, pingPong("held")) // a stalled leader does not respond
	} else {
		_, _ = c.Client(other).Init(ctx, "walk", "held")
	}
	time.Sleep(5 * time.Second)
	wantHealthy("after five seconds")

	time.Sleep(time.Minute)
	for ask := range 3 {
		survives, why := tc.behind(c, ask)
		if survives != 0 || len(why) != 1 || !strings.Contains(why[stalled], "applied nothing") {
			t.Errorf("n%d says that the group survives %d failures, and that these are behind: %v", ask, survives, why)
		}
	}
	if got := c.Leader(other, tc.group); got == stalled {
		t.Error("the stalled replica leads")
	}
	if got := c.Server(stalled).Node().Stalled(); !strings.Contains(got, tc.name) {
		t.Errorf("the node says %q", got)
	}
	for _, node := range c.Status(other).GetNodes() {
		if strings.Contains(fmt.Sprint(node.GetAlarms()), "applies no entries") {
			t.Errorf("%s reports the stall a second time: %q", node.GetName(), node.GetAlarms())
		}
	}
	mustInit(t, c.Client(other), "walk", "meanwhile")

	open()
	time.Sleep(time.Minute)
	wantHealthy("after the release")
	for _, line := range []string{`"the replica is behind"`, `"the replica applies entries again"`} {
		if got := strings.Count(log.text(), line); got != 1 {
			t.Errorf("the log has %s %d times", line, got)
		}
	}
	if want := fmt.Sprintf(`of=%q why="it has applied nothing`, tc.name); !log.has(want) {
		t.Errorf("the log lacks %s", want)
	}
}
