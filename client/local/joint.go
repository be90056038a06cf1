package local

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/models"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// judgeTogether starts to judge the new deviations of the catalog together with the
// earlier ones: each may be harmless alone, but not all of them together. Only one
// goroutine judges. If it is already running, judgeTogether notes that there may be more
// deviations for it.
func (e *engine) judgeTogether() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.jointly {
		e.jointlyMore = true
		return
	}
	if e.closed || !slices.ContainsFunc(e.catalog.Models(), e.hasJointTask) {
		return
	}
	e.jointly = true
	e.tasks.Go(func() {
		for more := true; more; {
			e.judgeAllTogether()
			e.mu.Lock()
			more = e.jointlyMore && !e.closed
			e.jointly, e.jointlyMore = more, false
			e.mu.Unlock()
		}
	})
}

func (e *engine) hasJointTask(m catalog.ModelStatus) bool {
	_, ok := e.catalog.JointTask(m.Key, 1)
	return ok
}

// judgeAllTogether judges all deviations that wait for a joint judgement. If the
// deviations from one model cannot be judged, judgeAllTogether continues with the other
// models, and the engine tries that model again later.
func (e *engine) judgeAllTogether() {
	for more := true; more; {
		more = false
		for _, m := range e.catalog.Models() {
			again, err := e.judgeNext(m)
			if e.checkOpen() != nil {
				return
			}
			if err != nil {
				e.opts.Logger.Error("could not judge deviations together; the manager will try again", "spec", m.Key.Name, "error", err)
			}
			more = more || again && err == nil
		}
	}
}

// judgeNext judges the next deviations from one model, and reports whether there may be
// more of them. A specification that makes the checker panic must not take down the process.
func (e *engine) judgeNext(m catalog.ModelStatus) (more bool, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("judging the deviations from version %d of %q together caused a panic: %v\n%s", m.Key.Version, m.Key.Name, p, debug.Stack())
		}
	}()
	joint := models.Joint{
		Catalog: e.catalog,
		Checker: func(v catalog.SpecView) (*model.Checker, error) { return api.Checker(e.cache, e.catalog, v) },
		Compute: func(_ context.Context, _ any, _ machine.SpecKey, f func()) error {
			f() // nothing waits for this goroutine
			return nil
		},
		Record: func(ctx context.Context, cmds []*statev1.Command) error {
			return e.alone(ctx, func() error { return e.applyEach(toCatalog, cmds) })
		},
	}
	return joint.JudgeTogether(e.running, m)
}
