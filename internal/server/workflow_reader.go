package server

import (
	"context"
	"sync"
	"time"

	"github.com/spexio/spex/internal/node/workflows"
	"github.com/spexio/spex/internal/sys/panics"
)

// workflowPatience is how long a scrape waits for new counts of the specifications.
const workflowPatience = time.Second

// workflowReader reads the counts of the specifications for scrapes. That takes the lock of each shard, which an entry that hangs may
// hold. A scrape then gets the previous counts, so that it can still report the stalled replica. It is safe for concurrent use.
type workflowReader struct {
	mu   sync.Mutex // guards the fields below
	last workflows.Reading
	// round is the reading that is under way, or nil.
	round *workflowRound
}

// workflowRound is one reading. done is closed when it has ended, and panicked is set by then if it has failed.
type workflowRound struct {
	done     chan struct{}
	panicked *panics.Panic
}

// read returns the result of count, or the previous result if count takes too long. Only one count runs at a time. Its panic is
// repeated here. The caller must not change the result.
func (w *workflowReader) read(count func() workflows.Reading) workflows.Reading {
	round := w.begin(count)
	select {
	case <-round.done:
		if round.panicked != nil {
			panic(round.panicked)
		}
	case <-time.After(workflowPatience):
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last
}

// begin returns the round that is under way, or a new one.
func (w *workflowReader) begin(count func() workflows.Reading) *workflowRound {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.round == nil {
		w.round = &workflowRound{done: make(chan struct{})}
		go w.run(w.round, count)
	}
	return w.round
}

func (w *workflowReader) run(round *workflowRound, count func() workflows.Reading) {
	var reading workflows.Reading
	round.panicked = panics.Catch(func() { reading = count() })
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last, w.round = reading, nil
	close(round.done)
}

// wait returns when no count runs, or ctx ends.
func (w *workflowReader) wait(ctx context.Context) {
	w.mu.Lock()
	round := w.round
	w.mu.Unlock()
	if round == nil {
		return
	}
	select {
	case <-round.done:
	case <-ctx.Done():
	}
}
