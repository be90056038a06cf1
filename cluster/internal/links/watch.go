package links

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spexio/spex/internal/sys/panics"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// Node is all that a Watch needs of its node. The functions are called concurrently.
type Node struct {
	ID  string
	Log *slog.Logger
	// Every is the interval of the rounds, and the deadline of their calls.
	Every time.Duration
	// Peers lists the other nodes, and Name returns the name of a node for people.
	Peers func() []string
	Name  func(id string) string
	// CatalogLeader returns the leader that the node's replica of the catalog hears, or "". CatalogVoters lists the voters.
	CatalogLeader func() string
	CatalogVoters func() []string
	// LeadsShard reports whether a node probably leads a shard.
	LeadsShard func(id string) bool
	// Probe asks a peer for its links with a direct call, and Ask with an ordinary call, which may take a relay.
	Probe, Ask func(ctx context.Context, to string) (*peerv1.Links, error)
	// SetRelays sets the relays of all calls, by receiver.
	SetRelays func(map[string]string)
	// Groups lists the open groups of the node.
	Groups func() []Group
}

// Watch follows the links of a node. It is safe for concurrent use.
type Watch struct {
	node Node
	view atomic.Pointer[view]

	mu sync.Mutex // guards called
	// called has when each peer last asked for the links of this node.
	called map[string]time.Time
}

// New returns a Watch that knows of no fault.
func New(node Node) *Watch {
	w := &Watch{node: node, called: map[string]time.Time{}}
	w.view.Store(&view{self: node.ID})
	return w
}

// Run does the rounds until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	leaving := newStepDown(w)
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { leaving.run(ctx) })
	ticker := time.NewTicker(w.node.Every)
	defer ticker.Stop()
	var logged []string
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		before := w.view.Load()
		responses := w.askAll(ctx, before)
		if ctx.Err() != nil {
			return
		}
		now := before.next(responses, catalog{leader: w.node.CatalogLeader(), voters: w.node.CatalogVoters(), leadsShard: w.node.LeadsShard})
		w.node.SetRelays(now.relays())
		w.view.Store(now)
		leaving.wake.Set()
		logged = w.logAlarms(logged)
	}
}

// askAll calls each peer directly, and through its relay too if it has one.
func (w *Watch) askAll(ctx context.Context, v *view) map[string]response {
	ctx, cancel := context.WithTimeout(ctx, w.node.Every)
	defer cancel()
	ids := w.node.Peers()
	direct, relayed := make([]response, len(ids)), make([]response, len(ids))
	var calls sync.WaitGroup
	for i, id := range ids {
		calls.Go(func() {
			said, err := w.node.Probe(ctx, id)
			direct[i] = response{direct: err == nil, said: said}
		})
		if v.peers[id].relay == "" {
			continue
		}
		calls.Go(func() {
			said, err := w.node.Ask(ctx, id)
			relayed[i] = response{relayed: err == nil, said: said}
		})
	}
	calls.Wait()
	responses := make(map[string]response, len(ids))
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, id := range ids {
		r := relayed[i]
		if direct[i].direct {
			r = direct[i]
		}
		r.called = time.Since(w.called[id]) < 2*w.node.Every
		responses[id] = r
	}
	return responses
}

// Respond returns what this node tells a peer that asks for its links.
func (w *Watch) Respond(from string) *peerv1.Links {
	v := w.view.Load()
	if _, known := v.peers[from]; known {
		w.mu.Lock()
		w.called[from] = time.Now()
		w.mu.Unlock()
	}
	m := &peerv1.Links{CatalogLeader: w.node.CatalogLeader()}
	for _, id := range v.ids {
		switch p := v.peers[id]; {
		case p.direct:
			m.Direct = append(m.Direct, id)
		case p.unreached():
			m.Unreached = append(m.Unreached, id)
		}
	}
	return m
}

// MayLead reports whether this node could lead a group with these voters: it can call a majority, and a majority can call
// it. Before MayLead refuses because of unreached voters, it calls them again, since they may have just returned.
func (w *Watch) MayLead(ctx context.Context, voters []string) bool {
	v := w.view.Load()
	if v.shunned(voters) {
		return false
	}
	var unreached []string
	for _, id := range voters {
		if v.peers[id].unreached() {
			unreached = append(unreached, id)
		}
	}
	missing := len(voters)/2 + 1 - (len(voters) - len(unreached))
	if missing <= 0 || len(unreached) == 0 {
		return true
	}
	var calls panics.Group // a peer's request waits for these calls
	defer calls.Wait()
	ctx, cancel := context.WithTimeout(ctx, w.node.Every/4)
	defer cancel()
	results := make(chan bool, len(unreached))
	for _, id := range unreached {
		calls.Go(func() {
			reached := false
			defer func() { results <- reached }() // also after a panic
			_, err := w.node.Ask(ctx, id)
			reached = err == nil
		})
	}
	for range unreached {
		if <-results {
			missing--
		}
		if missing == 0 {
			return true
		}
	}
	return false
}

// CutOff returns why clients should use other nodes, and "" if they may use this node.
func (w *Watch) CutOff() string {
	v := w.view.Load()
	if v.cutRounds < provenRounds || w.node.CatalogLeader() == w.node.ID {
		return ""
	}
	leader := w.node.Name(v.cutFrom)
	if v.peers[v.cutFrom].unreached() {
		return fmt.Sprintf("it cannot call %s, which leads the catalog or a shard: check DNS, the firewalls and routes to that node's peer port", leader)
	}
	return fmt.Sprintf("%s, which leads the catalog, cannot call it: check --peer-advertise and the firewalls before its peer port", leader)
}

// InMinority says so if this node hears no leader of the catalog, and reaches fewer than half of the nodes. Otherwise it returns "".
// Unlike CutOff, it cannot tell whether the others serve or are down.
func (w *Watch) InMinority() string {
	v := w.view.Load()
	reached, nodes := 1, 1+len(v.peers)
	for _, p := range v.peers {
		if p.silent < provenRounds {
			reached++
		}
	}
	if 2*reached >= nodes || v.unledRounds < provenRounds {
		return ""
	}
	return fmt.Sprintf("it reaches only %d of %d nodes, itself included: it is cut off, or the others are down", reached, nodes)
}

// Responds reports whether a peer has responded in the last round.
func (w *Watch) Responds(id string) bool {
	p := w.view.Load().peers[id]
	return p.direct || p.relayed
}

// OnlyCalls reports whether a peer keeps calling this node, and cannot be called.
func (w *Watch) OnlyCalls(id string) bool { return w.view.Load().peers[id].oneWay >= failedRounds }

// Alarms returns the faults of this node's links, a sentence each.
func (w *Watch) Alarms() (alarms []string) {
	if why := w.CutOff(); why != "" {
		return []string{why}
	}
	v := w.view.Load()
	for _, id := range v.ids {
		var fault string
		switch p := v.peers[id]; {
		case p.relayed && p.relay != "":
			fault = fmt.Sprintf("it reaches %s only through %s", w.node.Name(id), w.node.Name(p.relay))
		case p.oneWay >= failedRounds+provenRounds:
			fault = fmt.Sprintf("%s runs and calls it, but cannot be called", w.node.Name(id))
		default:
			continue
		}
		alarms = append(alarms, fault+": check DNS, the firewalls and routes to the peer port of "+w.node.Name(id))
	}
	return alarms
}

// logAlarms logs the alarms that are new since the last round, and returns the present ones.
func (w *Watch) logAlarms(before []string) []string {
	now := w.Alarms()
	for _, alarm := range now {
		if !slices.Contains(before, alarm) {
			w.node.Log.Warn("connections between this node and others are blocked", "problem", alarm)
		}
	}
	if len(now) == 0 && len(before) > 0 {
		w.node.Log.Info("this node no longer sees blocked connections")
	}
	return now
}
