package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/sys/filesys"
	"github.com/spexio/spex/internal/sys/signal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	"github.com/spexio/spex/shard/store"
)

// firstMend is the pause before a node tries again to mend a replica. It doubles up to lastMend.
const firstMend, lastMend = 500 * time.Millisecond, 15 * time.Second

// damageRemedy follows the error of a replica whose state is damaged.
const damageRemedy = "the node rebuilds the replica as soon as the shard has a majority without it; " +
	"if the shard has no other replica, put the files back as they were and restart the node, or restore a backup into a new cluster"

// describeFailure returns why a replica is halted or not open, and what follows from that.
func describeFailure(err error) string {
	if errors.Is(err, diskstate.ErrDamaged) {
		return err.Error() + "; " + damageRemedy
	}
	return err.Error()
}

// mendLoop brings back the replicas that have halted, or could not be opened, because of their state on disk.
func (set *replicaSet) mendLoop(ctx context.Context) {
	pause := firstMend
	for {
		failed := set.failedStates()
		if len(failed) == 0 {
			pause = firstMend
			select {
			case <-set.stateFailed:
				continue
			case <-ctx.Done():
				return
			}
		}
		for _, id := range slices.Sorted(maps.Keys(failed)) {
			if err := set.mend(ctx, id, failed[id]); err != nil && ctx.Err() == nil && pause == lastMend {
				set.node.log.Warn("the replica of the shard cannot be rebuilt yet; the node tries again", "shard", id, "error", err)
			}
		}
		if signal.Sleep(ctx, pause) != nil {
			return
		}
		pause = min(2*pause, lastMend)
	}
}

// failedStates returns the shards that are placed here and do not run because of their state or of a shortage, each with the cause.
func (set *replicaSet) failedStates() map[uint32]error {
	replicas, failed := set.list()
	for id, r := range replicas {
		failed[id] = r.group.Status().Halted
	}
	maps.DeleteFunc(failed, func(id uint32, err error) bool {
		// retryUnfinished has the replicas that have not closed, or are half deleted.
		short := filesys.Shortage(err) && !errors.As(err, new(*unfinishedError))
		return !errors.Is(err, diskstate.ErrDamaged) && !errors.Is(err, diskstate.ErrUnavailable) && !short || !set.placedHere(id)
	})
	return failed
}

// mend opens a replica again. If its state is damaged, it first deletes the state, or the whole replica if its own log
// and snapshot do not lead back to the state.
func (set *replicaSet) mend(ctx context.Context, id uint32, cause error) error {
	if !errors.Is(cause, diskstate.ErrDamaged) {
		return set.reopenAfter(ctx, id, cause, func() error { return nil })
	}
	if !set.hasMarker(id) {
		return set.reopenAfter(ctx, id, cause, func() error {
			if set.hasMarker(id) {
				return errors.New("its log was cut meanwhile")
			}
			set.node.log.Warn("the node deletes the damaged state of the shard, and rebuilds it from its own log", "shard", id)
			return diskstate.Discard(set.node.cfg.Store.StateDir(id))
		})
	}
	lead, err := set.livesWithout(ctx, id)
	if err != nil {
		return err
	}
	// The new replica will end the leader's term. A transfer does that with a shorter pause.
	if own, err := set.termOf(id); err == nil && own >= lead.GetTerm() {
		_ = set.node.transfer(ctx, id, "")
	}
	return set.reopenAfter(ctx, id, cause, func() error { return set.forgetReplica(ctx, id) })
}

// reopenAfter closes a replica that has failed, calls change, and opens the replica again.
func (set *replicaSet) reopenAfter(ctx context.Context, id uint32, cause error, change func() error) error {
	set.moving.Lock()
	defer set.moving.Unlock()
	if set.failedStates()[id] == nil { // it was moved away or stopped meanwhile
		return nil
	}
	if err := set.closeReplica(ctx, id, cause); err != nil {
		return err
	}
	if err := change(); err != nil {
		return err
	}
	set.mu.Lock()
	delete(set.refused, id)
	set.mu.Unlock()
	set.openReplica(id)
	return nil
}

// forgetReplica deletes a closed replica that may still be a voter. The caller holds moving.
//
// The next replica knows neither the votes of this one, nor which entries it has acknowledged. That is safe because it
// begins in a later term than this one ever had. So it cannot vote twice in a term, and it follows no leader that may
// count on an acknowledgement of this one. And as a replica that has returned, it votes only when it has an entry of its
// leader's term, and with it all that was committed in the terms before (see shard.Stores.Returned).
func (set *replicaSet) forgetReplica(ctx context.Context, id uint32) error {
	term, err := set.termOf(id)
	if err != nil {
		return err
	}
	set.node.log.Warn("the node deletes its damaged replica of the shard, and rebuilds it from the other replicas", "shard", id)
	if err := set.deleteReplica(ctx, id, term+1); err != nil {
		return err
	}
	failpoint.Hit("cluster/damaged-replica-deleted")
	return nil
}

// termOf returns the term of the replica on this node.
func (set *replicaSet) termOf(id uint32) (uint64, error) {
	files, err := set.openStores(id)
	if err != nil {
		return 0, err
	}
	return files.Term()
}

// hasMarker reports whether the newest snapshot of a replica is a marker, or cannot be read.
func (set *replicaSet) hasMarker(id uint32) bool {
	files, err := set.openStores(id)
	if err != nil {
		return true
	}
	marker, err := markerOf(files)
	return err != nil || marker != ""
}

// markerOf returns the id of a shard's newest snapshot if that is a marker. Without a marker, the log and the snapshot have
// all that the state on disk has.
func markerOf(files *store.Group) (id string, err error) {
	list, err := files.Snapshots().List()
	if err != nil || len(list) == 0 || list[0].Size != int64(diskstate.MarkerBytes) {
		return "", err
	}
	return list[0].ID, nil
}

// livesWithout returns the status of a shard's leader, if the voters on other nodes are a majority that is up to date.
// Only then is the replica on this node not needed, not even for its vote.
func (set *replicaSet) livesWithout(ctx context.Context, id uint32) (*peerv1.GroupStatus, error) {
	leader, lead := set.node.asker.Leader(ctx, id)
	if lead == nil || leader == set.node.cfg.Self.GetId() {
		return nil, errors.New("no other node leads the shard")
	}
	ctx, cancel := context.WithTimeout(ctx, route.SurveyPatience)
	defer cancel()
	enough := func(said route.Replicas) bool {
		current := 0
		for _, s := range said {
			if route.TakesPart(s) && route.Follows(s, leader, lead) && s.GetLastIndex() >= lead.GetCommitIndex() {
				current++
			}
		}
		return current > len(lead.GetVoters())/2
	}
	others := slices.DeleteFunc(slices.Clone(lead.GetVoters()), func(v string) bool { return v == set.node.cfg.Self.GetId() })
	if !enough(set.node.asker.Members(ctx, id, others, enough)) {
		return nil, fmt.Errorf("fewer than %d voters on other nodes are up to date", len(lead.GetVoters())/2+1)
	}
	return lead, nil
}
