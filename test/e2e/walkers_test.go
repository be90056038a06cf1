//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// walkStates is the number of states between which walkers move. With two actions there are about
	// 2,000 transitions to learn.
	walkStates = 32
	// walkSteps is the number of steps of an instance. The limit of a history is much higher.
	walkSteps = 60
)

// sealWalk is the command that seals the model of the walkers. It keeps forbidden steps, because
// the walkers take some, and the tests look for everything that was learned.
var sealWalk = []string{"model", "seal", "walk", "--force", "--owner", "tests", "--reason", "what was learned is looked for"}

// walkSpec returns a specification in which an instance goes round in a circle. With padding, the
// specification is too large for a single log entry.
func walkSpec(padding int) string {
	var b strings.Builder
	b.WriteString("name: walk\nmodel: learned\ninitial_state: s0\ntransitions:\n")
	for i := range walkStates {
		fmt.Fprintf(&b, "  - {from: s%d, action: a0, to: s%d}\n", i, (i+1)%walkStates)
	}
	for i := range padding {
		fmt.Fprintf(&b, "  - {from: s0, action: a0, to: %s%d}\n", strings.Repeat("x", 240), i)
	}
	return b.String()
}

// knownStep is what a client knows about a step: what it sent, and the verdict in the answer.
type knownStep struct {
	action, state string
	at            int64 // the event time, which marks the step
	verdict       typesv1.Verdict
}

// trail is one instance as its client knows it.
type trail struct {
	id    string
	acked map[uint64]knownStep
	// unknown has the steps whose outcome is unknown, by event time.
	unknown map[int64]knownStep
}

// walkers are clients that take random steps until they are stopped.
type walkers struct {
	c     *client.Client
	steps atomic.Int64 // acknowledged
	stop  context.CancelFunc
	work  sync.WaitGroup

	mu     sync.Mutex // guards the fields below
	trails []*trail
	err    error
}

func startWalkers(c *client.Client, n int, seed uint64) *walkers {
	ctx, stop := context.WithCancel(context.Background())
	w := &walkers{c: c, stop: stop}
	for i := range n {
		rng := rand.New(rand.NewPCG(seed, uint64(i)))
		w.work.Go(func() {
			for k := 0; ctx.Err() == nil; k++ {
				if err := w.walk(ctx, fmt.Sprintf("walk-%d-%d", i, k), rng); err != nil {
					w.fail(err)
					return
				}
			}
		})
	}
	return w
}

func (w *walkers) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = errors.Join(w.err, err)
}

// walk begins an instance and takes random steps. Every step has its own event time, which
// identifies the step in the history.
func (w *walkers) walk(ctx context.Context, id string, rng *rand.Rand) error {
	in := &trail{id: id, acked: map[uint64]knownStep{}, unknown: map[int64]knownStep{}}
	w.mu.Lock()
	w.trails = append(w.trails, in)
	w.mu.Unlock()
	for i := int64(1); i <= walkSteps && ctx.Err() == nil; i++ {
		step := knownStep{action: fmt.Sprintf("a%d", rng.IntN(2)), state: fmt.Sprintf("s%d", rng.IntN(walkStates)), at: i}
		// The call outlives ctx, so that the walker gets an answer to every step.
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
		seq, verdict, err := w.send(call, in.id, i, step)
		cancel()
		var failed *client.Error
		var deviation *client.DeviationError
		switch {
		case err == nil || errors.As(err, &deviation):
			if old, twice := in.acked[seq]; twice {
				return fmt.Errorf("%s: seq %d was acknowledged for %+v and for %+v", id, seq, old, step)
			}
			step.verdict = verdict
			in.acked[seq] = step
			w.steps.Add(1)
		case errors.As(err, &failed) && failed.NotApplied && i > 1:
		case errors.As(err, &failed) && (failed.Temporary() || errors.Is(err, context.DeadlineExceeded)):
			in.unknown[step.at] = step
			if i == 1 {
				return nil // the instance may not exist, so it takes no further step
			}
		default:
			return fmt.Errorf("%s: step %d: %w", id, i, err)
		}
	}
	return nil
}

// send sends a step. The first step begins the instance.
func (w *walkers) send(ctx context.Context, id string, i int64, step knownStep) (uint64, typesv1.Verdict, error) {
	at := client.WithEventTime(time.Unix(step.at, 0))
	if i == 1 {
		resp, err := w.c.Init(ctx, "walk", id, at)
		return resp.GetSeq(), resp.GetVerdict(), err
	}
	resp, err := w.c.Transition(ctx, id, step.action, step.state, at)
	return resp.GetSeq(), resp.GetVerdict(), err
}

// await waits until this many more steps are acknowledged. patience is for each step.
func (w *walkers) await(t *testing.T, more int64, patience time.Duration) {
	t.Helper()
	awaitCount(t, "the acknowledged steps", w.steps.Load()+more, patience, func() int64 {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.err != nil {
			t.Fatal(w.err)
		}
		return w.steps.Load()
	})
}

// end stops the walkers and waits for their last answers.
func (w *walkers) end(t *testing.T) {
	t.Helper()
	w.stop()
	w.work.Wait()
	if w.err != nil {
		t.Fatal(w.err)
	}
}
