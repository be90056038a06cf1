package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/models"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/sys/signal"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
)

const (
	// syncPause is the pause between two rounds, so that a busy shard does not send a separate
	// report for every learned step.
	syncPause = 50 * time.Millisecond
	// payloadBudgets is how many route budgets a large payload may take.
	payloadBudgets = 6
)

// follower describes this replica to the code that keeps it in step with the catalog.
func (r *replica) follower() *models.Follower {
	return &models.Follower{
		ID: r.id, Machine: r.machine, Catalog: r.node.catalog.machine, Principal: shard.SyncPrincipal,
		Propose: r.propose, Report: r.reportToCatalog, CatchUp: r.node.catalog.lease.CatchUp,
		Now: func() time.Time { return api.EntryTime(r.machine, r.group.Now()) },
		Upload: func(ctx context.Context, cmds []*statev1.Command) error {
			// The largest payloads are a hundred times as large as an entry, so they get more time.
			return r.proposeWithin(ctx, payloadBudgets*r.node.cfg.RouteBudget, cmds)
		},
	}
}

// syncLoop keeps the shard and the catalog in step while this node leads the shard: it
// compares their states and removes the differences.
func (r *replica) syncLoop(ctx context.Context) {
	agenda := &r.node.catalog.agenda
	var seen uint64 // the index of the shard at the last tick
	for idle := false; ; {
		changed := agenda.changes.Changed()
		more, err := r.syncOnce(ctx)
		if err != nil && ctx.Err() == nil {
			r.log.Info("could not bring the shard and the catalog in step yet; the node tries again", "error", err)
		}
		if ctx.Err() != nil {
			return
		}
		if !idle && signal.Sleep(ctx, syncPause) != nil {
			return
		}
		idle = false
		if more && err == nil {
			continue
		}
		select {
		case <-changed:
		case <-r.syncWake:
		case <-time.After(signal.UntilNext(time.Second)):
			// The shard's own entries can make a difference too. Time alone can only free a version that is being retired.
			applied := r.machine.Applied()
			if applied != seen || agenda.retiring() {
				r.inStep.Store(0)
			}
			seen = applied
			idle = true
		case <-ctx.Done():
			return
		}
	}
}

// syncOnce does one round of syncLoop. more reports that items are left in the outbox. A
// model that cannot be updated does not hold up the others.
func (r *replica) syncOnce(ctx context.Context) (more bool, err error) {
	if loading, err := r.followRestore(ctx); loading {
		return false, err
	}
	if err := r.followSplits(ctx); err != nil {
		return false, err
	}
	if err := errors.Join(r.announceRecovery(ctx), r.followErasures(ctx)); err != nil {
		return false, err
	}
	f := r.follower()
	more, err = f.SendOutbox(ctx)
	if err != nil {
		return false, err
	}
	// Some acknowledgements must wait until the outbox has been sent. Sending its items
	// changes the catalog, so the check below does not skip these acknowledgements.
	at := r.node.catalog.agenda.revision()
	if r.inStep.Load() == at {
		return more, nil
	}
	models := r.node.catalog.agenda.models()
	err = errors.Join(f.FollowCatalog(ctx, models), f.Acknowledge(ctx, models), f.DropRetired(ctx, models))
	if err == nil && !more {
		r.inStep.Store(at)
	}
	return more, err
}

// reportToCatalog proposes a report of the shard to the catalog.
func (r *replica) reportToCatalog(ctx context.Context, report *statev1.ReportShard) error {
	if len(report.GetItems()) == 0 && r.dividing() {
		return nil // the catalog would ignore it, and the end of the split starts another round
	}
	ctx, cancel := context.WithTimeout(ctx, r.node.cfg.RouteBudget)
	defer cancel()
	_, err := r.node.catalog.propose(ctx, &statev1.Command{Principal: shard.SyncPrincipal, Kind: &statev1.Command_ReportShard{ReportShard: report}})
	return err
}

// installation is the installation of one specification on the shard. err is set before
// done is closed.
type installation struct {
	done chan struct{}
	err  error
}

// installSpec installs a version of a specification and its model on the shard, unless the
// shard has them. Concurrent callers share one installation. It continues after their
// contexts have ended, since a large specification may take longer than their deadlines.
func (r *replica) installSpec(ctx context.Context, key machine.SpecKey) error {
	r.mu.Lock()
	i := r.installs[key]
	first := i == nil && r.ctx.Err() == nil
	if first {
		i = &installation{done: make(chan struct{})}
		r.installs[key] = i
		r.tasks.Add(1)
	}
	r.mu.Unlock()
	if i == nil {
		return unavailable("the node is stopping")
	}
	if first {
		r.node.cfg.background.do(func() {
			defer r.tasks.Done()
			if p := panics.Catch(func() { i.err = r.installSpecNow(r.ctx, key) }); p != nil {
				p.Log(r.node.log, "method", "installing a specification", "spec", key.Name, "shard", r.id)
				i.err = fmt.Errorf("the installation of the specification %q on shard %d panicked; the log of its leader has the details", key.Name, r.id)
			}
			r.mu.Lock()
			delete(r.installs, key)
			r.mu.Unlock()
			close(i.done)
		})
	}
	select {
	case <-i.done:
		return i.err
	case <-ctx.Done():
		return unavailable("the specification %q is not installed on shard %d yet: the installation continues, try again", key.Name, r.id)
	}
}

// installSpecNow runs one installation. This node's replica of the catalog may have an older
// mode of the model than the shard. The shard refuses the installation then, and
// installSpecNow refreshes the catalog and tries again.
func (r *replica) installSpecNow(ctx context.Context, key machine.SpecKey) error {
	ctx, cancel := context.WithTimeout(ctx, 2*payloadBudgets*r.node.cfg.RouteBudget)
	defer cancel()
	for attempt := 0; ; attempt++ {
		if st, ok := r.machine.Spec(key); ok && st.Installed {
			return nil
		}
		view, err := r.node.catalog.spec(ctx, key.Namespace, key.Name, key.Version)
		if err != nil {
			return err
		}
		err = r.follower().Install(ctx, view)
		// The catalog may have changed since it was read, so have syncLoop compare again.
		r.inStep.Store(0)
		r.syncWake.Set()
		switch reason := refusal.ReasonOf(err); {
		case attempt == maxUploadAttempts:
			return notApplied(inDoubt(err))
		case reason == typesv1.Reason_REASON_UPLOAD_INCOMPLETE:
		case reason == typesv1.Reason_REASON_MODEL_MODE:
			if err := r.node.catalog.refresh(ctx); err != nil {
				return err
			}
		default:
			return notApplied(inDoubt(err))
		}
	}
}

// notApplied marks the error of an installation as NotApplied for the client's request that
// needed it: that request has not begun, and an installation applies no part of it.
func notApplied(err error) error {
	e := api.ErrorOf(err)
	if e == nil {
		return err
	}
	before := *e
	before.NotApplied = true
	return &before
}
