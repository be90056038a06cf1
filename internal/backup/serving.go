package backup

// The catalog ends a restore, and the shards and the other nodes follow a little later.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spexio/spex/internal/sys/signal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// servingPause is the first pause between two looks at the cluster. It doubles up to longestServingPause.
	servingPause        = 5 * time.Millisecond
	longestServingPause = 500 * time.Millisecond
	// replicaPatience bounds the wait for replicas that lag. The cluster serves without them.
	replicaPatience = 30 * time.Second
)

// endRestore has the catalog end a restore, and returns the revision that the shards must come to.
func endRestore(ctx context.Context, c Cluster, end *spexv1.EndRestore) (revision uint64, err error) {
	if _, err := c.Restore(ctx, &spexv1.RestoreRequest{Step: &spexv1.RestoreRequest_End{End: end}}); err != nil {
		return 0, err
	}
	// The catalog ignores the end of a restore that is over, however that one has ended.
	h, err := catalogHeader(ctx, c)
	if err != nil {
		return 0, unconfirmed(err)
	}
	want := statev1.RestorePhase_RESTORE_PHASE_COMPLETE
	if end.GetCancel() {
		want = statev1.RestorePhase_RESTORE_PHASE_CANCELLED
	}
	got := h.GetRestore()
	if got.GetPhase() != want || got.GetRevision() != end.GetRevision()+1 {
		return 0, errors.New("another command has ended or replaced the restore meanwhile: see `spex cluster status`, and run one restore at a time")
	}
	return got.GetRevision(), nil
}

// unconfirmed returns the error for a failure after the end of a restore.
func unconfirmed(err error) error {
	return fmt.Errorf("the restore has ended, so do not repeat it, but the cluster may not serve yet (see `spex cluster status --wait`): %w", err)
}

// awaitServing waits until every shard has come to a revision of the restore, and then until the nodes that respond have caught up.
// It returns the names of the nodes that still lag after replicaPatience.
func awaitServing(ctx context.Context, c Cluster, shards int, revision uint64) (lagging []string, err error) {
	for shard := range uint32(shards) {
		follows, err := poll(ctx, quiet, func() (bool, error) { return hasRevision(ctx, c, shard+1, revision) })
		if err != nil {
			return nil, unconfirmed(err)
		}
		if !follows {
			return nil, unconfirmed(fmt.Errorf("shard %d still refuses programs after %s", shard+1, quiet))
		}
	}
	goals := indexGoals{}
	_, err = poll(ctx, replicaPatience, func() (bool, error) {
		status, err := c.Status(ctx, false)
		lagging = goals.lagging(status)
		return len(lagging) == 0, err
	})
	if err != nil {
		return nil, unconfirmed(err)
	}
	return lagging, nil
}

// poll calls done until it reports true or fails, or patience has passed. It returns the last result.
func poll(ctx context.Context, patience time.Duration, done func() (bool, error)) (bool, error) {
	began := time.Now()
	for pause := servingPause; ; pause = min(2*pause, longestServingPause) {
		ok, err := done()
		if ok || err != nil || time.Since(began) >= patience {
			return ok, err
		}
		if signal.Sleep(ctx, pause) != nil {
			return false, context.Cause(ctx)
		}
	}
}

// errReadEnough ends the reading of a state early.
var errReadEnough = errors.New("the rest of the state is not needed")

// hasRevision reports whether a shard is known to have come to a revision of the restore.
func hasRevision(ctx context.Context, c Cluster, shard uint32, revision uint64) (bool, error) {
	has := false
	err := read(ctx, c, shard, io.Discard, func(in io.Reader) error {
		return scan(in, visitor{other: func(rec *statev1.Record) error {
			h := rec.GetShardHeader()
			if h == nil {
				return nil
			}
			has = h.GetRestore().GetRevision() >= revision
			return errReadEnough
		}})
	})
	switch {
	case err == nil, errors.Is(err, errReadEnough):
		return has, nil
	case errors.Is(err, errAgain), isSilence(err):
		return false, nil
	}
	return false, fmt.Errorf("read shard %d: %w", shard, err)
}

// indexGoals has, for each group, the highest index that a replica had applied at the first look. The goals stay, since the logs of
// a cluster that serves grow all the time.
type indexGoals map[uint32]uint64

// lagging returns the names of the nodes with a working replica that has not reached its goal.
func (goals indexGoals) lagging(status *spexv1.GetStatusResponse) (nodes []string) {
	for _, group := range append([]*spexv1.ShardStatus{status.GetCatalog()}, status.GetShards()...) {
		id := group.GetId()
		if goals[id] == 0 {
			for _, r := range group.GetReplicas() {
				goals[id] = max(goals[id], r.GetAppliedIndex())
			}
		}
		for _, r := range group.GetReplicas() {
			works := r.GetError() == "" && r.GetState() != "unreachable" && r.GetState() != "missing"
			if works && r.GetAppliedIndex() < goals[id] {
				nodes = append(nodes, r.GetNodeName())
			}
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}
