package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spexio/spex/shard/store"
)

const (
	// leaderlessEvery is how often a node checks which of its groups have a leader.
	leaderlessEvery = time.Second
	// leaderlessAfter is how long a group has no leader before the node reports it: an election takes
	// less.
	leaderlessAfter = 10 * time.Second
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

// Unopened returns which of its shards this node cannot open, for example because of a damaged file or a
// full disk, and "" if there are none. The causes are left out, since health checks need no token.
func (n *Node) Unopened() string {
	n.mu.Lock()
	ids := slices.Collect(maps.Keys(n.refused))
	n.mu.Unlock()
	if ids = slices.DeleteFunc(ids, func(id uint32) bool { return !n.placedHere(id) }); len(ids) == 0 {
		return ""
	}
	return "it cannot open " + listGroups(ids) + ": its log and `spex cluster status` say why"
}

// leaderless follows since when the groups of a node have no leader.
type leaderless struct {
	node *Node

	mu    sync.Mutex // guards since
	since map[uint32]time.Time
}

func newLeaderless(n *Node) *leaderless { return &leaderless{node: n, since: map[uint32]time.Time{}} }

func (l *leaderless) run(ctx context.Context) {
	ticker := time.NewTicker(leaderlessEvery)
	defer ticker.Stop()
	for {
		select {
		case now := <-ticker.C:
			l.look(now)
		case <-ctx.Done():
			return
		}
	}
}

func (l *leaderless) look(now time.Time) {
	without := map[uint32]time.Time{}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.node.host.Groups() {
		if _, known := g.Leader(); known {
			continue
		}
		if voters, _ := g.Members(); len(voters) == 0 {
			continue // the group does not count on this replica yet
		}
		since, before := l.since[g.ID()]
		if !before {
			since = now
		}
		without[g.ID()] = since
	}
	l.since = without
}

func (l *leaderless) describe(now time.Time) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var ids []uint32
	for id, since := range l.since {
		if now.Sub(since) >= leaderlessAfter {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return ""
	}
	return "it reaches no leader of " + listGroups(ids) + ": most nodes that vote there are down or cut off"
}

// listGroups sorts ids, and names the first of these groups.
func listGroups(ids []uint32) string {
	slices.Sort(ids)
	const most = 8
	names := make([]string, 0, most)
	for _, id := range ids[:min(len(ids), most)] {
		if id == store.CatalogGroup {
			names = append(names, "the catalog")
		} else {
			names = append(names, "shard "+strconv.FormatUint(uint64(id), 10))
		}
	}
	if more := len(ids) - most; more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	return strings.Join(names, ", ")
}
