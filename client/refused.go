package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/spexio/spex/client/internal/spool"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// RefusedStep is an asynchronous call that a server refused for good, or that waited behind such a call.
type RefusedStep struct {
	// Event describes the call. Its Err is an *Error with the reason and the message of the refusal.
	Event
	Namespace, RequestID string
	// Time is when the call was refused.
	Time time.Time

	// call has the form of stepCall.encode.
	call string
}

// Data returns the data of the step, nil if it has none.
func (s RefusedStep) Data() map[string]string {
	sc, _ := decodeCall([]byte(s.call)) // ReadRefused has decoded it
	return sc.step.GetData()
}

// Refused is the content of the file of refused steps.
type Refused struct {
	// Steps are in the order of their refusal, which keeps the order of each instance.
	Steps []RefusedStep
	// Dropped counts the older steps that had to make room, and Damaged the lines that cannot be read.
	Dropped, Damaged uint64
}

// ReadRefused reads the refused steps in dir, the Async.Dir of a program. The program may be running.
func ReadRefused(dir string) (Refused, error) {
	var r Refused
	if err := checkAsyncDir(dir); err != nil {
		return r, err
	}
	b, err := os.ReadFile(filepath.Join(dir, refusedName))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return r, fmt.Errorf("client: read the refused steps: %w", err)
	}
	seen := map[string]bool{} // after a crash a step may be refused again
	for text := range bytes.Lines(b) {
		line := parseRefusedLine(text)
		switch sc, err := decodeCall(line.Call); {
		case line.Dropped > 0:
			r.Dropped += line.Dropped
		case err != nil:
			r.Damaged++
		case !seen[string(line.Call)]:
			s := RefusedStep{Event: sc.event(nil), Namespace: sc.key().namespace, RequestID: sc.request().GetRequestId(), Time: line.Time, call: string(line.Call)}
			s.Async, s.Err = true, &Error{Reason: typesv1.Reason(typesv1.Reason_value[line.Reason]), Code: codes.Unknown, Message: line.Message, RequestID: s.RequestID}
			seen[s.call], r.Steps = true, append(r.Steps, s)
		}
	}
	return r, nil
}

// checkAsyncDir returns an error unless a program has used dir as its Async.Dir.
func checkAsyncDir(dir string) error {
	_, err := os.Stat(filepath.Join(dir, spool.LockName))
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s is not a directory of waiting steps: give the Async.Dir of the program", dir)
	}
	return err
}

// DiscardRefused removes steps that ReadRefused has returned from the file in dir. The program may be running.
func DiscardRefused(dir string, steps []RefusedStep) error {
	if len(steps) == 0 {
		return nil
	}
	calls := map[string]bool{}
	for _, s := range steps {
		calls[s.call] = true
	}
	if err := changeRefused(dir, func(path string) error { return removeRefused(path, calls) }); err != nil {
		return fmt.Errorf("client: remove refused steps: %w", err)
	}
	return nil
}

// SendRefused sends steps that ReadRefused has returned again, with their namespaces, request ids, data and event times, and
// removes those that are stored from the file in dir. The program may be running. It returns the steps that stay, each
// with its new error. The steps of an instance are sent in order, and none after one that fails. A failure that is not
// about its step, such as an outage, ends the call and is its error. No step is stored twice if the call is repeated.
// The Handler is not called.
func (c *Client) SendRefused(ctx context.Context, dir string, steps []RefusedStep) (left []RefusedStep, err error) {
	steps = slices.Clone(steps)
	instances := map[instanceKey][]*RefusedStep{}
	for i, s := range steps {
		key := instanceKey{s.Namespace, s.ID}
		instances[key] = append(instances[key], &steps[i])
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var work sync.WaitGroup
	places := make(chan struct{}, c.opts.Async.Workers)
	for _, list := range instances {
		places <- struct{}{}
		work.Go(func() {
			if err := c.sendInOrder(ctx, list); needsRetry(err) {
				fail(err)
			}
			<-places
		})
	}
	work.Wait()
	var stored []RefusedStep
	for _, s := range steps {
		if s.Response != nil {
			stored = append(stored, s)
		} else {
			left = append(left, s)
		}
	}
	return left, errors.Join(context.Cause(ctx), DiscardRefused(dir, stored))
}

// sendInOrder sends the steps of one instance until one fails, and notes the outcome in each.
func (c *Client) sendInOrder(ctx context.Context, steps []*RefusedStep) error {
	var seq uint64
	for i, s := range steps {
		sc, err := decodeCall([]byte(s.call))
		if err == nil {
			s.Response, err = c.sendStep(ctx, sc)
		}
		if errors.Is(err, ErrOutcomeUnknown) {
			s.Response, err = sendLate(ctx, c, sc, seq, err)
		}
		if s.Err = err; s.Response == nil {
			for _, behind := range steps[i+1:] {
				behind.Err = skipped(err)
			}
			return err
		}
		seq = s.Response.GetSeq()
	}
	return nil
}
