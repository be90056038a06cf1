package local

import (
	"context"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/timers"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// choresEvery is the pause between two rounds of runChores.
const choresEvery = time.Second

// newTimers returns the loop that records timeouts and prunes, which is that of a server.
func (e *engine) newTimers() *timers.Timers {
	return timers.New(timers.Config{
		Due: func(now time.Time, limit int) ([]fsm.Due, time.Time) { return e.shard.DueBehind(now, limit, nil) },
		Now: e.clock, Reliable: func() bool { return true },
		Propose: func(ctx context.Context, cmds []*statev1.Command) (effect bool, err error) {
			for _, cmd := range cmds {
				value, err := e.write(ctx, cmd)
				if err != nil {
					return effect, err
				}
				effect = effect || api.TookEffect(value)
			}
			return effect, nil
		},
		Failed: func(err error) {
			if api.ErrorOf(err) != errClosed {
				e.opts.Logger.Error("could not record a timeout or prune an instance; the manager will try again", "error", err)
			}
		},
	})
}

// runChores runs the timers until the engine is closed or has failed. It also removes transitions whose acceptance has
// expired, retires old versions of specifications, and starts to judge deviations together.
func (e *engine) runChores() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	e.tasks.Go(func() { e.timers.Run(ctx) })
	for chores := time.Tick(choresEvery); ; {
		select {
		case <-chores:
			e.withdrawExpired()
			e.retireVersions()
			e.judgeTogether()
		case <-e.stop:
			return
		case <-e.broken:
			return
		}
	}
}

// clock returns the time that the next entry would get.
func (e *engine) clock() time.Time {
	return api.EntryTime(e.shard, e.opts.Now())
}
