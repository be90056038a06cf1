package logcheck

import (
	"context"
	"iter"
	"runtime"
	"sync"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/logs/eventlog"
)

const (
	// batchEvents is about how many events a goroutine judges at a time.
	batchEvents = 2048
	// maxJudges bounds the goroutines that judge. One reader does not keep more of them busy.
	maxJudges = 4
)

// batch has cases on their way to a judge. done is closed once it has their results.
type batch struct {
	cases   []eventlog.Case
	end     time.Time
	results []Result
	done    chan struct{}
}

// Job is the check of a whole log.
type Job struct {
	Reading *Reading
	// Cases are those of Reading.Cases.
	Cases iter.Seq2[eventlog.Case, error]
	// End returns until when the log is complete. It is asked after a case has been read.
	End func() time.Time
	// Each gets the results in the order of the cases, in the goroutine of Run. Its error ends the run.
	Each func(*Result) error
	// Draws must be set for Summary.Draw.
	Draws bool
}

// Run judges the cases, on several processors.
func (job Job) Run(ctx context.Context) (*Summary, error) {
	r := job.Reading
	judges := make([]*Judge, min(runtime.GOMAXPROCS(0), maxJudges))
	if r.learned { // what a model has learned must not depend on the number of processors
		judges = judges[:1]
	}
	for i := range judges {
		var err error
		if judges[i], err = NewJudge(r); err != nil {
			return nil, err
		}
		if !job.Draws && !judges[i].timed && len(r.def.GetRules()) == 0 {
			judges[i].variants = &variants{known: map[string][]fsm.Checked{}}
		}
	}
	p := pipeline{Job: job, work: make(chan *batch, 2*len(judges)), summary: NewSummary(r)}
	var workers sync.WaitGroup
	for _, j := range judges {
		workers.Go(func() {
			for b := range p.work {
				b.results = make([]Result, len(b.cases))
				for i, c := range b.cases {
					b.results[i] = j.Check(c, b.end)
				}
				close(b.done)
			}
		})
	}
	err := p.feed(ctx)
	close(p.work)
	workers.Wait()
	if err != nil {
		return nil, err
	}
	p.summary.finish(judges)
	return p.summary, nil
}

// pipeline hands batches to the judges, and takes their results in the same order.
type pipeline struct {
	Job
	work    chan *batch
	waiting []*batch
	summary *Summary
}

func (p *pipeline) feed(ctx context.Context) error {
	var next []eventlog.Case
	events := 0
	send := func() {
		b := &batch{cases: next, end: p.End(), done: make(chan struct{})}
		p.work <- b
		p.waiting, next, events = append(p.waiting, b), nil, 0
	}
	for c, err := range p.Cases {
		if err != nil {
			return err
		}
		if next, events = append(next, c), events+len(c.Events)+1; events < batchEvents {
			continue
		}
		send()
		if err := p.collect(ctx, cap(p.work)); err != nil {
			return err
		}
	}
	send()
	return p.collect(ctx, 0)
}

// collect takes results until at most keep batches are waiting.
func (p *pipeline) collect(ctx context.Context, keep int) error {
	for ; len(p.waiting) > keep; p.waiting = p.waiting[1:] {
		b := p.waiting[0]
		<-b.done
		for i := range b.results {
			p.summary.Add(&b.results[i])
			if err := p.Each(&b.results[i]); err != nil {
				return err
			}
		}
		p.waiting[0] = nil
	}
	return ctx.Err()
}
