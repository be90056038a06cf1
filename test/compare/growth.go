//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/procstat"
	"github.com/spexio/spex/internal/sys/signal"
)

const (
	// idleShards is the number of shards of the idle cluster. It rests for idleRest, and is then measured for idleTime.
	idleShards         = 64
	idleRest, idleTime = 6 * time.Second, 6 * time.Second
	// kills is the number of failovers in each cluster.
	kills = 3
	// sweepWatch is how long the writers go on after the splits, while the shards sweep out what they have given away.
	sweepWatch = 20 * time.Second
	// firstShards is the default number of shards of three nodes. They grow to grownNodes and grownShards.
	firstShards, grownNodes, grownShards = 6, 12, 24
)

// quickMoves shortens the waits of the placement, which are no part of any figure.
var quickMoves = []string{"--stabilise", "500ms", "--moves", "24", "--copy-rate", "0"}

// growthRun measures what a cluster costs while it rests, splits its shards and grows.
type growthRun struct {
	options
	// titles has the figures in the order in which they first came, and found their values.
	titles []string
	found  map[string][]float64
}

// growthRows are in the order in which they run.
var growthRows = []string{"idle", "split", "share"}

// compareGrowth measures the chosen rows and prints their figures. When a row fails, it goes on with the next.
func compareGrowth(ctx context.Context, o options) error {
	o.etcd = ""
	rows := strings.Split(cmp.Or(o.rows, strings.Join(growthRows, ",")), ",")
	if slices.ContainsFunc(rows, func(r string) bool { return !slices.Contains(growthRows, r) }) {
		return fmt.Errorf("with --growth, --rows takes %s", strings.Join(growthRows, ","))
	}
	sized, err := newSizeRun(options{orders: cmp.Or(o.orders, "1000,1000000"), load: o.load})
	if err != nil {
		return err
	}
	systems, err := prepare(ctx, o)
	if err != nil {
		return err
	}
	b := &growthRun{options: o, found: map[string][]float64{}}
	var errs []error
	if slices.Contains(rows, "idle") {
		errs = append(errs, b.idleTurns(ctx, systems))
	}
	for _, size := range sized.sizes {
		if slices.Contains(rows, "split") {
			errs = append(errs, b.split(ctx, systems[0], size))
		}
	}
	if slices.Contains(rows, "share") {
		errs = append(errs, b.share(ctx, systems[0]))
	}
	lines := [][]string{{"figure", "median (lowest to highest)", "values"}}
	for _, title := range b.titles {
		lines = append(lines, []string{title, spread(b.found[title], threeDigits), fmt.Sprint(len(b.found[title]))})
	}
	fmt.Print(markdown(lines))
	return errors.Join(errs...)
}

func (b *growthRun) note(value float64, format string, args ...any) {
	title := fmt.Sprintf(format, args...)
	if b.found[title] == nil {
		b.titles = append(b.titles, title)
	}
	b.found[title] = append(b.found[title], value)
	logf("%s: %s", title, threeDigits(value))
}

// idleTurns measures idle clusters of all systems in turns, and the failover from that state.
func (b *growthRun) idleTurns(ctx context.Context, systems []*system) error {
	for turn := range b.turns {
		used := make([]float64, len(systems))
		for k := range systems {
			i := (turn + k) % len(systems) // another system begins each turn
			err := b.with(ctx, systems[i], members, func(c *grower) (err error) {
				used[i], err = b.idle(ctx, c)
				return err
			})
			if err != nil {
				return fmt.Errorf("row idle of %s: %w", systems[i].name, err)
			}
		}
		if len(used) > 1 {
			b.note(used[0]/used[1], "idle node, %s / %s", systems[0].name, systems[1].name)
		}
	}
	return nil
}

func (b *growthRun) idle(ctx context.Context, c *grower) (cores float64, err error) {
	c.extra = append([]string{"--shards", fmt.Sprint(idleShards)}, quickMoves...)
	if err := c.launch(ctx, members); err != nil {
		return 0, err
	}
	p, err := newProbes(ctx, c.api, idleShards)
	if err = errors.Join(err, signal.Sleep(ctx, idleRest)); err != nil {
		return 0, err
	}
	if cores, err = c.idle(ctx, idleTime); err != nil {
		return 0, err
	}
	b.note(100*cores/members, "idle node with %d shards, %% of a core: %s", idleShards, c.name)
	return cores, b.failovers(ctx, c, p, fmt.Sprintf("failover of %d idle shards, ms: %s", idleShards, c.name))
}

// failovers kills one server after the other, and notes the time until every probe has taken a step.
func (b *growthRun) failovers(ctx context.Context, c *grower, p *probes, title string) error {
	for i := range kills {
		pause, err := p.once(ctx, func() { c.servers[i].Kill() })
		if err != nil {
			return err
		}
		b.note(millis(pause), "%s", title)
		if err := errors.Join(c.startAt(ctx, i), c.awaitSettled(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// split doubles the shards of three servers with a number of orders, and compares the pauses with failovers.
func (b *growthRun) split(ctx context.Context, s *system, orders int) error {
	name := thousands(float64(orders)) + " orders"
	err := b.with(ctx, s, members, func(c *grower) error {
		if err := b.replicate(ctx, c, orders); err != nil {
			return err
		}
		p, err := newProbes(ctx, c.api, 2*firstShards)
		if err != nil {
			return err
		}
		usual, err := p.during(ctx, func() error { return signal.Sleep(ctx, b.duration) })
		if err != nil {
			return err
		}
		if err := b.failovers(ctx, c, p, name+": failover, ms"); err != nil {
			return err
		}
		began := time.Now()
		pauses, err := p.during(ctx, func() error { return c.splitTo(ctx, 2*firstShards) })
		if err != nil {
			return err
		}
		b.note(time.Since(began).Seconds(), "%s: %d splits, s", name, firstShards)
		later, err := p.during(ctx, func() error { return signal.Sleep(ctx, sweepWatch) })
		if err != nil {
			return err
		}
		for i := range pauses {
			b.note(millis(usual[i]), "%s: longest call of each writer without a split, ms", name)
			b.note(millis(pauses[i]), "%s: longest call of each writer during the splits, ms", name)
			b.note(millis(later[i]), "%s: longest call of each writer in the %v after them, ms", name, sweepWatch)
		}
		return errors.Join(c.awaitSettled(ctx), checkOrders(ctx, c.api, orders))
	})
	if err != nil {
		return fmt.Errorf("row split with %s: %w", name, err)
	}
	return nil
}

// replicate starts a server on a filled directory, and two more that get its shards.
func (b *growthRun) replicate(ctx context.Context, c *grower, orders int) error {
	from, err := c.filled(ctx, cmp.Or(b.keep, b.dir), orders)
	if err != nil {
		return err
	}
	if err := copyData(from, filepath.Join(c.dir, "0")); err != nil {
		return fmt.Errorf("--keep and --dir must be on one file system: %w", err)
	}
	c.extra = append([]string{"--expect", "0"}, quickMoves...)
	if err := c.launch(ctx, 1); err != nil {
		return err
	}
	if _, err := c.api.SetPlacement(ctx, client.PlacementChange{Replicas: new(uint32(members))}); err != nil {
		return err
	}
	if err := c.launch(ctx, members); err != nil {
		return err
	}
	// The new replicas have followed the log, and the orders are not in it.
	c.kill()
	for i := 1; i < members; i++ {
		for shard := range uint32(firstShards) {
			to := storeDir(filepath.Join(c.dir, fmt.Sprint(i)), shard+1)
			if err := errors.Join(os.RemoveAll(to), copyData(storeDir(filepath.Join(c.dir, "0"), shard+1), to)); err != nil {
				return err
			}
		}
	}
	if err := c.launch(ctx, members); err != nil {
		return err
	}
	return checkOrders(ctx, c.api, orders)
}

// share grows a default cluster, first by nodes and then by shards, while the probes write.
func (b *growthRun) share(ctx context.Context, s *system) error {
	err := b.with(ctx, s, grownNodes, func(c *grower) error {
		c.extra = append([]string{"--expect", fmt.Sprint(members)}, quickMoves...)
		if err := c.launch(ctx, members); err != nil {
			return err
		}
		p, err := newProbes(ctx, c.api, grownShards)
		if err != nil {
			return err
		}
		for _, stage := range []struct {
			shards int
			reach  func() error
		}{
			{firstShards, func() error { return c.launch(ctx, grownNodes) }},
			{grownShards, func() error { return errors.Join(c.splitTo(ctx, grownShards), c.awaitSettled(ctx)) }},
		} {
			if _, err := p.during(ctx, stage.reach); err != nil {
				return err
			}
			for range b.turns {
				share, err := c.busiest(ctx, b.duration)
				if err != nil {
					return err
				}
				b.note(100*share, "busiest of %d nodes with %d shards, %% of the processor time", grownNodes, stage.shards)
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("row share: %w", err)
	}
	return nil
}

// busiest returns the largest part that one server has of the processor time of all, under a load.
func (c *grower) busiest(ctx context.Context, duration time.Duration) (float64, error) {
	used := make([]time.Duration, len(c.servers))
	read := func() error { // the second call leaves the differences
		for i, s := range c.servers {
			now, err := procstat.ProcessorTime(s.Pid())
			if err != nil {
				return err
			}
			used[i] = now - used[i]
		}
		return nil
	}
	if err := read(); err != nil {
		return 0, err
	}
	result, err := c.bench(ctx, c.client, c.ports.client, "--concurrency", "256", "--duration", duration.String())
	if err = errors.Join(err, read()); err != nil {
		return 0, err
	}
	if result.Errors > 0 {
		return 0, fmt.Errorf("%d calls of the load failed", result.Errors)
	}
	var all time.Duration
	for _, d := range used {
		all += d
	}
	return float64(slices.Max(used)) / float64(all), nil
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
