package cluster

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/internal/node/shardparts"
	"github.com/spexio/spex/internal/node/states"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

// stateHole is how long a replica may take until it sends the first part of its state.
const stateHole = 10 * time.Second

// ReadState sends the state of a shard, or of the catalog, in the format of snapshots. It has everything that was
// acknowledged before the call. A caller that does not follow splits gets the shards as the cluster began with them.
func (n *Node) ReadState(ctx context.Context, req *spexv1.ReadStateRequest, send func([]byte) error) error {
	id, catalog := req.GetShard(), n.catalog.machine
	if id == store.CatalogGroup {
		if err := n.catalog.refresh(ctx); err != nil {
			return err
		}
		read := func(_ uint32, send func([]byte) error) error { return states.Write(catalog, send) }
		return shardparts.Send(id, read, send)
	}
	// A scheduled backup gets nothing. A restore that is under way reads the shards to compare them with its backup.
	if n.AwaitsRestore() && catalog.CheckLoaded() == nil {
		return n.errAwaitsRestore()
	}
	read := func(id uint32, send func([]byte) error) error { return n.readShard(ctx, id, send) }
	if req.GetOwnSlots() {
		return shardparts.Send(id, read, send)
	}
	if _, err := n.placementOf(ctx, id); err != nil {
		return err
	}
	if catalog.Origin(id) == nil {
		return shardparts.Join(id, catalog.FirstSlots(id), read, send)
	}
	return shardparts.Empty(catalog.Restored(), send)
}

// placementOf returns the placement of a shard, which may be new.
func (n *Node) placementOf(ctx context.Context, id uint32) (*statev1.ShardPlacement, error) {
	if n.catalog.machine.Placement(id) == nil {
		if err := n.catalog.refresh(ctx); err != nil {
			return nil, err
		}
	}
	if p := n.catalog.machine.Placement(id); p != nil {
		return p, nil
	}
	return nil, refusal.Errorf(invalidArgument, "there is no shard %d", id)
}

// readShard sends the snapshot of a shard. A follower that is up to date sends it if there is one, since the leader has
// more to do.
func (n *Node) readShard(ctx context.Context, id uint32, send func([]byte) error) error {
	p, err := n.placementOf(ctx, id)
	if err != nil {
		return err
	}
	target := &peerv1.Target{Group: id}
	read, err := onLeader(ctx, n, id, route.Reads, &peerv1.ReadIndexRequest{Target: target}, n.ReadIndex, n.cfg.Peers.ReadIndex)
	if err != nil {
		return err
	}
	leader, self := n.router.LeaderOf(id), n.cfg.Self.GetId()
	replicas := states.Order(p.GetReplicas(), self, leader)
	return states.Ask(ctx, replicas, stateHole, send, func(ctx context.Context, node string, send func([]byte) error) error {
		ask := &peerv1.ReadStateRequest{Target: target, Index: read.GetIndex()}
		if node == self {
			return n.PeerReadState(ctx, ask, send)
		}
		return n.cfg.Peers.ReadState(ctx, node, ask, send)
	})
}

// PeerReadState sends the state of the replica on this node, once it has applied the index of the request.
func (n *Node) PeerReadState(ctx context.Context, req *peerv1.ReadStateRequest, send func([]byte) error) error {
	r, err := n.replicas.get(req.GetTarget().GetGroup())
	if r == nil {
		return route.NotHere(req.GetTarget().GetGroup(), err)
	}
	if err := r.group.WaitApplied(ctx, req.GetIndex()); err != nil {
		return err
	}
	return states.Write(r.machine, send)
}

// RecordBackup records a complete backup in the catalog. A time from a clock that is ahead would hide that later backups fail.
func (n *Node) RecordBackup(ctx context.Context, req *spexv1.RecordBackupRequest) (*spexv1.RecordBackupResponse, error) {
	began := min(req.GetBeganAt().AsTime().UnixNano(), n.clock.Now().UnixNano())
	b := &statev1.Backup{TimeUnixNano: began, Instances: req.GetInstances(), Bytes: req.GetBytes()}
	res, err := n.catalog.propose(ctx, &statev1.Command{Kind: &statev1.Command_RecordBackup{RecordBackup: b}})
	if err != nil {
		return nil, err
	}
	return &spexv1.RecordBackupResponse{Recorded: res.Changed}, nil
}

// LastBackup returns when the last complete backup began, as far as this node knows; zero means never.
func (n *Node) LastBackup() (at time.Time) {
	if b := n.catalog.machine.LastBackup(); b != nil {
		at = time.Unix(0, b.GetTimeUnixNano())
	}
	return at
}

// AwaitsRestore reports whether the node refuses programs because of NodeConfig.AwaitRestore. It is false while the node
// has not read its catalog yet.
func (n *Node) AwaitsRestore() bool {
	return n.cfg.AwaitRestore && n.catalog.machine.Cluster().ID != "" && n.catalog.machine.Blank()
}

// Blank reports whether the cluster has had no specification so far, and no complete restore, as far as this node knows.
func (n *Node) Blank() bool { return n.catalog.machine.Blank() }

// CheckLoaded returns an error while the cluster awaits a restore, or is being restored from a backup.
func (n *Node) CheckLoaded() error {
	if err := n.catalog.machine.CheckLoaded(); err != nil || !n.cfg.AwaitRestore || !n.catalog.machine.Blank() {
		return err
	}
	if n.catalog.machine.Cluster().ID == "" {
		return unavailable("the node has not read the catalog yet: try again")
	}
	return n.errAwaitsRestore()
}

func (n *Node) errAwaitsRestore() error {
	return unavailable("the cluster waits for a restore (--await-restore): try again when `spex restore` has finished")
}

// checkNoInstances refuses to begin a restore over instances. The catalog cannot: instances outlive their specification.
func (n *Node) checkNoInstances(ctx context.Context) error {
	if err := n.catalog.refresh(ctx); err != nil || n.catalog.machine.Blank() {
		return err
	}
	status, err := n.Status(ctx, &spexv1.GetStatusRequest{})
	if err != nil {
		return err
	}
	for _, s := range status.GetShards() {
		if s.GetLeader() == "" {
			return unavailable("shard %d has no leader: see `spex cluster status`, and try again", s.GetId())
		}
		if s.GetInstances() > 0 {
			return refusal.Errorf(invalidArgument,
				"the cluster is not fresh: it has instances. Restore into a new cluster, whose servers begin with empty data directories and --await-restore")
		}
	}
	return nil
}

// Restore does a step of a restore.
func (n *Node) Restore(ctx context.Context, req *spexv1.RestoreRequest) (*spexv1.RestoreResponse, error) {
	cluster := n.catalog.machine.Cluster()
	shard, cmd, err := states.Command(cluster, req)
	if err == nil && req.GetBegin() != nil {
		err = n.checkNoInstances(ctx)
	}
	if err != nil {
		return nil, err
	}
	resp := &spexv1.RestoreResponse{}
	if shard == store.CatalogGroup {
		res, err := n.catalog.propose(ctx, cmd)
		if err == nil && req.GetBegin() != nil { // no shard splits from now on, but one may just have
			err = n.catalog.refresh(ctx)
		}
		if resp.Ranges = n.router.SlotRanges(); err == nil {
			resp.Revision = res.Version
		}
		return resp, err
	}
	resp.Ranges = n.router.SlotRanges()
	ask := &peerv1.ProposeRequest{Target: &peerv1.Target{Group: shard}, Command: cmd}
	done, err := onLeader(ctx, n, shard, route.Writes, ask, n.Propose, n.cfg.Peers.Propose)
	if err == nil && done.GetError() != nil {
		err = refusal.FromDetail(done.GetError())
	}
	return resp, err
}

// proposeRestored puts records of a backup into a shard that this node leads.
func (n *Node) proposeRestored(ctx context.Context, id uint32, cmd *statev1.Command) (*peerv1.ProposeResponse, error) {
	r, err := n.replicas.get(id)
	if r == nil || !states.Restores(cmd) {
		return nil, route.NotHere(id, err)
	}
	applied, err := r.group.Propose(ctx, proto.CloneOf(cmd))
	if err != nil {
		return nil, inDoubt(err)
	}
	resp := &peerv1.ProposeResponse{Index: applied.Index}
	if applied.Result.Err != nil {
		resp.Error = applied.Result.Err.Detail()
	}
	return resp, nil
}

// followRestore brings the shard to the restore that the catalog knows. While the restore loads, nothing else of the
// catalog concerns the shard.
func (r *replica) followRestore(ctx context.Context) (loading bool, err error) {
	want := r.node.catalog.machine.Restored()
	if want.GetRevision() > r.machine.Restored().GetRevision() {
		err = r.propose(ctx, []*statev1.Command{{Principal: shard.SyncPrincipal, Kind: &statev1.Command_FollowRestore{FollowRestore: want}}})
	}
	return err != nil || r.machine.CheckLoaded() != nil, err
}
