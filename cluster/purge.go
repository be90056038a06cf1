package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/sys/signal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard/store"
)

const (
	// purgeEvery is how often a node looks whether its replicas have erased something.
	purgeEvery = time.Second
	// purgeDelay is how long a purge waits for the end of a series of erasures, and after a failure.
	purgeDelay = 10 * time.Second
)

// purger removes from the files of a node what its replicas have erased. It stores nothing: the marks are part of the
// replicated state, and after a start the node checks its files once. So a node that was down catches up by itself.
type purger struct {
	node *Node

	mu sync.Mutex // guards the fields below
	// purged has the marks up to which the files are clean, for the replicas that the node had at the last purge.
	purged map[uint32]replicaMark
	failed error
}

// replicaMark is how far a replica has erased. It is zero for a replica that is not open.
type replicaMark struct {
	machine.ErasureMark
	group group
}

// marks returns the marks of all replicas on the disk.
func (p *purger) marks() (map[uint32]replicaMark, error) {
	ids, err := p.node.cfg.Store.Groups()
	marks := map[uint32]replicaMark{}
	for _, id := range ids {
		marks[id] = replicaMark{}
	}
	maps.Copy(marks, p.openMarks())
	return marks, err
}

func (p *purger) openMarks() map[uint32]replicaMark {
	n := p.node
	replicas, refused := n.replicas.list()
	marks := map[uint32]replicaMark{}
	for id := range refused {
		marks[id] = replicaMark{}
	}
	marks[store.CatalogGroup] = replicaMark{n.catalog.machine.Erased(), n.catalog.group}
	for id, r := range replicas {
		marks[id] = replicaMark{r.machine.Erased(), r.group}
	}
	return marks
}

func (p *purger) run(ctx context.Context) {
	if p.node.catalog.awaitErasure(ctx, 1) != nil {
		return
	}
	var before map[uint32]replicaMark
	for idle := time.Now(); signal.Sleep(ctx, purgeEvery) == nil; {
		marks := p.openMarks()
		settled := maps.Equal(marks, before)
		before = marks
		if purged, _ := p.last(); !maps.Equal(marks, purged) {
			if !settled && time.Since(idle) < purgeDelay {
				continue
			}
			err := p.purge(ctx)
			p.mu.Lock()
			p.failed = err
			p.mu.Unlock()
			if err != nil && ctx.Err() == nil {
				p.node.log.Warn("could not remove erased instances from all files yet; the node tries again", "error", err)
				_ = signal.Sleep(ctx, purgeDelay) // the loop ends with ctx
			}
		}
		idle = time.Now()
	}
}

func (p *purger) last() (map[uint32]replicaMark, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.purged, p.failed
}

// purge cleans the files of all replicas. One that fails does not hold up the others.
func (p *purger) purge(ctx context.Context) error {
	marks, err := p.marks()
	if err = cmp.Or(err, p.node.space.Stopped()); err != nil {
		return err
	}
	before, _ := p.last()
	var errs []error
	fail := func(id uint32, err error) {
		marks[id], errs = before[id], append(errs, fmt.Errorf("clean the files of group %d: %w", id, err))
	}
	var jobs []*cleaning
	for _, id := range slices.Sorted(maps.Keys(marks)) {
		if m := marks[id]; m.Index == 0 || m == before[id] {
			continue
		} else if job := p.node.replicas.cleaningOf(id); job == nil || group(job.group) != m.group {
			fail(id, errors.New("its replica is not open"))
		} else {
			job.through, jobs = m.Index, append(jobs, job)
		}
	}
	if len(jobs) == 0 && maps.Equal(marks, before) {
		return cmp.Or(errs...)
	}
	if err := cleanFiles(ctx, p.node.cfg.Store, jobs, p.node.spaceLevel() > typesv1.SpaceLevel_SPACE_LEVEL_OK); err != nil {
		return err
	}
	for _, job := range jobs {
		if job.err != nil {
			fail(job.id, job.err)
		}
	}
	p.node.deviations.ForgetInstances()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.purged = marks
	return cmp.Or(errs...)
}

// status returns the newest erasure of which all files are free.
func (p *purger) status() *peerv1.StatusResponse {
	purged, failed := p.last()
	marks, err := p.marks()
	if err != nil {
		return &peerv1.StatusResponse{PurgeError: err.Error()}
	}
	resp := &peerv1.StatusResponse{PurgedErasure: cleanThrough(purged, marks)}
	for _, id := range slices.Sorted(maps.Keys(marks)) {
		if marks[id].group == nil && failed == nil {
			failed = fmt.Errorf("its replica of shard %d is not open: see `spex cluster status`", id)
		}
	}
	if failed != nil {
		resp.PurgeError = failed.Error()
	}
	return resp
}

// cleanThrough returns the newest erasure of which the files are free, given the marks at the last purge and now.
func cleanThrough(purged, now map[uint32]replicaMark) uint64 {
	clean := purged[store.CatalogGroup].Number
	for _, m := range purged { // the entries of a deleted replica stay until the next purge
		clean = min(clean, m.Number)
	}
	for id, m := range now {
		switch was := purged[id]; {
		case m.group != was.group || was.Number == 0: // a new replica may have received an old snapshot
			return 0
		case m.Number == was.Number && m.Index != was.Index: // a late entry has named an erased instance
			clean = min(clean, m.Number-1)
		}
	}
	return clean
}
