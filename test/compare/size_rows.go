//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"
)

// smallLimit is the memory within which a server must go on taking steps.
const smallLimit = "256MiB"

// active measures a step of new orders. Processor time counts until the server is idle again, so it includes compactions.
func (b *sizeRun) active(ctx context.Context, n *node, turn int) error {
	var sent atomic.Int64
	used, err := n.cost(ctx, fmt.Sprintf("active.%s.%d.turn%d", n.name, n.orders, turn+1), func() error { return sendOrders(ctx, n.api, b.load, &sent) })
	if err == nil {
		b.note(n, activeStep, float64(used.Microseconds())/float64(sent.Load()))
	}
	return err
}

// cold measures a step of an order that is neither in the caches of the server, nor at first in that of the machine.
func (b *sizeRun) cold(ctx context.Context, n *node) error {
	if err := n.forgetFiles(); err != nil {
		return err
	}
	var sent atomic.Int64
	used, err := n.cost(ctx, fmt.Sprint("cold.", n.orders), func() error { return sendLateSteps(ctx, n.api, min(4*b.load, n.orders), n.orders, &sent) })
	if err == nil {
		b.note(n, coldStep, float64(used.Microseconds())/float64(sent.Load()))
	}
	return err
}

// consoleCalls returns what internal/server/console/assets/pages/instances.js asks for the instances in a state: the list comes first.
func consoleCalls(state string) []string {
	return []string{
		"instances?state=" + state + "&page_size=50&order=INSTANCE_ORDER_UPDATED&paged=true",
		"instances:count",
		"specifications?page_size=12&order=SPECIFICATION_ORDER_APPLIED",
	}
}

// list measures the console's page for the state of nearly all orders, for a rare one, and for one that no order is in.
func (b *sizeRun) list(ctx context.Context, n *node) error {
	var slowest time.Duration
	for state, want := range map[string]int{orderStates[orderSteps-1]: 50, orderStates[stuckSteps-1]: min(50, n.orders/stuckEvery), orderStates[1]: 0} {
		if err := n.forgetFiles(); err != nil {
			return err
		}
		calls, began := consoleCalls(state), time.Now()
		err := inParallel(ctx, len(calls), func(ctx context.Context, i int) error {
			body, err := fetch(ctx, nil, http.MethodGet, "http://"+n.ports.http[0]+"/v1/namespaces/default/"+calls[i], nil)
			if err != nil || i > 0 {
				return err
			}
			var page struct{ Instances, Failures []json.RawMessage }
			if err := json.Unmarshal(body, &page); err != nil || len(page.Instances) != want || len(page.Failures) > 0 {
				return errors.Join(err, fmt.Errorf("the list of %s has %d orders instead of %d, and the failures %s", state, len(page.Instances), want, page.Failures))
			}
			return nil
		})
		if err != nil {
			return err
		}
		slowest = max(slowest, time.Since(began))
	}
	b.note(n, listTime, slowest.Seconds())
	return nil
}

// memory notes the peak of the loads so far.
func (b *sizeRun) memory(_ context.Context, n *node) error { return b.notePeak(n, resident, n) }

// notePeak notes the peak of a server's memory in the column of n.
func (b *sizeRun) notePeak(n *node, f *figure, of *node) error {
	peak, err := peakResident(of.servers[0].Pid())
	if err == nil {
		b.note(n, f, peak)
	}
	return err
}

// disk divides the whole data directory by the orders. That includes the Raft logs and the reserve, which do not grow with the orders.
func (b *sizeRun) disk(ctx context.Context, n *node) error {
	instances, err := n.count(ctx)
	if err != nil {
		return err
	}
	used, stores, err := n.diskUsed()
	if err == nil {
		b.note(n, diskEach, used/float64(instances))
		b.note(n, storeEach, stores/float64(instances))
		b.note(n, storeAll, stores/float64(instances)*float64(n.orders)/1e9)
	}
	return err
}

// restart kills the server under load. The turns have loads of different lengths, since the log behind the last
// checkpoint decides.
func (b *sizeRun) restart(ctx context.Context, n *node) error {
	for turn := range b.turns {
		before, err := n.count(ctx)
		if err != nil {
			return err
		}
		var sent atomic.Int64
		ended, api := make(chan error, 1), n.api
		go func() { ended <- sendOrders(ctx, api, 100*b.load, &sent) }()
		for sent.Load() < int64(b.load*orderSteps*(turn+1)/(b.turns+1)) {
			select {
			case err := <-ended:
				return errors.Join(errors.New("the load has ended before the kill"), err)
			case <-time.After(10 * time.Millisecond):
			}
		}
		n.kill()
		<-ended
		after, err := n.start(ctx)
		if err != nil {
			return err
		}
		if least := before + int(sent.Load())/orderSteps; after < least {
			return fmt.Errorf("the server has %d orders after the restart, and had at least %d", after, least)
		}
		used, err := n.used()
		if err != nil {
			return err
		}
		b.note(n, restartTime, used.Seconds())
	}
	return nil
}

// limited starts the server with little memory, and sends steps of new and of cold orders. None may be refused.
func (b *sizeRun) limited(ctx context.Context, n *node) error {
	n.kill()
	if _, err := n.start(ctx, "--memory-limit", smallLimit); err != nil {
		return err
	}
	var sent atomic.Int64
	_, err := n.cost(ctx, fmt.Sprint("limit.", n.orders), func() error {
		return errors.Join(sendOrders(ctx, n.api, b.load/2, &sent), sendLateSteps(ctx, n.api, min(b.load, n.orders), n.orders, &sent))
	})
	if err != nil {
		return err
	}
	return b.notePeak(n, limitedResident, n)
}

// backup takes a backup, verifies it, and restores it into a new server.
func (b *sizeRun) backup(ctx context.Context, n *node) (err error) {
	target := filepath.Join(n.dir, "backups")
	fresh, err := n.newNode(filepath.Join(n.dir, "restored"), 0)
	if err != nil {
		return err
	}
	defer func() { fresh.kill(); err = errors.Join(err, os.RemoveAll(target), os.RemoveAll(fresh.dir)) }()
	if _, err := fresh.start(ctx); err != nil {
		return err
	}
	var most float64
	for i, args := range [][]string{{"backup", "create", "--addr", n.ports.client[0]}, {"backup", "verify"}, {"restore", "--addr", fresh.ports.client[0]}} {
		began := time.Now()
		peak, err := runWatched(n.command(ctx, n.binary, append(args, "backups")...))
		if err != nil {
			return err
		}
		b.note(n, []*figure{backupTime, verifyTime, restoreTime}[i], time.Since(began).Seconds())
		most = max(most, peak)
	}
	b.note(n, commandResident, most)
	return b.notePeak(n, restoredResident, fresh)
}
