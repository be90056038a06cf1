package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/capacity"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/requestjson"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// transitionStream reads steps as JSON lines, and writes their results as JSON lines at the same
// time. It replaces the generated handler. At a line that cannot be read, that handler would end
// without an error, and leave its reading goroutine behind.
func (a *API) transitionStream(ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	if _, err := queryKeys(r); err != nil {
		return err
	}
	// With full duplex, net/http may read on after a body that was not read to its end. That would
	// disturb the next request on the connection.
	w.Header().Set("Connection", "close")
	control := http.NewResponseController(w)
	if err := control.EnableFullDuplex(); err != nil {
		return fmt.Errorf("this connection cannot read steps and write results at the same time: %w", err)
	}
	if err := a.cfg.Conn.Admit(ctx, spexv1.InstanceService_TransitionStream_FullMethodName); err != nil {
		return a.endStream(w, r, err, false)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := a.instances.TransitionStream(ctx)
	if err != nil {
		return err
	}
	lines := &lineReader{
		ctx: ctx, budget: a.cfg.Budget, body: bufio.NewReaderSize(r.Body, capacity.SmallRequest),
		timeout: a.cfg.BodyTimeout, cutOff: func() { _ = control.SetReadDeadline(time.Now()) },
	}
	sent := make(chan error, 1)
	var reader sync.WaitGroup
	reader.Go(func() {
		// The order matters: CloseSend ends the results, and then the handler reads from sent.
		var err error
		unreadable := func(line []byte) { a.countUnreadable(r, nil, line) }
		if p := panics.Catch(func() { err = sendSteps(stream, lines, unreadable) }); p != nil {
			err = a.panicked(r, p)
		}
		sent <- err
		_ = stream.CloseSend()
	})
	defer reader.Wait()
	// After a panic of this handler, the goroutine that reads the body would wait for the client.
	defer panics.Recover(func(p *panics.Panic) {
		_ = control.SetReadDeadline(time.Now())
		cancel()
		panic(p)
	})
	// The results end when the steps end, or when the node stops.
	wrote, end := forwardResults(w, control, stream)
	var unread error
	select {
	case unread = <-sent:
	default:
		// The goroutine that reads the body may still wait for a line, but the stream accepts no
		// more steps. The deadline ends this wait.
		_ = control.SetReadDeadline(time.Now())
		unread = <-sent
	}
	if end = errors.Join(unread, end); end == nil {
		return nil
	}
	if unread != nil {
		end = unread // this error also ended the results
	}
	return a.endStream(w, r, end, wrote)
}

// endStream writes the error that ends a stream of steps as its last line. wrote says whether the answer has begun.
func (a *API) endStream(w http.ResponseWriter, r *http.Request, end error, wrote bool) error {
	httpStatus, st := a.statusOf(r, end)
	line, err := jsonLines{}.Marshal(map[string]any{"error": st.Proto()})
	if err != nil {
		return err
	}
	if !wrote {
		w.Header().Set("Content-Type", jsonLines{}.StreamContentType(nil))
		w.WriteHeader(httpStatus)
	}
	_, _ = w.Write(append(line, '\n'))
	return nil
}

// sendSteps sends one step for each line, until the body ends. A line that cannot be read ends the
// stream, but the steps on earlier lines are answered.
func sendSteps(stream grpc.BidiStreamingClient[spexv1.TransitionRequest, spexv1.TransitionResult], lines *lineReader, unreadable func(line []byte)) error {
	defer lines.close()
	var end error
	for n := 1; end == nil; n++ {
		var line []byte
		line, end = lines.next()
		if end != nil && !errors.Is(end, io.EOF) {
			break // a part of a line would hide why the stream has ended
		}
		line = bytes.TrimSpace(line)
		if len(line) == 0 {
			continue
		}
		if len(line) >= protocol.MaxRequestElements {
			var elements elementCounter
			elements.count(line)
			if elements.check() != nil {
				return statusError(http.StatusBadRequest, typesv1.Reason_REASON_LIMIT_EXCEEDED,
					"line %d has more than %d elements, which is the limit; this line and all after it were not applied", n, protocol.MaxRequestElements)
			}
		}
		step := new(spexv1.TransitionRequest)
		if err := requestjson.Unmarshal(line, step); err != nil {
			unreadable(line)
			return invalid("line %d is not a valid spex.v1.TransitionRequest in JSON: %s; this line and all after it were not applied", n, requestjson.Explain(err, step))
		}
		if err := stream.Send(step); errors.Is(err, io.EOF) {
			return nil // forwardResults receives the reason
		} else if err != nil {
			return invalid("line %d: %v; this line and all after it were not applied", n, err)
		}
	}
	switch err := end; {
	case errors.Is(err, capacity.ErrFull):
		return refusalFor(fmt.Errorf("the lines without a result were not applied: %w", err))
	case errors.Is(err, bufio.ErrTooLong):
		return invalid("a line has more than %d bytes, which is the limit; this line and all after it were not applied", MaxLine)
	case errors.Is(err, io.EOF) || errors.Is(err, os.ErrDeadlineExceeded):
		return nil
	default:
		return invalid("the body broke off: %v", err)
	}
}

// forwardResults writes results until they end. It reports whether it wrote any.
func forwardResults(w http.ResponseWriter, control *http.ResponseController, stream grpc.BidiStreamingClient[spexv1.TransitionRequest, spexv1.TransitionResult]) (wrote bool, err error) {
	for {
		result, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return wrote, nil
		}
		if err != nil {
			return wrote, err
		}
		line, err := jsonLines{}.Marshal(map[string]any{"result": result})
		if err != nil {
			return wrote, err
		}
		if !wrote {
			wrote = true
			w.Header().Set("Content-Type", jsonLines{}.StreamContentType(nil))
			w.WriteHeader(http.StatusOK)
		}
		if _, err := w.Write(append(line, '\n')); err != nil {
			return wrote, err
		}
		if err := control.Flush(); err != nil {
			return wrote, err
		}
	}
}
