package local

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// maxGroup and maxGroupBytes bound the commands that share one entry of the log, and
	// thus one sync to the disk. The bytes of the first command, which is mostly alone, are not measured.
	maxGroup      = 256
	maxGroupBytes = 256 << 10
	principal     = "local"
)

// job is work for the loop, the goroutine that owns the state machines. It is a command
// for the shard, or a function that needs exclusive access to them.
type job struct {
	cmd   *statev1.Command
	alone func() error
	reply chan answer // of capacity 1
}

type answer struct {
	result machine.Result
	err    error
}

// loop owns the state machines and the log. Commands that wait at the same time share one
// entry of the log, and thus one sync to the disk.
func (e *engine) loop() {
	var next *job
	for damaged := e.damaged(); ; {
		j := next
		if next = nil; j == nil {
			select {
			case j = <-e.jobs:
			case <-damaged:
				if damaged = nil; e.failed == nil {
					_ = e.fail(e.state.Err()) // later calls get the error
				}
				continue
			case <-e.stop:
				return
			}
		}
		if j.alone != nil {
			j.reply <- answer{err: j.alone()}
			continue
		}
		group, size := []*job{j}, 0
	gather:
		for len(group) < maxGroup && size < maxGroupBytes {
			select {
			case more := <-e.jobs:
				if more.alone != nil {
					next = more
					break gather
				}
				group, size = append(group, more), size+proto.Size(more.cmd)
			default:
				break gather
			}
		}
		e.commit(group)
	}
}

func (e *engine) commit(group []*job) {
	cmds := make([]*statev1.Command, len(group))
	for i, j := range group {
		cmds[i] = j.cmd
	}
	results, err := e.apply(toShard, true, cmds...)
	if err == nil {
		// settle comes before the answers, so that a caller who has an answer finds its
		// step in the model.
		e.settle(results)
	}
	for i, j := range group {
		a := answer{err: err}
		if err == nil {
			a.result = results[i]
		}
		j.reply <- a
	}
}

// apply logs commands as one entry and applies the entry; only the loop calls it. Without
// sync, the entry is certain to be on disk only after the next entry with sync. A crash
// before that may lose the entry. This does no harm: no caller waits for such an entry, and
// the engine repeats the work after the crash. An entry for the shard needs sync, since a
// checkpoint may have it at any moment.
func (e *engine) apply(to target, sync bool, cmds ...*statev1.Command) ([]machine.Result, error) {
	if e.failed != nil {
		return nil, e.failed
	}
	e.awaitRoom(e.stop)
	entry, err := proto.Marshal(&statev1.Entry{FeatureLevel: feature.Newest, TimeUnixNano: e.opts.Now().UnixNano(), Commands: cmds})
	if err != nil {
		return nil, err
	}
	index := e.index + 1
	if err := e.storage.append(index, to, entry, sync); err != nil {
		// It is unknown what the failed write left on the disk, so the engine must write
		// nothing after it.
		return nil, e.fail(fmt.Errorf("write to the log: %w", err))
	}
	e.index = index
	e.logBytes += int64(len(entry))
	results, err := e.machine(to).Apply(index, entry)
	if err != nil {
		return nil, e.fail(fmt.Errorf("apply entry %d of the log: %w", index, err))
	}
	e.verdicts.Applied(results)
	if last := (position{e.catalog.LastReport(), e.shard.LastReport()}); last != e.lastReport {
		e.lastReport = last
		e.reported.Fire()
	}
	return results, nil
}

// fail makes the engine refuse every later command.
func (e *engine) fail(err error) error {
	e.opts.Logger.Error("the in-process manager has failed: close it and open it again", "error", err)
	e.failed = &refusal.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE, Message: err.Error() + ": close the manager and open it again"}
	close(e.broken)
	return e.failed
}

// machine returns the state machine of a target.
func (e *engine) machine(to target) interface {
	Apply(index uint64, data []byte) ([]machine.Result, error)
} {
	switch {
	case to == toCatalog:
		return e.catalog
	case e.state != nil:
		return e.state
	}
	return e.shard
}

// submit hands a job to the loop and waits for its answer.
func (e *engine) submit(ctx context.Context, j *job) (machine.Result, error) {
	if err := ctx.Err(); err != nil {
		return machine.Result{}, client.GivenUp(err, true)
	}
	j.reply = make(chan answer, 1)
	select {
	case e.jobs <- j:
	case <-ctx.Done():
		return machine.Result{}, client.GivenUp(ctx.Err(), true)
	case <-e.stop:
		return machine.Result{}, errClosed
	}
	select {
	case a := <-j.reply:
		return a.result, a.err
	case <-ctx.Done():
		return machine.Result{}, client.GivenUp(ctx.Err(), false) // the loop is storing the command
	case <-e.stopped:
		select {
		case a := <-j.reply:
			return a.result, a.err
		default:
			return machine.Result{}, errClosed
		}
	}
}

// write applies a command to the shard.
func (e *engine) write(ctx context.Context, cmd *statev1.Command) (any, error) {
	cmd.Principal = principal
	res, err := e.submit(ctx, &job{cmd: cmd})
	if err == nil && res.Err != nil {
		err = res.Err
	}
	return res.Value, err
}

// alone runs f on the loop, so that nothing else changes the state machines meanwhile.
func (e *engine) alone(ctx context.Context, f func() error) error {
	_, err := e.submit(ctx, &job{alone: f})
	return err
}
