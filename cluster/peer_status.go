package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/cluster/internal/clock"
	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/sys/filesys"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	"github.com/spexio/spex/shard/store"
)

// localStatus returns the status of the given groups on this node, or of all its groups
// if none is given. Unless it hashes, it takes no lock of a shard's machine, which an entry that hangs may hold.
func (n *Node) localStatus(ctx context.Context, hash bool, groups ...uint32) *peerv1.StatusResponse {
	asked := func(id uint32) bool { return len(groups) == 0 || slices.Contains(groups, id) }
	resp := &peerv1.StatusResponse{Version: n.cfg.Version, Space: n.space.Message(), TimeUnixNano: n.cfg.Now().UnixNano(), NotReady: cmp.Or(n.NotReady(), n.CutOff()), Stopping: n.retiring.Load(), Disk: n.space.Describe(), HttpAddress: n.cfg.HTTPAddress}
	resp.RoomBytes, resp.CapacityBytes = n.space.Room()
	resp.Memory, resp.OpenFiles = n.ram.Message(), uint64(filesys.OpenFiles())
	if n.cfg.Notifier != nil {
		resp.Notifications = n.cfg.Notifier.Status()
	}
	var alarm string
	if resp.ClockOffsetNanos, alarm = n.clock.Status(); alarm != "" {
		resp.Alarms = append(resp.Alarms, alarm)
	}
	if n.cfg.Alarms != nil {
		resp.Alarms = append(resp.Alarms, n.cfg.Alarms()...)
	}
	resp.Alarms = append(resp.Alarms, storageAlarms(n.replicas.openMachines(), filesys.OpenFiles())...)
	resp.Alarms = append(resp.Alarms, n.reclaimer.alarms()...)
	resp.Alarms = append(resp.Alarms, n.links.Alarms()...)
	if asked(store.CatalogGroup) {
		_, leading := n.catalog.group.Leading()
		if alarm := n.replicas.stuckSplit(); alarm != "" && (leading || n.catalog.group.Status().Leader == "") {
			resp.Alarms = append(resp.Alarms, alarm)
		}
		if leading {
			resp.SplitWait = n.placer.SplitWait()
		}
		if leading && n.catalog.machine.CheckLoaded() != nil {
			resp.Alarms = append(resp.Alarms, "the cluster refuses programs, since a restore has not finished: run `spex restore BACKUP` again, or `spex restore --cancel`")
		}
		resp.Groups = append(resp.Groups, groupStatus(n.catalog.group, fsm.Stats{}))
	}
	replicas, refused := n.replicas.list()
	ahead := clock.LogAhead(n.catalog.machine.Time(), n.clock.Now())
	for id, r := range replicas {
		if asked(id) {
			ahead = max(ahead, clock.LogAhead(r.figures.get().time, n.clock.Now()))
		}
	}
	if ahead > 0 {
		resp.LogAheadNanos = int64(ahead)
		resp.Alarms = append(resp.Alarms, clock.LogAlarm(ahead))
	}
	for id, err := range refused {
		if asked(id) {
			resp.Groups = append(resp.Groups, &peerv1.GroupStatus{Group: id, State: route.StateRefused, Error: describeFailure(err)})
		}
	}
	for id, r := range replicas {
		if !asked(id) {
			continue
		}
		st := groupStatus(r.group, r.figures.get().stats)
		if r.state != nil {
			own, all := r.state.OwnBytes(), r.state.Bytes()
			st.StateBytes, st.UnsweptBytes = uint64(all), uint64(max(all-own, 0))
		}
		resp.Groups = append(resp.Groups, st)
	}
	if hash {
		n.addHashes(ctx, resp.Groups)
	}
	return resp
}

// viewPatience is how long a node waits for the index at which the other replicas of a busy group hash their state too.
const viewPatience = 250 * time.Millisecond

// addHashes adds the hashes of the states. It takes the views of all groups at once: the other nodes are doing the
// same. It reads whole states from disk, and ends with ctx, since a view keeps the disk from freeing space.
// A stalled replica gets no hash: its view might never come.
func (n *Node) addHashes(ctx context.Context, groups []*peerv1.GroupStatus) {
	views := make([]machine.Snapshot, len(groups))
	var taken sync.WaitGroup // no panics.Group: after a panic, a machine that was taking a view may be half changed
	for i, st := range groups {
		if g, ok := n.host.Get(st.Group); ok && st.Stalled == "" {
			taken.Go(func() { views[i] = g.CommonView(viewPatience) })
		}
	}
	taken.Wait()
	for i, st := range groups {
		if views[i] == nil {
			continue
		}
		if fsm.Undivided(views[i]) { // its hash cannot be compared
			views[i].Release()
			continue
		}
		index, sum, err := machine.HashOf(boundedView{views[i], ctx})
		views[i].Release()
		if err == nil {
			st.StateHashIndex, st.StateHash = index, sum[:]
		} else if st.Error == "" {
			st.Error = err.Error()
		}
	}
}

// boundedView is a view that is written only until ctx ends.
type boundedView struct {
	machine.Snapshot
	ctx context.Context
}

func (v boundedView) WriteTo(w io.Writer) (int64, error) {
	return v.Snapshot.WriteTo(boundedWriter{w, v.ctx})
}

type boundedWriter struct {
	w   io.Writer
	ctx context.Context
}

func (b boundedWriter) Write(p []byte) (int, error) {
	if err := b.ctx.Err(); err != nil {
		return 0, fmt.Errorf("the state is too large to be hashed in time: give the call more time: %w", err)
	}
	return b.w.Write(p)
}

func groupStatus(g group, stats fsm.Stats) *peerv1.GroupStatus {
	s := g.Status()
	st := &peerv1.GroupStatus{
		Group: s.Group, State: s.State, Term: s.Term, Leader: s.Leader, AppliedIndex: s.Applied, CommitIndex: s.Commit, LastIndex: s.Last,
		Instances: uint64(stats.Instances), Awaiting: uint64(stats.Awaiting),
		Voters: s.Voters, Nonvoters: s.Nonvoters, Leading: s.Leading, Settled: s.Settled, Activity: s.Activity, Abstains: s.Abstains,
		Stalled: s.Stalled,
	}
	for _, l := range s.Laggards {
		st.Laggards = append(st.Laggards, &peerv1.Laggard{Node: l.Node, Why: l.Why, Stuck: l.Stuck})
	}
	if s.Halted != nil {
		st.Error = describeFailure(s.Halted)
	}
	return st
}
