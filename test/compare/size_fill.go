//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	"github.com/spexio/spex/internal/storage/snapshot"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/ring"
)

// ordersADay is the pace at which the orders of a filled server have come.
const ordersADay = 1_000_000

// filled returns the data directory of a stopped server with a number of orders. It makes it below parent, unless an
// earlier run has.
//
// A few orders go through the API. Their records are multiplied under new ids, times, request ids and metadata, and take
// the place of the state of each shard, in the way of a copy from a leader.
// Such a store is as compact as after a restore. One that has grown step by step also holds records that await compaction.
func (s *system) filled(ctx context.Context, parent string, orders int) (string, error) {
	dir := filepath.Join(parent, fmt.Sprint("orders-", orders))
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	logf("filling %s", dir)
	partial := dir + ".partial"
	if err := errors.Join(os.RemoveAll(partial), os.MkdirAll(parent, 0o700)); err != nil {
		return "", err
	}
	n, err := s.newNode(partial, orders)
	if err != nil {
		return "", err
	}
	p, err := n.takePattern(ctx)
	if n.kill(); err != nil {
		return "", err
	}
	shared := pebblekv.NewShared(pebblekv.Options{CacheBytes: 64 << 20, Logger: slog.New(slog.DiscardHandler)})
	cores := make(chan struct{}, runtime.NumCPU())
	err = inParallel(ctx, len(p.shards), func(ctx context.Context, i int) error {
		cores <- struct{}{}
		defer func() { <-cores }()
		return p.fill(ctx, shared, n.dataDir(), uint32(i+1), orders)
	})
	if shared.Close(); err != nil {
		return "", err
	}
	// What the store has left to compact must not count for the first load.
	if _, err = n.start(ctx); err == nil {
		err = n.awaitCalm(ctx)
	}
	if n.kill(); err != nil {
		return "", err
	}
	return dir, errors.Join(os.Rename(n.dataDir(), dir), os.RemoveAll(partial))
}

// pattern is what a server has made of a few orders.
type pattern struct {
	// shards has the snapshot of each shard.
	shards [][]byte
	// orders has the encoded records of an order, by its number of steps.
	orders map[int][][]byte
}

// takePattern starts a new server, sends orders to each shard, and reads the shards.
func (n *node) takePattern(ctx context.Context) (*pattern, error) {
	if _, err := n.start(ctx); err != nil {
		return nil, err
	}
	if _, err := n.api.ApplySpecification(ctx, orderSpec()); err != nil {
		return nil, err
	}
	const samples = stuckEvery / 4 // the last ones, of which one waits
	err := inParallel(ctx, samples, func(ctx context.Context, i int) (err error) {
		o := orderOf(stuckEvery-1-i, stuckEvery)
		for step := 0; step < o.steps && err == nil; step++ {
			err = sendStep(ctx, n.api, o.id, step, o.random)
		}
		return err
	})
	if err = errors.Join(err, n.awaitCalm(ctx)); err != nil {
		return nil, err
	}
	status, err := n.api.Status(ctx, false)
	if err != nil {
		return nil, err
	}
	p := &pattern{orders: map[int][][]byte{}}
	for _, s := range status.GetShards() {
		var state bytes.Buffer
		if err := n.api.ReadShard(ctx, s.GetId(), func() (io.Writer, error) { state.Reset(); return &state, nil }); err != nil {
			return nil, err
		}
		if err := p.add(state.Bytes()); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (p *pattern) add(state []byte) error {
	p.shards = append(p.shards, state)
	steps := 0
	return snapshot.Read(bytes.NewReader(state), func(raw []byte) error {
		return snapshot.Decode(raw, func(r *statev1.Record) error {
			if in := r.GetInstance(); in != nil {
				steps = int(in.GetSeq())
				p.orders[steps] = nil
			}
			if ofOrder(r) {
				p.orders[steps] = append(p.orders[steps], bytes.Clone(raw))
			}
			return nil
		})
	})
}

func ofOrder(r *statev1.Record) bool {
	return r.GetInstance() != nil || r.GetHistory() != nil || r.GetWindow() != nil
}

// storeDir returns the directory with the instances of a shard.
func storeDir(dataDir string, shard uint32) string {
	return filepath.Join(dataDir, "raft", "groups", fmt.Sprintf("%04d", shard), "state", "db")
}

// fill replaces the orders in the store of a shard.
func (p *pattern) fill(ctx context.Context, shared *pebblekv.Shared, dataDir string, shard uint32, total int) error {
	store, err := shared.Open(storeDir(dataDir, shard))
	if err != nil {
		return err
	}
	machine, err := fsm.OpenShard(store, 64<<20)
	if err != nil {
		return errors.Join(err, store.Close())
	}
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		_, err := snapshot.NewView(0, func(emit func(*statev1.Record) error) error { return p.records(ctx, shard, total, emit) }).WriteTo(w)
		_ = w.CloseWithError(err)
	}()
	err = machine.Restore(r)
	_ = r.Close()
	<-written
	return errors.Join(err, machine.Store().Close())
}

// records emits the snapshot of a shard, with its share of all orders in the place of those that it has.
func (p *pattern) records(ctx context.Context, shard uint32, total int, emit func(*statev1.Record) error) error {
	var now int64
	multiplied := false
	return snapshot.Read(bytes.NewReader(p.shards[shard-1]), func(raw []byte) error {
		return snapshot.Decode(raw, func(r *statev1.Record) error {
			now = max(now, r.GetShardHeader().GetTimeUnixNano())
			switch {
			case !ofOrder(r):
				return emit(r)
			case multiplied:
				return nil
			}
			multiplied = true
			return p.multiply(ctx, shard, total, now, emit)
		})
	})
}

// multiply emits the orders of a shard.
func (p *pattern) multiply(ctx context.Context, shard uint32, total int, now int64, emit func(*statev1.Record) error) error {
	slots, err := ring.NewSlotTable(len(p.shards))
	if err != nil {
		return err
	}
	records := map[int][]*statev1.Record{}
	for steps, list := range p.orders {
		for _, raw := range list {
			if err := snapshot.Decode(raw, func(r *statev1.Record) error { records[steps] = append(records[steps], r); return nil }); err != nil {
				return err
			}
		}
	}
	for number := range total {
		o := orderOf(number, total)
		if slots.ShardOf("default", o.id) != shard {
			continue
		}
		o.overwrite(records[o.steps], now, total)
		for _, r := range records[o.steps] {
			if err := errors.Join(ctx.Err(), emit(r)); err != nil {
				return err
			}
		}
	}
	return nil
}

// overwrite makes the records of another order those of this one. It began at a random time of the shop's life, and its steps
// are between a tenth of a second and a few hours apart.
func (o order) overwrite(records []*statev1.Record, now int64, total int) {
	const day, stepsInAnEntry = int64(24 * time.Hour), 8
	in := records[0].GetInstance()
	in.Key.Id = o.id
	for i, value := range metaValues(o.random) {
		in.Meta[i].Value = value
	}
	life := int64(float64(day) * float64(total) / ordersADay)
	first := now - 2*day - life
	var steps [orderSteps]struct {
		at            int64
		request       string
		hash, inEntry uint64
	}
	at := first + o.random.Int64N(life)
	for i := range o.steps {
		s := &steps[i]
		s.at, s.request, s.hash = at, makeUUID(7, uint64(at/int64(time.Millisecond)), o.random), o.random.Uint64()
		s.inEntry = 1 + uint64(float64(at-first)/float64(day)*ordersADay*orderSteps/stepsInAnEntry)
		at += pauseOf(o.random)
	}
	in.Incarnation, in.CreatedAt, in.InitRequestId, in.InitHash = steps[0].inEntry, steps[0].at, steps[0].request, steps[0].hash
	for _, r := range records[1:] {
		for i, s := range r.GetHistory().GetSteps() {
			s.Time = steps[int(in.GetFirstKept())-1+i].at
		}
		for _, e := range r.GetWindow().GetEntries() {
			s := steps[e.GetSeq()-1]
			e.RequestId, e.Hash, e.At, e.Incarnation, e.Index = s.request, s.hash, s.at, in.GetIncarnation(), s.inEntry
		}
	}
}

func pauseOf(random *rand.Rand) int64 {
	least := int64(100*time.Millisecond) << random.IntN(17)
	return least + random.Int64N(least)
}
