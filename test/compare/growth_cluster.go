//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/testkit/launch"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

// grower is a cluster whose servers start and end one by one.
type grower struct {
	*cluster
	// extra has pairs of a flag and its value for the servers, in place of the usual values.
	extra []string
	// api is nil until a server was launched.
	api *client.Client
}

// with prepares a cluster for a number of servers, and deletes it after use.
func (b *growthRun) with(ctx context.Context, s *system, servers int, use func(*grower) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c, err := s.newCluster(filepath.Join(b.dir, "data"), servers)
	g := &grower{cluster: c}
	if err == nil {
		err = use(g)
	}
	if g.api != nil {
		err = errors.Join(err, g.api.Close())
	}
	return errors.Join(err, c.stop())
}

// launch starts servers until so many run, and waits until the cluster has settled.
func (c *grower) launch(ctx context.Context, servers int) (err error) {
	for i := len(c.servers); i < servers; i++ {
		if err := c.startAt(ctx, i); err != nil {
			return err
		}
	}
	if c.api == nil {
		if c.api, err = client.Dial(ctx, client.Options{Addresses: c.ports.client[:members]}); err != nil {
			return err
		}
	}
	return c.awaitSettled(ctx)
}

// startAt starts the next server, or one that has ended.
func (c *grower) startAt(ctx context.Context, i int) error {
	known := len(c.servers)
	if err := c.startServer(ctx, i, launch.Override(c.spexArguments(i), c.extra...)); err != nil {
		return err
	}
	if i < known {
		c.servers[i], c.servers = c.servers[known], c.servers[:known]
	}
	return nil
}

// awaitSettled waits until all servers are members, every shard has a leader and its replicas, and nothing is left to move.
func (c *grower) awaitSettled(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*startPatience)
	defer cancel()
	for told := time.Now(); ; {
		why := c.unsettled(ctx)
		if why == nil {
			return nil
		}
		if time.Since(told) > 20*time.Second {
			told = time.Now()
			logf("the cluster has not settled yet: %.200s", why)
		}
		for i, s := range c.servers {
			if !s.Running() {
				return s.WithLog(fmt.Errorf("server %d has ended", i))
			}
		}
		if signal.Sleep(ctx, 250*time.Millisecond) != nil {
			return fmt.Errorf("the cluster does not settle: %w", why)
		}
	}
}

func (c *grower) unsettled(ctx context.Context) error {
	status, err := c.api.Status(ctx, false)
	if err != nil {
		return err
	}
	if len(status.GetNodes()) < len(c.servers) || slices.ContainsFunc(status.GetNodes(), func(n *spexv1.NodeStatus) bool { return !n.GetReachable() }) {
		return errors.New("a node is missing")
	}
	// The plan has nothing for a node that cannot take a replica or a leadership yet.
	shards, nodes := len(status.GetShards()), len(status.GetNodes())
	for _, n := range status.GetNodes() {
		if int(n.GetLeaders()) < shards/nodes || int(n.GetReplicas()) < shards*min(int(status.GetReplicasAsked()), nodes)/nodes {
			return fmt.Errorf("%s does not have its share", n.GetName())
		}
	}
	plan, err := c.api.Plan(ctx)
	if left := len(plan.GetSteps()) + len(plan.GetRunning()) + len(plan.GetWaiting()); err == nil && left > 0 {
		err = fmt.Errorf("the plan is not done: %v", plan)
	}
	return err
}

func (c *grower) splitTo(ctx context.Context, shards uint32) error {
	if _, err := c.api.SetShards(ctx, shards, false); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*startPatience)
	defer cancel()
	return c.api.AwaitShards(ctx, func(*spexv1.ShardLayout) {})
}

// probes are instances in equal ranges of the slots. Their calls are those of a default client, with its retries. One
// that fails is an error.
type probes struct {
	api *client.Client
	ids []string
}

// probePause is the time between two calls of a probe.
const probePause = 20 * time.Millisecond

func newProbes(ctx context.Context, api *client.Client, ranges int) (*probes, error) {
	table, err := ring.NewSlotTable(ranges)
	if err != nil {
		return nil, err
	}
	p := &probes{api: api, ids: make([]string, ranges)}
	for n := 0; slices.Contains(p.ids, ""); n++ {
		id := fmt.Sprint("probe-", n)
		p.ids[table.ShardOf("default", id)-1] = id
	}
	_, err = api.ApplySpecification(ctx, &typesv1.Specification{
		Name: "probe", FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION,
		Transitions: []*typesv1.Transition{{From: "new", Action: "tick", To: "on"}, {From: "on", Action: "tick", To: "on"}},
	})
	if err != nil {
		return nil, err
	}
	return p, inParallel(ctx, ranges, func(ctx context.Context, i int) error {
		_, err := api.Init(ctx, "probe", p.ids[i])
		return err
	})
}

func (p *probes) step(ctx context.Context, i int) error {
	_, err := p.api.Transition(ctx, p.ids[i], "tick", "on")
	return err
}

// once returns the time from the beginning of an event until each probe has taken a step after it.
func (p *probes) once(ctx context.Context, event func()) (time.Duration, error) {
	began := time.Now()
	event()
	err := inParallel(ctx, len(p.ids), p.step)
	return time.Since(began), err
}

// during lets each probe take one step after the other while work runs, and returns the longest call of each.
func (p *probes) during(ctx context.Context, work func() error) ([]time.Duration, error) {
	longest, written := make([]time.Duration, len(p.ids)), make(chan error, 1)
	working, done := context.WithCancel(ctx)
	go func() {
		written <- inParallel(ctx, len(p.ids), func(ctx context.Context, i int) error {
			for signal.Sleep(working, probePause) == nil {
				began := time.Now()
				if err := p.step(ctx, i); err != nil {
					return fmt.Errorf("a call failed: %w", err)
				}
				longest[i] = max(longest[i], time.Since(began))
			}
			return nil
		})
	}()
	err := work()
	done()
	return longest, errors.Join(err, <-written)
}
