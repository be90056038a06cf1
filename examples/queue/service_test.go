//go:build unix

package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/client/local"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var errUnknown = errors.New("the connection broke")

// oneJobQueue is a queue that always delivers the job "job-1".
type oneJobQueue struct {
	stored bool
	// afterAdd and beforeAck run once within these calls. The call returns the error of its function, and still has its effect.
	afterAdd, beforeAck func() error
}

func once(hook *func() error) error {
	f := *hook
	*hook = nil
	if f == nil {
		return nil
	}
	return f()
}

func (q *oneJobQueue) add(context.Context, string) error {
	q.stored = true
	return once(&q.afterAdd)
}

func (q *oneJobQueue) take(context.Context) (string, error) {
	if !q.stored {
		return "", nil
	}
	return "job-1", nil
}

func (q *oneJobQueue) ack(context.Context, string) (removed bool, err error) {
	err = once(&q.beforeAck)
	removed, q.stored = q.stored, false
	return removed, err
}

// unreachableSpex stores no step.
type unreachableSpex struct{ client.Manager }

func (unreachableSpex) Transition(context.Context, string, string, string, ...client.StepOption) (*spexv1.StepResponse, error) {
	return nil, errUnknown
}

func TestOnlyLostAndDoubledJobsAreAccused(t *testing.T) {
	fail := func() error { return errUnknown }
	for name, c := range map[string]struct {
		// play uses the service. A kill has the effect of an error, since the service then reports nothing more.
		play func(q *oneJobQueue, s *service, produce, work func() error)
		// steps are the actions after the beginning.
		steps string
		// waits is set if the deadline is open, and doubled if the job has broken the rule not-doubled.
		waits, doubled bool
	}{
		"the queue loses the job": {func(q *oneJobQueue, _ *service, produce, work func() error) {
			_ = produce()
			q.stored = false
			_ = work()
		}, "enqueue", true, false},
		"the queue forgets the ack": {func(q *oneJobQueue, _ *service, produce, work func() error) {
			_, _ = produce(), work()
			q.stored = true
			_ = work()
		}, "enqueue done ack done ack", false, true},
		"an enqueue fails, and the job never runs": {func(q *oneJobQueue, _ *service, produce, _ func() error) {
			q.afterAdd = fail
			_ = produce()
		}, "", false, false},
		"an enqueue fails, and the job runs": {func(q *oneJobQueue, _ *service, produce, work func() error) {
			q.afterAdd = fail
			_, _ = produce(), work()
		}, "done ack", false, false},
		"the worker is faster than the producer": {func(q *oneJobQueue, _ *service, produce, work func() error) {
			q.afterAdd = work
			_ = produce()
		}, "done ack enqueue", false, false},
		"an ack fails, and removes the job": {func(q *oneJobQueue, _ *service, produce, work func() error) {
			q.beforeAck = fail
			_, _, _ = produce(), work(), work()
		}, "enqueue done", false, false},
		"an ack fails, and the job comes again": {func(q *oneJobQueue, _ *service, produce, work func() error) {
			q.beforeAck = fail
			_, _ = produce(), work()
			q.stored = true
			_ = work()
		}, "enqueue done done ack", false, false},
		"two workers hold the job": {func(q *oneJobQueue, _ *service, produce, work func() error) {
			q.beforeAck = work
			_, _ = produce(), work()
		}, "enqueue done done ack", false, false},
		"done does not reach Spex": {func(_ *oneJobQueue, s *service, produce, work func() error) {
			_ = produce()
			spex := s.spex
			s.spex = unreachableSpex{spex}
			_ = work()
			s.spex = spex
			_ = work()
		}, "enqueue done ack", false, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			spex, err := local.Open(ctx, local.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer spex.Close()
			if _, err := spex.ApplyYAML(ctx, "job.yaml", specification); err != nil {
				t.Fatal(err)
			}
			q := &oneJobQueue{}
			s := &service{q, spex}
			c.play(q, s, func() error { return s.produce(ctx, "job-1") }, func() error { return s.work(ctx) })

			var actions []string
			for step, err := range spex.History(ctx, "job-1") {
				if err != nil {
					t.Fatal(err)
				}
				actions = append(actions, step.GetAction())
			}
			if got := strings.Join(actions[1:], " "); got != c.steps {
				t.Errorf("the steps are %q, want %q", got, c.steps)
			}
			response, err := spex.Get(ctx, "job-1")
			if err != nil {
				t.Fatal(err)
			}
			job := response.GetInstance()
			if waits := len(job.GetExpected()) > 0; waits != c.waits {
				t.Errorf("the open deadlines are %v, want one: %t", job.GetExpected(), c.waits)
			}
			broken := slices.Contains(job.GetBrokenRules(), "not-doubled")
			if broken != c.doubled || (job.GetConformance() != client.ConformanceOK) != c.doubled {
				t.Errorf("the job is %v, want it doubled: %t", job, c.doubled)
			}
			if len(job.GetPossibleDeviations())+len(job.GetUncheckedRules()) > 0 {
				t.Errorf("the job is not wholly checked: %v", job)
			}
		})
	}
}

func TestTheManualShowsTheSpecification(t *testing.T) {
	page, err := os.ReadFile("../../docs/drill.md")
	if err != nil || !strings.Contains(string(page), string(specification)) {
		t.Errorf("docs/drill.md lacks the text of job.yaml: %v", err)
	}
}
