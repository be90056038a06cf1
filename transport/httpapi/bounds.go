package httpapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// boundedKey is the key of a request's *boundedBody in its context.
type boundedKey struct{}

// boundedBody is a body whose Read fails when the body is too long or too slow, or has too many elements.
type boundedBody struct {
	io.ReadCloser
	limit   int64
	timeout time.Duration
	control *http.ResponseController
	// One goroutine reads the body, and another one may read these fields.
	tooLong, tooSlow atomic.Bool
	// elements, if set before the first Read, counts the body as JSON. arrived, if set, may refuse each piece of the body.
	elements *elementCounter
	arrived  func(bytes int) error
	// refusal is the error of elements or arrived.
	refusal atomic.Pointer[error]
}

// bounded returns r with a body that is bounded in size and time. For a stream of steps, only the
// length of a line is bounded, since its steps may arrive at any time.
func (a *API) bounded(w http.ResponseWriter, r *http.Request) *http.Request {
	if r.Body == nil || r.Body == http.NoBody || r.URL.Path == streamPath {
		return r
	}
	b := &boundedBody{limit: a.cfg.MaxBody, timeout: a.cfg.BodyTimeout, control: http.NewResponseController(w)}
	if isUpload(r) {
		b.limit = a.cfg.MaxUpload
	}
	b.ReadCloser = http.MaxBytesReader(w, r.Body, b.limit)
	// The error does not matter: only the writers of tests do not support deadlines.
	_ = b.control.SetReadDeadline(time.Now().Add(b.timeout))
	r = r.WithContext(context.WithValue(r.Context(), boundedKey{}, b))
	r.Body = b
	return r
}

// Read reads from the body. At the end of the body it removes the deadline, which would otherwise
// end the request later.
func (b *boundedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if refusal := b.check(p[:n]); refusal != nil {
		b.refusal.Store(&refusal)
		_, _ = io.Copy(io.Discard, b.ReadCloser) // many clients read no answer until they have sent all
		return 0, refusal
	}
	if err == nil {
		return n, nil
	}
	var tooLong *http.MaxBytesError
	switch {
	case errors.Is(err, io.EOF):
		_ = b.control.SetReadDeadline(time.Time{})
	case errors.As(err, &tooLong):
		b.tooLong.Store(true)
	case errors.Is(err, os.ErrDeadlineExceeded):
		b.tooSlow.Store(true)
	}
	return n, err
}

// check returns why the body is refused now that a further piece has arrived, or nil.
func (b *boundedBody) check(piece []byte) error {
	if b.arrived != nil {
		if err := b.arrived(len(piece)); err != nil {
			return err
		}
	}
	if b.elements == nil {
		return nil
	}
	b.elements.count(piece)
	return b.elements.check()
}

// why returns the reason why the body was cut off, and nil if it was not.
func (b *boundedBody) why() error {
	switch {
	case b.refusal.Load() != nil:
		return *b.refusal.Load()
	case b.tooLong.Load():
		return statusError(http.StatusRequestEntityTooLarge, typesv1.Reason_REASON_LIMIT_EXCEEDED,
			"the body has more than %d bytes, which is the limit: send smaller requests", b.limit)
	case b.tooSlow.Load():
		return statusError(http.StatusRequestTimeout, typesv1.Reason_REASON_UPLOAD_INCOMPLETE,
			"the body did not arrive within %v: send it faster, or send smaller requests", b.timeout)
	}
	return nil
}

// deadlineWriter sets a deadline for each write. So a stream may last, but a peer that does not
// read cannot block it.
type deadlineWriter struct {
	http.ResponseWriter
	timeout time.Duration
	// begun is set once the status of the response is decided.
	begun bool
}

func (w *deadlineWriter) WriteHeader(status int) {
	w.begun = true
	w.ResponseWriter.WriteHeader(status)
}

func (w *deadlineWriter) Write(p []byte) (int, error) {
	w.begun = true
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(w.timeout))
	return w.ResponseWriter.Write(p)
}

// FlushError lets an http.ResponseController flush the answer. It sets a deadline too, since a
// flush also waits for the peer.
func (w *deadlineWriter) FlushError() error {
	w.begun = true
	control := http.NewResponseController(w.ResponseWriter)
	_ = control.SetWriteDeadline(time.Now().Add(w.timeout))
	return control.Flush()
}

// Unwrap is for http.ResponseController.
func (w *deadlineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
