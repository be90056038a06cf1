package route

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

const (
	firstPause = 10 * time.Millisecond
	maxPause   = 250 * time.Millisecond
	// usualAnswer is how long a request to another node goes without a goroutine that looks out for a new leader.
	usualAnswer = 50 * time.Millisecond
	// wayBack is the time that an error gets to reach its caller.
	wayBack = 250 * time.Millisecond
)

// Router finds the leaders of groups.
type Router struct {
	node *Node
	// ranges has the result of SlotRanges, once the node has the catalog.
	ranges atomic.Pointer[[]*spexv1.SlotRange]

	mu sync.Mutex // guards the fields below
	// learned has, by group, the leader that another node named last.
	learned map[uint32]learned
	// parents has, by child, the shard that has named it.
	parents map[uint32]uint32
}

// learned is the leader that an answer named, "" if it named none, and the term of the
// newest hint before that answer. A hint of a later term takes precedence.
type learned struct {
	leader string
	term   uint64
}

// New returns the router of a node.
func New(node Node) *Router {
	return &Router{node: &node, learned: map[uint32]learned{}, parents: map[uint32]uint32{}}
}

// ShardOf returns the shard that an identifier belongs to.
func (r *Router) ShardOf(namespace, id string) (uint32, error) {
	if s := r.node.Catalog.ShardOf(int(ring.SlotOf(namespace, id))); s != 0 {
		return s, nil
	}
	return 0, unavailable("this node does not have the catalog yet: try again, or ask another node")
}

// Effect is what a request may have done if it was sent and not answered.
type Effect int

const (
	// Reads is a request that changes nothing.
	Reads Effect = iota
	// Writes is a request that may have been applied.
	Writes
	// LeadershipTransfer is a request that is not repeated if the transfer may have happened.
	// Each attempt costs the group a pause, and if one attempt has failed, the next would fail
	// too.
	LeadershipTransfer
)

// ToLeader calls f with the id of the node that probably leads the group. It calls f again,
// for another node, while the answer is that another node leads, that no node leads, or that
// the node cannot be reached. f must be safe to repeat.
//
// ToLeader gives up just before ctx ends, or when the route budget has passed. It does not wait
// for an outstanding answer then, since a node that has vanished never sends one.
func (r *Router) ToLeader(ctx context.Context, group uint32, what Effect, f func(ctx context.Context, target string) error) error {
	ctx, cancel := context.WithTimeout(ctx, r.patience(ctx))
	defer cancel()
	target, pause := "", firstPause
	certain := true // no attempt can have been applied
	var last error
	for attempt := 0; ; attempt++ {
		if target == "" {
			target = r.candidate(group, attempt)
		}
		asked, heard := target, r.node.Hints.Of(group).Term
		if target != "" {
			err := r.attempt(ctx, group, target, what, f)
			if err == nil {
				return nil
			}
			e := api.ErrorOf(err)
			if e == nil && !endedByContext(err) || e != nil && !api.RetryElsewhere(e) {
				if !certain {
					return MaybeApplied(err)
				}
				return err
			}
			if e == nil {
				e = &refusal.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE, Message: err.Error()}
			}
			certain = certain && (e.NotApplied || what == Reads)
			if what == LeadershipTransfer && !certain {
				return e
			}
			last = err
			r.recordLeader(group, e.LeaderID, heard)
			if e.LeaderID != "" && e.LeaderID != target {
				target = e.LeaderID
				if attempt < 3 {
					continue
				}
			} else {
				target = ""
			}
		}
		if ctx.Err() != nil {
			return r.exhausted(group, last, certain)
		}
		found := r.awaitLeader(ctx, group, asked, heard, pause/2+r.node.Jitter(pause/2))
		if ctx.Err() != nil {
			return r.exhausted(group, last, certain)
		}
		if pause = min(2*pause, maxPause); found != "" {
			target, pause = found, firstPause
		}
	}
}

// patience returns how long a request may look for a leader. It ends a little before ctx: a caller whose deadline has passed would
// hear neither which shard has failed, nor that nothing was applied.
func (r *Router) patience(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return r.node.Budget
	}
	left := time.Until(deadline)
	return min(r.node.Budget, left-min(left/10, wayBack))
}

// awaitLeader waits until a node other than the one asked leads the group, and returns this
// new leader. It learns of the new leader from the replica on this node, or from a hint whose
// term is later than the parameter heard. After d, or when ctx ends, awaitLeader returns "".
func (r *Router) awaitLeader(ctx context.Context, group uint32, asked string, heard uint64, d time.Duration) string {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		var changed <-chan struct{}
		hinted := r.node.Hints.Changed()
		if leader := r.laterHint(group, heard); leader != "" && leader != asked {
			return leader
		}
		if g, here := r.node.Group(group); here {
			changed = g.Changes()
			if leader, known := g.Leader(); known && leader != asked {
				return leader
			}
		}
		select {
		case <-changed:
		case <-hinted:
		case <-timer.C:
			return ""
		case <-ctx.Done():
			return ""
		}
	}
}

// attempt calls f for one target, and ends the call when the replica here sees that the
// target has lost its leadership: the answer of a leader that was cut off may never come,
// while its successor would answer at once. It does not end a leadership transfer, since
// the target answers only after it has lost its leadership.
func (r *Router) attempt(ctx context.Context, group uint32, target string, what Effect, f func(ctx context.Context, target string) error) error {
	g, here := r.node.Group(group)
	switch {
	case what == LeadershipTransfer || target == r.node.ID:
		return f(ctx, target)
	case !here:
		return r.attemptElsewhere(ctx, group, target, f)
	}
	if leader, _ := g.Leader(); leader != target {
		return f(ctx, target)
	}
	ctx, cancel := context.WithCancel(ctx)
	unwatch := r.node.Watch(usualAnswer, func() {
		defer cancel()
		for {
			changed := g.Changes()
			if leader, _ := g.Leader(); leader != target {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	})
	err := f(ctx, target)
	cancel()
	unwatch()
	return err
}

// attemptElsewhere is attempt for a group that has no replica here: it learns of the
// target's successor from hints and from the replicas on other nodes.
func (r *Router) attemptElsewhere(ctx context.Context, group uint32, target string, f func(ctx context.Context, target string) error) error {
	ctx, cancel := context.WithCancel(ctx)
	leader, heard := "", r.node.Hints.Of(group).Term
	unwatch := r.node.Watch(usualAnswer, func() {
		leader = r.successor(ctx, group, target, heard)
		cancel()
	})
	err := f(ctx, target)
	cancel()
	unwatch()
	if e := api.ErrorOf(err); leader == "" || err == nil || e != nil && !api.RetryElsewhere(e) || e == nil && !endedByContext(err) {
		return err
	}
	e := unavailable("node %s has not answered, and node %s leads now: %v", target, leader, err)
	e.NotApplied, e.LeaderID = false, leader
	return e
}

func endedByContext(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// exhausted returns the error for a request that found no leader in time. The parameter
// certain is true if no attempt can have been applied.
func (r *Router) exhausted(group uint32, last error, certain bool) error {
	e := refusal.Errorf(typesv1.Reason_REASON_NO_LEADER, "no leader of %s answered in time", ListGroups([]uint32{group}))
	e.Shard = group
	if !certain {
		e.Reason, e.NotApplied = typesv1.Reason_REASON_UNAVAILABLE, false
		e.Message += "; the request may have been applied" + api.SendAgain
	}
	if last != nil {
		e.Message += " (last: " + last.Error() + ")"
	}
	return e
}

// recordLeader stores the leader that an answer named. heard is the term of the newest hint
// from before the request.
func (r *Router) recordLeader(group uint32, leader string, heard uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.learned[group] = learned{leader, heard}
}

// laterHint returns the leader that a hint of a later term than the given one names, or "".
func (r *Router) laterHint(group uint32, term uint64) string {
	if hint := r.node.Hints.Of(group); hint.Term > term {
		return hint.Leader
	}
	return ""
}

// LeaderOf returns the leader that the replica here knows, else the one that a hint or an answer
// named, else "".
func (r *Router) LeaderOf(group uint32) string {
	if g, ok := r.node.Group(group); ok {
		if id, known := g.Leader(); known {
			return id
		}
	}
	r.mu.Lock()
	said := r.learned[group]
	r.mu.Unlock()
	return cmp.Or(r.laterHint(group, said.term), said.leader)
}

// candidate returns a node to ask: the one that LeaderOf returns, else the replicas in turn. From the fifth attempt on, every
// second attempt goes to the replicas in turn, in case that leader is wrong.
func (r *Router) candidate(group uint32, attempt int) string {
	if attempt < 4 || attempt%2 == 0 {
		if leader := r.LeaderOf(group); leader != "" {
			return leader
		}
	}
	var replicas []string
	if group == store.CatalogGroup {
		for _, n := range r.node.Catalog.Nodes() {
			replicas = append(replicas, n.GetId())
		}
	} else {
		replicas = r.replicasOf(group)
	}
	if len(replicas) == 0 {
		return ""
	}
	return replicas[attempt%len(replicas)]
}

// OnShard has the leader of a shard answer a request. The request must be one
// that may be applied twice: a read, or a write with a request id.
func (r *Router) OnShard(ctx context.Context, id uint32, req *peerv1.ForwardRequest) (resp *peerv1.ForwardResponse, err error) {
	Address(ctx, id, req)
	err = r.ToLeader(ctx, id, EffectOf(req), func(ctx context.Context, target string) (err error) {
		resp, err = r.ForwardTo(ctx, id, target, req)
		return err
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// Address adds the shard and the caller to a request.
func Address(ctx context.Context, id uint32, req *peerv1.ForwardRequest) {
	req.Target = &peerv1.Target{Group: id}
	req.Principal, req.Limits, req.Caller = callctx.Principal(ctx), api.LimitsProto(callctx.LimitsFrom(ctx)), callctx.Caller(ctx)
	req.Deferrable = callctx.Deferrable(ctx)
}

// EffectOf returns the effect of a request. An unknown request counts as a write. If it is
// in fact a read, the error may state needlessly that the request may have been applied,
// which does no harm.
func EffectOf(req *peerv1.ForwardRequest) Effect {
	switch req.GetRequest().(type) {
	case *peerv1.ForwardRequest_Get, *peerv1.ForwardRequest_History, *peerv1.ForwardRequest_List,
		*peerv1.ForwardRequest_Deviations, *peerv1.ForwardRequest_Reports, *peerv1.ForwardRequest_Models, *peerv1.ForwardRequest_Trial,
		*peerv1.ForwardRequest_Count, *peerv1.ForwardRequest_Probe:
		return Reads
	}
	if req.GetDeleteMatching().GetDryRun() {
		return Reads
	}
	return Writes
}

// ForwardTo sends a request about a shard to one node, once. That node may be this one.
func (r *Router) ForwardTo(ctx context.Context, id uint32, target string, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	if target != r.node.ID {
		failpoint.Hit("cluster/before-forward")
		resp, err := r.node.Ask(ctx, target, req)
		if err == nil {
			failpoint.Hit("cluster/forwarded-before-reply")
		}
		return resp, err
	}
	return r.node.Serve(ctx, id, req)
}

// onReplica has any replica of a shard answer a stale read: the one on this node if there
// is one that can, else the others in turn. While a split has not reached them, it waits for the leader.
func (r *Router) onReplica(ctx context.Context, id uint32, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	req.Target, req.Limits = &peerv1.Target{Group: id}, api.LimitsProto(callctx.LimitsFrom(ctx))
	last, early := NotHere(id, nil), false
	if r.node.Holds(id) {
		resp, err := r.node.Serve(ctx, id, req)
		if e := api.ErrorOf(err); e == nil || !api.RetryElsewhere(e) {
			return resp, err
		}
		last, early = err, lacksShard(err)
	}
	replicas := r.replicasOf(id)
	for i, target := range replicas {
		if target == r.node.ID {
			continue
		}
		// A node that does not answer must leave time for the next one.
		call, cancel := callctx.WithShare(ctx, 1, len(replicas)-i)
		resp, err := r.node.Ask(call, target, req)
		cancel()
		if err == nil {
			return resp, nil
		}
		if e := api.ErrorOf(err); e == nil || !api.RetryElsewhere(e) {
			return nil, err
		}
		last, early = err, early || lacksShard(err)
	}
	if early || lacksShard(last) {
		return r.OnShard(ctx, id, &peerv1.ForwardRequest{Slots: req.Slots, MayOutline: req.MayOutline, Request: req.Request})
	}
	return nil, last
}

// lacksShard reports whether a node has said that it does not have a shard, or not as the caller knows it.
func lacksShard(err error) bool {
	e := api.ErrorOf(err)
	return e != nil && e.Reason == typesv1.Reason_REASON_WRONG_TARGET && e.MovedTo == 0
}

// read has any replica of a shard answer a stale read, and the leader any other read.
func (r *Router) read(ctx context.Context, id uint32, stale bool, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	if stale {
		return r.onReplica(ctx, id, req)
	}
	if failpoint.BreaksEnabled {
		open, _ := r.node.Group(id)
		if g, ok := open.(*shard.Group); ok && shard.LedLately(g) {
			return r.node.Serve(ctx, id, req)
		}
	}
	return r.OnShard(ctx, id, req)
}

// MaybeApplied returns err for a request of which an earlier part or attempt may have been applied.
func MaybeApplied(err error) error {
	e := api.ErrorOf(err)
	if e == nil || !e.NotApplied {
		return err
	}
	open := *e
	open.NotApplied = false
	return &open
}
