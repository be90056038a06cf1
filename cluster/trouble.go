package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/cluster/internal/route"
)

const (
	// leaderlessEvery is how often a node checks which of its groups have a leader.
	leaderlessEvery = time.Second
	// leaderlessAfter is how long a group has no leader before the node reports it: an election takes
	// less.
	leaderlessAfter = 10 * time.Second
	// explainEvery is how often a node with such a group asks the other nodes for the reason.
	explainEvery = 30 * time.Second
)

// NotReady returns why this node does not serve clients, and "" if it serves.
func (n *Node) NotReady() string {
	if why := n.notReady.Load(); why != nil {
		return *why
	}
	return ""
}

func (n *Node) setNotReady(why string) {
	if why != "" && n.retiring.Load() {
		why = "it is stopping"
	}
	n.notReady.Store(&why)
}

// Trouble returns which groups of this node have had no leader for longer than an election takes,
// and "" if there are none. Such a node reaches no majority of these groups. It may be cut off, or the
// others may be down: it cannot tell.
func (n *Node) Trouble() string { return n.leaderless.describe(time.Now()) }

// CutOff returns how this node is cut off from a cluster that serves without it, and "" if it is not. It returns "" on the
// leader of the catalog, and on all nodes while the catalog has no leader.
func (n *Node) CutOff() string { return n.links.CutOff() }

// InMinority says so if this node reaches neither the catalog's leader nor half of the nodes, and returns "" otherwise.
func (n *Node) InMinority() string { return n.links.InMinority() }

// Unopened returns which of its shards this node cannot open, for example because of a damaged file or a
// full disk, and "" if there are none. The causes are left out, since health checks need no token.
func (n *Node) Unopened() string {
	_, refused := n.replicas.list()
	ids := slices.Collect(maps.Keys(refused))
	if ids = slices.DeleteFunc(ids, func(id uint32) bool { return !n.replicas.placedHere(id) }); len(ids) == 0 {
		return ""
	}
	return "it cannot open " + route.ListGroups(ids) + ": its log and `spex cluster status` say why"
}

// leaderless follows since when the groups of a node have no leader.
type leaderless struct {
	node *Node

	// logged has the reason that the log last gave for each group, and explained is when it was found. Only run uses them.
	logged    map[uint32]string
	explained time.Time

	mu    sync.Mutex // guards since
	since map[uint32]spell
}

// spell is a time without a leader. empty is set if the replica on this node knows no members: the group may not count on it yet.
type spell struct {
	since time.Time
	empty bool
}

func newLeaderless(n *Node) *leaderless {
	return &leaderless{node: n, logged: map[uint32]string{}, since: map[uint32]spell{}}
}

func (l *leaderless) run(ctx context.Context) {
	ticker := time.NewTicker(leaderlessEvery)
	defer ticker.Stop()
	for {
		select {
		case now := <-ticker.C:
			l.look(now)
			l.explain(ctx, now)
		case <-ctx.Done():
			return
		}
	}
}

func (l *leaderless) look(now time.Time) {
	without := map[uint32]spell{}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.node.host.Groups() {
		// Only the node that was elected knows that it has not committed its first entry.
		leader, known := g.Leader()
		if _, leading := g.Leading(); leading || known && leader != l.node.cfg.Self.GetId() {
			continue
		}
		voters, _ := g.Members()
		s, before := l.since[g.ID()]
		if empty := len(voters) == 0; !before || s.empty != empty {
			s = spell{now, empty}
		}
		without[g.ID()] = s
	}
	l.since = without
}

// groups returns the groups that have had no leader for longer than an election takes. With empty, that includes those whose
// replica here has nothing yet.
func (l *leaderless) groups(now time.Time, empty bool) (ids []uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, s := range l.since {
		if now.Sub(s.since) >= leaderlessAfter && (empty || !s.empty) {
			ids = append(ids, id)
		}
	}
	return ids
}

func (l *leaderless) describe(now time.Time) string {
	ids := l.groups(now, false)
	if len(ids) == 0 {
		return ""
	}
	return "it reaches no leader of " + route.ListGroups(ids) + ": most nodes that vote there are down, cut off or behind"
}

// explain logs why groups have no leader, in one line for each new reason.
func (l *leaderless) explain(ctx context.Context, now time.Time) {
	ids := l.groups(now, true)
	maps.DeleteFunc(l.logged, func(id uint32, _ string) bool { return !slices.Contains(ids, id) })
	if len(ids) == 0 || now.Sub(l.explained) < explainEvery {
		return
	}
	l.explained = now
	nodes := l.node.catalog.machine.Nodes()
	all := route.ReportsOf(nodes, l.node.asker.All(ctx, nodes, false))
	counted, byReason := l.groups(now, false), map[string][]uint32{}
	for _, id := range ids {
		why := all.About(id, l.node.catalog.machine).WhyNoLeader()
		if why == "" && slices.Contains(counted, id) {
			why = "this node does not hear the leader that other nodes have"
		}
		if why != "" && l.logged[id] != why && ctx.Err() == nil {
			l.logged[id], byReason[why] = why, append(byReason[why], id)
		}
	}
	for _, why := range slices.Sorted(maps.Keys(byReason)) {
		l.node.log.Warn("there is no leader, so requests wait or fail", "for", route.ListGroups(byReason[why]), "why", why)
	}
}
