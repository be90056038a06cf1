package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/models"
	"github.com/spexio/spex/internal/wire/callctx"
)

const (
	// rolloutEvery is how often a node looks for rollouts to end and for moves to continue.
	rolloutEvery = time.Second
	// sweepEvery is how often the catalog's leader looks for instances that an ended rollout has left behind, and sweepRarely how often
	// once all of them have finished.
	sweepEvery, sweepRarely = 10 * time.Second, time.Hour
	// movePrincipal is who ends rollouts and moves instances without a request.
	movePrincipal = "spex/rollout"
)

// watchedRollout is a specification that has a rollout version, open or ended.
type watchedRollout struct {
	newest catalog.SpecView
	due    time.Time
	swept  models.Swept
}

// rolloutLoop ends the rollouts that end by themselves, and moves the instances of ended ones, while this node leads the catalog.
func (c *catalogReplica) rolloutLoop(ctx context.Context) {
	var watched map[machine.SpecKey]*watchedRollout
	var seen uint64 // the revision of the agenda that watched shows
	c.whileLeading(callctx.WithPrincipal(ctx, movePrincipal), leaderWork{every: rolloutEvery, lead: func(ctx context.Context, _ uint64) (again bool) {
		if revision := c.agenda.revision(); revision != seen {
			watched, seen = c.watchRollouts(watched), revision
		}
		for _, w := range watched {
			if now := c.node.Now(); !now.Before(w.due) {
				w.due = now.Add(c.tendRollout(ctx, w, now))
			}
		}
		return false
	}})
}

// watchRollouts returns the specifications that need tendRollout, by their newest version. It keeps what known has of them.
func (c *catalogReplica) watchRollouts(known map[machine.SpecKey]*watchedRollout) map[machine.SpecKey]*watchedRollout {
	all := map[machine.SpecKey]*watchedRollout{}
	isRollout := func(v catalog.SpecView) bool { return v.Definition.GetRollout() != nil }
	for _, namespace := range c.machine.Namespaces() {
		for _, v := range c.machine.Specs(namespace) {
			endsByItself := v.Definition.GetRollout().GetFinishAfter() != nil
			if !endsByItself && (isRollout(v) || !slices.ContainsFunc(c.machine.Versions(namespace, v.Key.Name), isRollout)) {
				continue
			}
			if all[v.Key] = known[v.Key]; all[v.Key] == nil || !all[v.Key].newest.AppliedAt.Equal(v.AppliedAt) {
				// Whoever has ended a rollout moves its instances first, and counts them.
				all[v.Key] = &watchedRollout{newest: v, due: v.AppliedAt.Add(sweepEvery)}
			}
			if endsByItself {
				all[v.Key].due = time.Time{}
			}
		}
	}
	return all
}

// tendRollout does what is due for a specification, and returns how long to wait until the next call.
func (c *catalogReplica) tendRollout(ctx context.Context, w *watchedRollout, now time.Time) time.Duration {
	key, service := w.newest.Key, c.node.service()
	if w.newest.Definition.GetRollout() != nil {
		finishing, cancel := context.WithTimeout(ctx, c.node.cfg.RouteBudget)
		defer cancel()
		wait, err := service.FinishIfQuiet(finishing, w.newest, now)
		if err != nil && ctx.Err() == nil {
			c.node.log.Warn("could not end a rollout; the node will try again", "namespace", key.Namespace, "spec", key.Name, "error", err)
		}
		if err != nil {
			return sweepEvery
		} else if wait > 0 {
			return wait
		}
		c.node.log.Info("a rollout has ended by itself", "namespace", key.Namespace, "spec", key.Name)
	}
	if service.Sweep(ctx, key, &w.swept) {
		return sweepEvery
	}
	return sweepRarely
}

// laterMoves continues the moves of instances that requests had no time for. It is safe for concurrent use. If the node stops first,
// the list of deviations names the instances, and the next application of the file moves them.
type laterMoves struct {
	mu sync.Mutex
	// open has one move for each specification. The keys have no version.
	open map[machine.SpecKey]*laterMove
}

type laterMove struct {
	run func(context.Context) (done bool)
	// The move waits for some rounds after each try, twice as many each time.
	rounds, next int
}

func (l *laterMoves) add(key machine.SpecKey, run func(context.Context) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open == nil {
		l.open = map[machine.SpecKey]*laterMove{}
	}
	key.Version = 0
	l.open[key] = &laterMove{run: run, next: 1}
}

func (l *laterMoves) run(ctx context.Context) {
	const maxRounds = 60
	ctx = callctx.WithPrincipal(ctx, movePrincipal)
	ticker := time.NewTicker(rolloutEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		l.mu.Lock()
		open := maps.Clone(l.open)
		l.mu.Unlock()
		for key, m := range open {
			if m.rounds--; m.rounds > 0 {
				continue
			}
			done := m.run(ctx)
			m.rounds, m.next = m.next, min(2*m.next, maxRounds)
			l.mu.Lock()
			if done && l.open[key] == m {
				delete(l.open, key)
			}
			l.mu.Unlock()
		}
	}
}
