//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spexio/spex/client"
)

// queue delivers each job until somebody acknowledges it. After an error, a call may have had its effect or not.
type queue interface {
	add(ctx context.Context, job string) error
	// take returns "" if no job is due.
	take(ctx context.Context) (job string, err error)
	// ack reports whether this call has removed the job.
	ack(ctx context.Context, job string) (removed bool, err error)
}

// service is the producer and the worker. Either may be killed at any line, and job.yaml still accuses no correct job.
// They print what the queue has confirmed and what they have done, so that you can compare the drill with that.
type service struct {
	queue queue
	spex  client.Manager
}

// produce adds one job to the queue.
func (s service) produce(ctx context.Context, job string) error {
	// The beginning comes first, so Spex knows each job that a worker can get. It starts no deadline.
	if _, err := s.spex.Init(ctx, "job", job); err != nil {
		return err
	}
	if err := s.queue.add(ctx, job); err != nil {
		return err // the queue has promised nothing, so the job may run or not
	}
	fmt.Println("enqueued", job)
	return s.report(ctx, job, "enqueue")
}

// work does one job, if one is due.
func (s service) work(ctx context.Context) error {
	job, err := s.queue.take(ctx)
	if err != nil || job == "" {
		return err
	}
	time.Sleep(100 * time.Millisecond) // ... do the job ...
	fmt.Println("done", job)
	// Spex has the step before the queue forgets the job. So a kill can repeat the step, but cannot lose it.
	if err := s.report(ctx, job, "done"); err != nil {
		return err
	}
	// Two workers can hold one job. Only the worker that has certainly removed it reports that.
	removed, err := s.queue.ack(ctx, job)
	if err != nil || !removed {
		return err
	}
	fmt.Println("acked", job)
	return s.report(ctx, job, "ack")
}

// report waits until Spex has stored a step. It gives no request id: an id made from the job would hide a second ack.
func (s service) report(ctx context.Context, job, action string) error {
	_, err := s.spex.Transition(ctx, job, action, "")
	if _, stored := errors.AsType[*client.DeviationError](err); stored {
		return nil
	}
	return err
}
