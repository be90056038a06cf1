package shard

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// cutPatience is how long CutLog waits for the entries that must follow the cut.
const cutPatience = 10 * time.Second

// CutLog deletes the log of this replica up to an index, after a snapshot that covers it. Every replica of the group
// must call it, since followers wait for entries that the call on the leader writes. It may be repeated.
func (g *Group) CutLog(ctx context.Context, through uint64) error {
	// As after any snapshot, minTrailingLogs entries stay. A follower without them rejects an append that the leader
	// repeats, and then the leader's snapshot, if that is older than its own. See also stuck.
	end := through + minTrailingLogs
	if err := g.extendLog(ctx, end); err != nil {
		return fmt.Errorf("wait for entry %d: %w", end, err)
	}
	if !g.hasSnapshot(end) {
		if err := g.Snapshot(ctx); err != nil {
			return err
		}
	}
	if !g.hasSnapshot(end) {
		return fmt.Errorf("no readable snapshot covers entry %d", end)
	}
	return g.cfg.Stores.Logs.DeleteRange(1, through)
}

// extendLog returns when the entry at an index is applied. A leader fills the log with entries that have no effect.
func (g *Group) extendLog(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, cutPatience)
	defer cancel()
	for g.adapter.appliedIndex() < index {
		term, leading := g.Leading()
		if !leading {
			return g.WaitApplied(ctx, index)
		}
		if _, err := g.Propose(ctx, &statev1.Command{Kind: &statev1.Command_Lead{Lead: &statev1.Lead{Term: term, NodeId: g.cfg.NodeID}}}); err != nil {
			return err
		}
	}
	return nil
}

func (g *Group) hasSnapshot(index uint64) bool {
	list, err := g.cfg.Stores.Snapshots.List()
	return err == nil && len(list) > 0 && list[0].Index >= index
}

// quietAboutCuts drops the error that a leader logs before it sends a snapshot in place of entries that it has cut. An
// entry that is missing through damage has another error. It also drops the errors about a copy that only begins anew.
type quietAboutCuts struct{ hclog.Logger }

// Error implements hclog.Logger.
func (l quietAboutCuts) Error(msg string, args ...any) {
	if (msg != "failed to get log" || !slices.Contains(args, any(raft.ErrLogNotFound))) && !slices.Contains(args, any(errCopyAgain)) {
		l.Logger.Error(msg, args...)
	}
}
