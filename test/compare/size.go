//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// sizeRow is a measurement of one filled server.
type sizeRow struct {
	name    string
	measure func(*sizeRun, context.Context, *node) error
}

// activeRow is measured first, in turns among all servers.
const activeRow = "active"

// sizeRows are in the order in which they run. The last one takes long, and runs only if it is asked for.
var sizeRows = []sizeRow{
	{"cold", (*sizeRun).cold}, {"list", (*sizeRun).list}, {"memory", (*sizeRun).memory}, {"disk", (*sizeRun).disk},
	{"restart", (*sizeRun).restart}, {"limit", (*sizeRun).limited}, {"backup", (*sizeRun).backup},
}

func sizeRowNames() []string {
	names := []string{activeRow}
	for _, r := range sizeRows {
		names = append(names, r.name)
	}
	return names
}

// sizeRun measures single servers with many orders.
type sizeRun struct {
	options
	sizes  []int
	chosen []string
	found  sizeResults
	// failures has what could not be measured.
	failures []error
}

func newSizeRun(o options) (*sizeRun, error) {
	known := sizeRowNames()
	b := &sizeRun{options: o, chosen: known[:len(known)-1], found: sizeResults{}}
	if o.rows != "" {
		b.chosen = strings.Split(o.rows, ",")
	}
	for _, name := range b.chosen {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("there is no row %q for --orders: choose from %s", name, strings.Join(known, ","))
		}
	}
	for text := range strings.SplitSeq(o.orders, ",") {
		size, err := strconv.Atoi(text)
		if err != nil || size < stuckEvery || o.load < inFlight {
			return nil, fmt.Errorf("--orders takes numbers from %d on, such as 1000000,10000000, and --load one from %d on", stuckEvery, inFlight)
		}
		b.sizes = append(b.sizes, size)
	}
	slices.Sort(b.sizes)
	b.sizes = slices.Compact(b.sizes)
	return b, nil
}

// run fills a server for each size, and measures them. A second system starts empty, and only takes the active orders.
// When a row fails, run goes on with the next.
func (b *sizeRun) run(ctx context.Context, systems []*system) error {
	var nodes []*node
	defer func() {
		for _, n := range nodes {
			n.kill()
		}
	}()
	for _, size := range b.sizes {
		n, err := systems[0].newNode(filepath.Join(b.dir, fmt.Sprint("run-", size)), size)
		if err != nil {
			return err
		}
		nodes = append(nodes, n)
		if err := b.startFilled(ctx, n); err != nil {
			return fmt.Errorf("%d orders: %w", size, err)
		}
	}
	filled := nodes
	if len(systems) > 1 && slices.Contains(b.chosen, activeRow) {
		n, err := systems[1].newNode(filepath.Join(b.dir, "beside"), 0)
		if err != nil {
			return err
		}
		nodes = append(nodes, n)
		if _, err = n.start(ctx); err == nil {
			_, err = n.api.ApplySpecification(ctx, orderSpec())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
	}
	for i := 0; i < b.turns*len(nodes) && slices.Contains(b.chosen, activeRow); i++ {
		turn := i / len(nodes)
		n := nodes[(turn+i)%len(nodes)] // another one begins each turn
		b.try(n, activeRow, b.active(ctx, n, turn))
	}
	for _, n := range filled {
		for _, r := range sizeRows {
			if slices.Contains(b.chosen, r.name) && ctx.Err() == nil && len(n.servers) > 0 {
				b.try(n, r.name, r.measure(b, ctx, n))
			}
		}
		n.kill()
	}
	return ctx.Err()
}

// startFilled starts a server on a copy of a filled directory, and checks its orders.
func (b *sizeRun) startFilled(ctx context.Context, n *node) error {
	from, err := n.filled(ctx, cmp.Or(b.keep, b.dir), n.orders)
	if err != nil {
		return err
	}
	if err := copyData(from, n.dataDir()); err != nil {
		return fmt.Errorf("--keep and --dir must be on one file system: %w", err)
	}
	instances, err := n.start(ctx)
	if err != nil {
		return err
	}
	if instances != n.orders {
		return fmt.Errorf("the server on a copy of %s has %d instances", from, instances)
	}
	return errors.Join(checkOrders(ctx, n.api, n.orders), n.awaitCalm(ctx))
}

func (b *sizeRun) try(n *node, row string, err error) {
	if err != nil {
		err = fmt.Errorf("row %s of %s with %d orders: %w", row, n.name, n.orders, err)
		b.failures = append(b.failures, err)
		logf("%v", err)
	}
}

func (b *sizeRun) note(n *node, f *figure, value float64) {
	at := sizeCell{f, n.orders}
	b.found[at] = append(b.found[at], value)
	logf("%s with %s orders: %s: %s", n.name, thousands(float64(n.orders)), f.title, threeDigits(value))
}
