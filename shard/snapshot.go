package shard

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/node/diskstate"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// snapshotRetry is the pause after a first failed snapshot. The pause doubles with
	// each further failure, up to snapshotRetryMax.
	snapshotRetry    = time.Second
	snapshotRetryMax = time.Minute
	// minTrailingLogs is the least number of entries that are kept although a snapshot
	// covers them, however large the entries are.
	minTrailingLogs = diskstate.TrailingEntries
)

// Snapshot takes a snapshot now and deletes the log entries that are no longer needed. It
// does nothing if the machine has received neither an entry nor a snapshot since the
// group was opened.
func (g *Group) Snapshot(ctx context.Context) error {
	done := make(chan error, 1)
	select {
	case g.snapshots <- done:
	case <-g.ctx.Done():
		return g.closedError()
	case <-ctx.Done():
		return g.newError(typesv1.Reason_REASON_UNAVAILABLE, true, "another snapshot is being taken: %v", context.Cause(ctx))
	}
	select {
	case err := <-done:
		return err
	case <-g.ctx.Done():
		return g.closedError()
	case <-ctx.Done():
		return g.newError(typesv1.Reason_REASON_UNAVAILABLE, true, "the snapshot did not finish in time, and goes on: %v", context.Cause(ctx))
	}
}

// snapshotLoop takes a snapshot when enough log was applied since the last one, or on
// request. It does nothing while the group is idle.
func (g *Group) snapshotLoop() {
	context.AfterFunc(g.ctx, g.adapter.noteClosing)
	pause := snapshotRetry
	var retry <-chan time.Time
	for {
		var asked chan error
		select {
		case <-g.adapter.due:
			if retry != nil {
				// After a failed snapshot, the next attempt waits for the end of the
				// pause, even if more entries are applied.
				continue
			}
			if !g.adapter.snapshotDue() {
				// due was set while the last snapshot was being written. Since that
				// snapshot, too little log was applied to make another one due.
				continue
			}
		case <-retry:
		case asked = <-g.snapshots:
		case <-g.ctx.Done():
			return
		}
		retry = nil
		demanded := g.adapter.takeDemand()
		err := g.takeSnapshot()
		if asked != nil {
			asked <- err
		}
		if err == nil {
			pause = snapshotRetry
			continue
		}
		if g.ctx.Err() != nil {
			return
		}
		g.cfg.Logger.Warn("could not take a snapshot", "error", err)
		if demanded {
			g.adapter.demandSnapshot()
		}
		if g.adapter.snapshotDue() && g.adapter.haltCause() == nil {
			retry = time.After(pause)
			pause = min(2*pause, snapshotRetryMax)
		}
	}
}

func (g *Group) takeSnapshot() error {
	if g.adapter.haltCause() != nil {
		return g.haltedError(true)
	}
	full := g.adapter.marker() == nil
	if full {
		select {
		case g.cfg.turns.token <- struct{}{}:
			defer func() { <-g.cfg.turns.token }()
		case <-g.ctx.Done():
			return g.closedError()
		}
	}
	if err := g.setTrailingLogs(); err != nil {
		return err
	}
	start := g.cfg.Now()
	err := g.raft.Snapshot().Error()
	if err != nil && full && g.adapter.marker() != nil { // see untilMarkers
		err = g.raft.Snapshot().Error()
	}
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	if err != nil {
		return g.newError(typesv1.Reason_REASON_UNAVAILABLE, true, "snapshot: %v", err)
	}
	g.adapter.snapshotDone()
	g.cfg.Logger.Debug("snapshot taken", "took", g.cfg.Now().Sub(start))
	return nil
}

// setTrailingLogs sets how many entries Raft keeps although the next snapshot covers
// them, so that they take about TrailingBytes.
func (g *Group) setTrailingLogs() error {
	bytes, entries := g.adapter.sinceSnapshot()
	if g.cfg.Stores.LogSize != nil {
		bytes, entries = g.cfg.Stores.LogSize()
	}
	keep := trailingLogs(g.cfg.TrailingBytes, bytes, entries)
	if err := g.stall.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = keep }); err != nil {
		return fmt.Errorf("set how many entries group %d keeps after a snapshot: %w", g.cfg.ID, err)
	}
	return nil
}

// trailingLogs returns how many entries of the mean size fit into the budget, and at
// least minTrailingLogs.
func trailingLogs(budget, bytes int64, entries uint64) uint64 {
	if entries == 0 || bytes <= 0 {
		return minTrailingLogs
	}
	mean := max(bytes/int64(entries), 1)
	return max(uint64(budget/mean), minTrailingLogs)
}
