package httpapi

import (
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/sys/panics"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// panicked logs the panic of a request, and returns the error for its caller. The request may have been applied before
// the panic, so NotApplied stays unset.
func (a *API) panicked(r *http.Request, p *panics.Panic) error {
	p.Log(a.cfg.Logger, "method", r.Method+" over HTTP") // the path may name an instance, which a log would keep beyond its erasure
	const message = "internal error: the handler panicked; the log of the node has the details"
	st, err := status.New(codes.Internal, message).WithDetails(&typesv1.ErrorDetail{Reason: typesv1.Reason_REASON_INTERNAL, Message: message})
	if err != nil {
		return status.Error(codes.Internal, message)
	}
	return st.Err()
}

// failAfterPanic ends a request whose handler has panicked. A response that has begun is cut off, so that the client
// cannot take a part for the whole.
func (a *API) failAfterPanic(w *deadlineWriter, r *http.Request, p *panics.Panic) {
	if p.Value == http.ErrAbortHandler { // the handler itself wants to cut the response off
		panic(http.ErrAbortHandler)
	}
	err := a.panicked(r, p)
	if w.begun {
		panic(http.ErrAbortHandler)
	}
	clear(w.Header()) // the headers describe another response
	w.Header().Set("Connection", "close")
	a.writeError(w, r, err)
}
