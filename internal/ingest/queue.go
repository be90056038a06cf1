package ingest

import (
	"hash/maphash"
	"slices"
	"sync"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// lanes is how many batches may be under way. The waiting steps of an instance are all in one lane: that of its hash, or a side lane.
	hashedLanes, lanes = 8, hashedLanes + sideLanes
	// MaxWaitingSteps and MaxWaitingBytes bound what lies between the oldest step that is not stored and the
	// newest. The bytes are those of the records, whose memory the steps share.
	MaxWaitingSteps, MaxWaitingBytes = 8192, 32 << 20
	// maxBatchBytes keeps a batch well below the size of a message.
	maxBatchBytes = 1 << 20
)

// tally counts steps, and the bytes of their records. It is also a place in the queue: what came before.
type tally struct{ steps, bytes int64 }

// item is a step in a lane.
type item struct {
	step   *spexv1.TransitionRequest
	place  source.Place
	at     source.Position
	before tally
	// deletion is set if its record is one, and row if that has a key.
	deletion, row bool
	// json and eventID are those of its record.
	json, eventID string
	// ready is that of its record.
	ready *source.Ready
}

// mark is to be called when the first steps steps are done.
type mark struct {
	steps  int64
	stored func()
}

// queue has the steps that wait for Spex, and knows up to where all are done. It is safe for concurrent use.
type queue struct {
	seed maphash.Seed
	// work wakes the goroutine of a lane.
	work [lanes]signal.Wake
	// advanced fires when done has grown.
	advanced signal.Broadcast

	mu sync.Mutex // guards the fields below
	// lanes has the steps in their order. They stay until their batch is done.
	lanes       [lanes][]item
	added, done tally
	marks       []mark
	sides       sides
	// confirm gets each mark that is due.
	confirm func(stored func())
}

func newQueue() *queue {
	q := &queue{seed: maphash.MakeSeed(), confirm: func(stored func()) { stored() }}
	q.sides.of = map[string]int{}
	for i := range q.work {
		q.sides.gathered[i] = signal.NewWake()
		q.work[i] = signal.NewWake()
	}
	return q
}

// confirmBy leaves it to a function to call the marks that are due.
func (q *queue) confirmBy(confirm func(stored func())) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.confirm = confirm
}

// add queues the steps of a record.
func (q *queue) add(steps []*spexv1.TransitionRequest, r *source.Record) {
	q.mu.Lock()
	defer q.mu.Unlock()
	// An outbox has gathered its rows between two polls, and waits for them.
	if last := q.added.steps + int64(len(steps)); r.Ready != nil || last-q.done.steps >= backlogSteps {
		q.sides.await(last)
	}
	for _, step := range steps {
		i := q.laneForLocked(step.Id, int(maphash.String(q.seed, step.Id)%hashedLanes))
		if q.lanes[i] = append(q.lanes[i], item{step, r.Place, r.Position, q.added, r.Kind == source.Delete, r.Key != nil, r.JSON, r.EventID, r.Ready}); len(q.lanes[i]) == 1 {
			q.work[i].Set()
		}
		q.added.steps++
		q.added.bytes += int64(step.Past.SizeVT())
	}
	if len(steps) > 0 {
		q.added.bytes += int64(len(r.JSON))
	}
}

// next appends the first steps of a lane to batch.
func (q *queue) next(lane int, batch []item) []item {
	q.mu.Lock()
	batch = append(batch, q.lanes[lane][:min(len(q.lanes[lane]), spec.MaxBatch)]...)
	q.mu.Unlock()
	size := 0
	for i := range batch {
		if size += batch[i].step.SizeVT(); size > maxBatchBytes {
			return batch[:i+1]
		}
	}
	return batch
}

// finish removes the first n steps of a lane, and calls the last mark that is due.
func (q *queue) finish(lane, n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lanes[lane] = slices.Delete(q.lanes[lane], 0, n)
	if lane >= hashedLanes && len(q.lanes[lane]) == 0 {
		q.sides.free(lane)
	}
	done := q.added
	for _, items := range q.lanes {
		if len(items) > 0 && items[0].before.steps < done.steps {
			done = items[0].before
		}
	}
	if done == q.done {
		return
	}
	q.done = done
	due := 0
	for due < len(q.marks) && q.marks[due].steps <= done.steps {
		due++
	}
	if due > 0 {
		q.confirm(q.marks[due-1].stored)
		q.marks = slices.Delete(q.marks, 0, due)
	}
	q.advanced.Fire()
}

func (q *queue) mark(stored func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch last := len(q.marks) - 1; {
	case q.done == q.added:
		q.confirm(stored)
	case last >= 0 && q.marks[last].steps == q.added.steps:
		q.marks[last].stored = stored
	default:
		q.marks = append(q.marks, mark{q.added.steps, stored})
	}
}

// steps returns how many steps were added, and up to which all are done.
func (q *queue) steps() (added, done int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.added.steps, q.done.steps
}

// hasRoom reports whether a record may be added. If not, the channel is closed when that may have changed.
func (q *queue) hasRoom() (bool, <-chan struct{}) { return q.below(MaxWaitingSteps) }

// isEmpty is like hasRoom, for all steps being done.
func (q *queue) isEmpty() (bool, <-chan struct{}) { return q.below(1) }

func (q *queue) below(steps int64) (bool, <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.added.steps-q.done.steps < steps && q.added.bytes-q.done.bytes < MaxWaitingBytes {
		return true, nil
	}
	q.sides.await(q.added.steps)
	return false, q.advanced.Changed()
}
