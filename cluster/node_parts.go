package cluster

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/cluster/internal/clock"
	"github.com/spexio/spex/cluster/internal/links"
	"github.com/spexio/spex/cluster/internal/placer"
	"github.com/spexio/spex/cluster/internal/route"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	"github.com/spexio/spex/shard"
)

// This file gives each part what it needs of its node.

func (n *Node) newClock() *clock.Clock {
	return clock.New(clock.Node{
		Wall: n.cfg.Now, Log: n.log,
		Peers: func() (list []string, known bool) {
			if n.ClusterID() == "" { // the catalog's first entries need the right time too
				for _, m := range n.cfg.Members() {
					if m.Status == gossip.StatusAlive && m.ID != n.cfg.Self.GetId() {
						list = append(list, m.ID)
					}
				}
				return list, len(list) > 0
			}
			for _, node := range n.catalog.machine.Nodes() {
				if id := node.GetId(); id != n.cfg.Self.GetId() {
					list = append(list, id)
				}
			}
			return list, true
		},
		Ask: func(ctx context.Context, node string) (time.Time, error) {
			resp, err := n.cfg.Peers.Status(ctx, node, &peerv1.StatusRequest{TimeOnly: true})
			if err == nil && resp.GetTimeUnixNano() == 0 {
				err = fmt.Errorf("node %s did not report its time", node)
			}
			return time.Unix(0, resp.GetTimeUnixNano()), err
		},
	})
}

func (n *Node) newLinks() *links.Watch {
	return links.New(links.Node{
		ID: n.cfg.Self.GetId(), Log: n.log, Every: cmp.Or(n.cfg.Timing.Heartbeat, shard.LAN().Heartbeat),
		Probe: n.cfg.Probe, SetRelays: n.cfg.SetRelays,
		Ask: func(ctx context.Context, to string) (*peerv1.Links, error) {
			resp, err := n.cfg.Peers.Status(ctx, to, &peerv1.StatusRequest{TimeOnly: true})
			return resp.GetLinks(), err
		},
		Peers: func() (list []string) {
			for _, node := range n.catalog.machine.Nodes() {
				if id := node.GetId(); id != n.cfg.Self.GetId() {
					list = append(list, id)
				}
			}
			return list
		},
		Name: func(id string) string { return cmp.Or(n.nameOf(id), id) },
		CatalogLeader: func() string {
			leader, _ := n.catalog.group.Leader()
			return leader
		},
		CatalogVoters: func() []string {
			voters, _ := n.catalog.group.Members()
			return voters
		},
		LeadsShard: func(id string) bool {
			for _, p := range n.catalog.machine.Placements() {
				if n.router.LeaderOf(p.GetShard()) == id {
					return true
				}
			}
			return false
		},
		Groups: func() (list []links.Group) {
			for _, g := range n.host.Groups() {
				list = append(list, g)
			}
			return list
		},
	})
}

func (n *Node) newAsker() *route.Surveyor {
	return &route.Surveyor{
		ID: n.cfg.Self.GetId(), Catalog: n.catalog.machine,
		CatalogVoters: func() []string {
			voters, _ := n.catalog.group.Members()
			return voters
		},
		Local: func(ctx context.Context, req *peerv1.StatusRequest) *peerv1.StatusResponse {
			return n.localStatus(ctx, req.GetStateHash(), req.GetGroups()...)
		},
		Remote: func(ctx context.Context, to string, req *peerv1.StatusRequest) (*peerv1.StatusResponse, error) {
			return n.cfg.Peers.Status(ctx, to, req)
		},
	}
}

func (n *Node) newRouter() *route.Router {
	return route.New(route.Node{
		ID: n.cfg.Self.GetId(), Budget: n.cfg.RouteBudget, Catalog: n.catalog.machine, Refresh: n.catalog.refresh, Hints: n.cfg.Hints, Asker: n.asker,
		Ask: n.askPeer, Watch: n.cfg.background.watch, Jitter: n.cfg.jitter,
		Group: func(id uint32) (route.Group, bool) { return n.host.Get(id) },
		Holds: func(id uint32) bool {
			r, _ := n.replicas.get(id)
			return r != nil
		},
		Serve: func(ctx context.Context, id uint32, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
			r, err := n.replicas.get(id)
			if r == nil {
				return nil, route.NotHere(id, err)
			}
			return r.serve(ctx, req)
		},
	})
}

func (n *Node) newPlacer() *placer.Placer {
	timing := n.cfg.Placement.withDefaults()
	return placer.New(placer.Node{
		Self: n.cfg.Self, Log: n.log, Budget: n.cfg.RouteBudget, Asker: n.asker,
		Stabilise: timing.Stabilise, Concurrent: timing.Concurrent, Commit: cmp.Or(n.cfg.Timing.Commit, shard.LAN().Commit),
		Catalog: n.catalog.machine, Propose: n.catalog.proposeHere, Await: n.catalog.await,
		Leading: func() (uint64, bool) { return n.catalog.group.Leading() },
		ChangeMembership: func(ctx context.Context, to string, req *peerv1.ChangeMembershipRequest) (err error) {
			if to == n.cfg.Self.GetId() {
				_, err = n.ChangeMembership(ctx, req)
			} else {
				_, err = n.cfg.Peers.ChangeMembership(ctx, to, req)
			}
			return err
		},
	})
}

func (n *Node) newReplicaSet() *replicaSet {
	return newReplicaSet(replicaNode{
		cfg: &n.cfg, log: n.log, ctx: n.ctx, catalog: n.catalog, host: n.host, groupConfig: n.groupConfig,
		space: n.space, asker: n.asker, meter: &n.meter, transfer: n.TransferLeadership,
		clock: n.clock, judge: n.judge, queries: &n.queries, deviations: n.deviations, lists: n.lists, leads: n.leads,
	})
}

// askPeer forwards a request about a shard.
func (n *Node) askPeer(ctx context.Context, to string, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	return n.cfg.Peers.Forward(ctx, to, req)
}
