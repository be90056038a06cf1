package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

const (
	// s3Silence is how long a server may neither take nor send a byte. A transfer that moves may take any time.
	s3Silence = time.Minute
	// s3Breaks is how many requests in a row may time out or break off without progress.
	s3Breaks = 3
)

var (
	errSilent   = fmt.Errorf("the server was silent for %s: check AWS_ENDPOINT_URL, the server and the network", s3Silence)
	errBrokeOff = errors.New("the response broke off")
)

// operation is one call of a method of a bucket. It travels in the context of its requests: minio-go repeats a request that
// timed out as often as one that failed at once, and stops earlier only if its context ends.
type operation struct {
	// failing is since when its requests have had no response; nil if the last one had.
	failing atomic.Pointer[time.Time]
	giveUp  context.CancelCauseFunc
}

type operationKey struct{}

func beginOperation(ctx context.Context) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	return context.WithValue(ctx, operationKey{}, &operation{giveUp: cancel}), func() { cancel(nil) }
}

// note takes the outcome of a request. It gives up once the repetitions have taken as long as s3Breaks allows.
func (o *operation) note(err error) {
	if now := time.Now(); err == nil {
		o.failing.Store(nil)
	} else if since := o.failing.Load(); since == nil {
		o.failing.Store(&now)
	} else if now.Sub(*since) >= (s3Breaks-1)*s3Silence {
		o.giveUp(err)
	}
}

// watchdog ends a request whose server is silent for s3Silence. Time that this process takes does not count.
type watchdog struct{ next http.RoundTripper }

// RoundTrip sends a request. Failures of the body of its response wrap errBrokeOff.
func (w watchdog) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	timer := time.AfterFunc(s3Silence, func() { cancel(errSilent) })
	req = req.WithContext(ctx)
	if req.Body != nil && req.Body != http.NoBody {
		req.Body = requestBody{req.Body, timer}
	}
	resp, err := w.next.RoundTrip(req)
	timer.Stop()
	if o, ok := ctx.Value(operationKey{}).(*operation); ok {
		o.note(err)
	}
	if err != nil {
		cancel(nil)
		return nil, err
	}
	resp.Body = responseBody{resp.Body, timer, cancel}
	return resp, nil
}

// requestBody runs the timer between reads, while the server has to take what was read.
type requestBody struct {
	io.ReadCloser
	timer *time.Timer
}

func (b requestBody) Read(p []byte) (int, error) {
	b.timer.Stop()
	defer b.timer.Reset(s3Silence)
	return b.ReadCloser.Read(p)
}

// responseBody runs the timer during reads.
type responseBody struct {
	body   io.ReadCloser
	timer  *time.Timer
	cancel context.CancelCauseFunc
}

func (b responseBody) Read(p []byte) (int, error) {
	b.timer.Reset(s3Silence)
	defer b.timer.Stop()
	n, err := b.body.Read(p)
	if err != nil && err != io.EOF {
		err = fmt.Errorf("%w: %w", errBrokeOff, err)
	}
	return n, err
}

func (b responseBody) Close() error {
	defer b.cancel(nil)
	return b.body.Close()
}
