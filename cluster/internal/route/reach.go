package route

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/cluster/internal/survey"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/shard/store"
)

// These durations are in tenths of the route budget, so that an ordinary failover has
// enough time. With a budget of five seconds, a node that is cut off refuses a request
// after two seconds.
const (
	// firstProbe is how long a request waits for its answer before it probes whether this
	// node is cut off. If the last probe found the node cut off, the next request probes at
	// once.
	firstProbe = 3
	// probePatience is how long the other replicas have to answer a probe, and how long
	// a request pauses between two probes.
	probePatience = 1
	// probeHolds is how long the node counts as cut off after a probe has found it cut off.
	probeHolds = 2
)

// reach finds out whether this node is cut off from a group. If it is, requests that no
// leader can answer fail before the whole route budget has passed. reach probes only for
// requests that wait for an answer, and only while this node knows no leader of the group.
type reach struct {
	node   *Node
	router *Router

	mu     sync.Mutex // guards probes
	probes map[uint32]*probe
}

// probe is one round of questions to the replicas of a group.
type probe struct {
	// done is closed when the probe has ended. at and cut are set before that.
	done chan struct{}
	at   time.Time
	// cut states how the node is cut off. It is nil if the probe did not find the node cut
	// off.
	cut error
}

// watch calls cancel, which must end ctx, when reach finds that this node is cut off from the group. stop calls it too, waits
// for the goroutine that watch started, and returns how the node is cut off if that has ended ctx. It may be called again.
func (r *reach) watch(ctx context.Context, cancel context.CancelFunc, group uint32) (stop func() (cut error)) {
	wait := r.tenths(firstProbe)
	if r.lastCutOff(group) != nil {
		wait = 0
	}
	var cut error
	unwatch := r.node.Watch(wait, func() {
		for ctx.Err() == nil {
			if found := r.cutOff(ctx, group); found != nil && ctx.Err() == nil {
				cut = found
				cancel()
			}
			_ = signal.Sleep(ctx, r.tenths(probePatience))
		}
	})
	return func() error {
		cancel()
		unwatch()
		return cut
	}
}

func (r *reach) tenths(n int) time.Duration {
	return time.Duration(n) * r.node.Budget / 10
}

// cutOff returns why no leader of the group can answer a request of this node, or nil
// while one may. The node is cut off only if it knows no leader of the group, none of the
// replicas that answer leads, and these replicas, this node included, are not a majority
// that could elect a leader.
func (r *reach) cutOff(ctx context.Context, group uint32) error {
	if r.leaderKnown(group) {
		r.forgetProbe(group)
		return nil
	}
	if cut := r.recentCutOff(group); cut != nil {
		return cut
	}
	r.mu.Lock()
	p := r.probes[group]
	mine := p == nil || p.ended()
	if mine {
		p = &probe{done: make(chan struct{})}
		r.probes[group] = p
	}
	r.mu.Unlock()
	if mine {
		p.run(func() error { return r.findCutOff(ctx, group) })
	}
	select {
	case <-p.done:
		return p.cut
	case <-ctx.Done():
		return nil
	}
}

// run ends the probe also after a panic of find: other calls wait for the probe.
func (p *probe) run(find func() error) {
	defer close(p.done)
	p.cut = find()
	p.at = time.Now()
}

func (p *probe) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// lastCutOff returns the last probe if it found that the node is cut off.
func (r *reach) lastCutOff(group uint32) *probe {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.probes[group]; p != nil && p.ended() && p.cut != nil {
		return p
	}
	return nil
}

// recentCutOff returns the error of the last probe if that probe found the node cut off and
// ended no longer ago than probeHolds. Otherwise it returns nil.
func (r *reach) recentCutOff(group uint32) error {
	if p := r.lastCutOff(group); p != nil && time.Since(p.at) <= r.tenths(probeHolds) {
		return p.cut
	}
	return nil
}

// forgetProbe drops the result of the last probe, so that the next request that finds no
// leader waits for firstProbe before it probes.
func (r *reach) forgetProbe(group uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.probes[group]; p != nil && p.ended() {
		delete(r.probes, group)
	}
}

func (r *reach) leaderKnown(group uint32) bool {
	g, here := r.node.Group(group)
	if !here {
		return false
	}
	_, known := g.Leader()
	return known
}

// findCutOff asks the replicas whether the node is cut off. It returns nil if ctx ends first.
func (r *reach) findCutOff(ctx context.Context, group uint32) error {
	voters, name := r.voters(group)
	leader, answered := r.askReplicas(ctx, group, voters)
	if _, here := r.node.Group(group); !here && 2*answered <= len(voters) {
		// Too few replicas answered, so this node seems to be cut off. A replica of the group
		// on this node would confirm that, because it would know no leader either. This node
		// has none, and the others may only have been slow for a moment, so ask them a second
		// time.
		leader, answered = r.askReplicas(ctx, group, voters)
	}
	if len(voters) == 0 || leader != "" || ctx.Err() != nil || 2*answered > len(voters) {
		return nil
	}
	own := ""
	if slices.Contains(voters, r.node.ID) {
		own = ", its own included"
	}
	return fmt.Errorf("this node is cut off: of the %d replicas of %s, it reaches %d%s, which is not a majority", len(voters), name, answered, own)
}

// successor waits until a node other than the one asked leads the group, and returns this new
// leader. It learns of the new leader from a hint whose term is later than heard, or from the answer of the new leader
// itself. It returns "" if ctx ends first. Without a replica of the group, a router has no
// other way to learn that the former leader hangs or was cut off.
func (r *reach) successor(ctx context.Context, group uint32, asked string, heard uint64) string {
	for waited := usualAnswer; ; waited = 0 {
		if leader := r.router.awaitLeader(ctx, group, asked, heard, r.tenths(probePatience)-waited); leader != "" || ctx.Err() != nil {
			return leader
		}
		voters, _ := r.voters(group)
		if leader, _ := r.askReplicas(ctx, group, voters); leader != "" && leader != asked {
			return leader
		}
	}
}

// askReplicas asks all replicas of a group concurrently. It returns the replica that leads,
// and how many replicas answered. If one of the replicas is on this node, it counts as an
// answer too.
func (r *reach) askReplicas(ctx context.Context, group uint32, voters []string) (leader string, answered int) {
	ctx, cancel := context.WithTimeout(ctx, r.tenths(probePatience))
	defer cancel()
	said := r.node.Asker.Members(ctx, group, voters, func(survey.Replicas) bool { return false })
	leader, _ = survey.NewestLeader(group, voters, said)
	return leader, len(said)
}

// voters returns the replicas that elect the group's leader, as far as this node knows, and
// the name of the group for messages.
func (r *reach) voters(group uint32) (ids []string, name string) {
	name = "the catalog"
	if group != store.CatalogGroup {
		name = fmt.Sprintf("shard %d", group)
	}
	placed := r.node.Catalog.Placement(group).GetReplicas()
	// A replica that is being removed may not know the voters that replaced it.
	if g, here := r.node.Group(group); here && (len(placed) == 0 || slices.Contains(placed, r.node.ID)) {
		if ids, _ = g.Members(); len(ids) > 0 {
			return ids, name
		}
	}
	return placed, name
}
