package bench

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/spexio/spex/client"
)

// sendAsync queues steps without waiting for their answers. It records how long the program waits in
// each call.
func (r *run) sendAsync(ctx context.Context, s *spex) {
	s.asyncFailed = func(err error) {
		if ctx.Err() == nil {
			r.fail(err)
		}
	}
	before := s.AsyncStats().Stored
	count := func() { r.done.Store(int64(s.AsyncStats().Stored - before)) }
	for n := 0; r.goesOn(ctx); n++ {
		if n%100 == 0 {
			count() // for the display of the progress
		}
		started := r.now()
		if err := s.TransitionAsync(ctx, r.traffic.next().id, tick.Action, tick.To, client.WithData(s.workload.data())); err != nil {
			// The buffer is full and no server answers: wait until the calls in it have failed.
			_ = s.Flush(ctx)
			continue
		}
		r.times.add(r.now()-started, 1)
	}
	_ = s.Flush(ctx) // fails only when ctx ends, and load returns that
	count()
}

// sendStreams keeps --concurrency steps in flight, in as many streams as the default window needs.
func (r *run) sendStreams(ctx context.Context, s *spex) {
	streams := (r.flags.concurrency + client.DefaultWindow - 1) / client.DefaultWindow
	var running sync.WaitGroup
	for i := range streams {
		// The windows add up to --concurrency, and differ by one at most.
		window := (r.flags.concurrency + i) / streams
		running.Go(func() {
			for r.goesOn(ctx) {
				if err := r.sendStream(ctx, s, window); err != nil && ctx.Err() == nil {
					r.fail(err)
				}
			}
		})
	}
	running.Wait()
}

// sentStep is a step in a stream, with the time at which it was sent.
type sentStep struct {
	step
	at time.Duration
}

// sendStream sends steps through one stream until the run ends, or the stream does.
func (r *run) sendStream(ctx context.Context, s *spex, window int) error {
	stream, err := s.Stream(ctx, client.WithWindow(window))
	if err != nil {
		return err
	}
	defer stream.Close()
	// free has a place for each step that may be sent. The time of a step begins when it has its place.
	free := make(chan struct{}, window)
	var mu sync.Mutex
	inFlight := make(map[string]sentStep, window) // by request id
	defer func() {
		for _, lost := range inFlight {
			r.traffic.answered(lost.step, false)
		}
	}()

	ctx, cancel := context.WithCancel(ctx)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer cancel()
	sending.Go(func() {
		defer stream.CloseSend()
		for r.goesOn(ctx) {
			select {
			case free <- struct{}{}:
			case <-ctx.Done():
				return
			}
			next := r.traffic.next()
			request := s.request(next)
			request.RequestId = newRequestID()
			mu.Lock()
			inFlight[request.RequestId] = sentStep{next, r.now()}
			mu.Unlock()
			if _, err := stream.Send(ctx, request); err != nil {
				return // Recv returns the reason
			}
		}
	})
	for {
		result, err := stream.Recv(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		mu.Lock()
		sent := inFlight[result.GetRequestId()]
		delete(inFlight, result.GetRequestId())
		mu.Unlock()
		took, err := r.now()-sent.at, ignoreDeviation(client.ResultError(result))
		r.traffic.answered(sent.step, err == nil)
		<-free
		if err != nil {
			r.fail(err)
			continue
		}
		r.times.add(took, 1)
		r.done.Add(1)
	}
}
