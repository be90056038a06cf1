package shard

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// A copy of a shard that has split lacks the instances of the child. A replica that has stored the split, and not applied it,
// may be the last that holds them: it counted for the majority that committed the split, and the other disk of that majority
// may be lost. So it applies the split, which makes its replica of the child, before a copy replaces its state and its log.
// Then each replica of that majority always holds the child's data, and a majority of disks includes one of them.

// applyStoredSplits applies the log up to the last of these committed splits that it has. Raft may hand the entries over later:
// the adapter skips them, as after a start.
func (r *fsmAdapter) applyStoredSplits(logs raft.LogStore, committed []*statev1.Split) error {
	r.handing.Lock()
	defer r.handing.Unlock()
	for _, s := range slices.Backward(committed) {
		if s.GetIndex() <= r.applied {
			break
		}
		if stored, err := hasSplit(logs, s); err != nil {
			return err
		} else if stored {
			r.logger.Info("the replica applies a split from its own log before it takes a copy", "new_shard", s.GetChild(), "index", s.GetIndex())
			return r.applyAhead(logs, s.GetIndex())
		}
	}
	return nil
}

// hasSplit reports whether a log has the entry that committed a split.
//
// The copy does not name the term of that entry, but the index is enough. A leader proposes a split only when all entries
// before it are committed. If another leader replaces that entry, the empty first entry of its term takes the index. So
// no other entry with a split can be committed there.
func hasSplit(logs raft.LogStore, s *statev1.Split) (bool, error) {
	var log raft.Log
	if err := logs.GetLog(s.GetIndex(), &log); errors.Is(err, raft.ErrLogNotFound) || err == nil && log.Type != raft.LogCommand {
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("read entry %d: %w", s.GetIndex(), err)
	}
	entry := &statev1.Entry{}
	if err := proto.Unmarshal(log.Data, entry); err != nil {
		return false, fmt.Errorf("decode entry %d: %w", s.GetIndex(), err)
	}
	return slices.ContainsFunc(entry.GetCommands(), func(c *statev1.Command) bool {
		own := c.GetSplitShard() // after a recovery, the same split has other voters
		return own.GetChild() == s.GetChild() && slices.Equal(own.GetVoters(), s.GetVoters())
	}), nil
}

// applyAhead applies the log up to a committed entry, without Raft. The caller holds handing.
func (r *fsmAdapter) applyAhead(logs raft.LogStore, through uint64) error {
	// This node has just led, and Raft is about to hand over an entry whose caller must get its results.
	for range r.awaited.Range {
		return errCopyAgain
	}
	for index := max(r.applied, r.at.index) + 1; index <= through && r.haltCause() == nil; index++ {
		var log raft.Log
		if err := logs.GetLog(index, &log); err != nil {
			return fmt.Errorf("read entry %d: %w", index, err)
		}
		if log.Type == raft.LogCommand {
			r.state.AwaitRoom(r.ctx.Done())
			r.applyLocked(&log)
			r.stall.renew() // an entry of Raft may be waiting for handing, but the replica makes progress
		}
	}
	return r.haltCause()
}
