package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// statusError returns an error for a request that this package did not pass on to gRPC. The answer
// has httpStatus, which can be more precise than the status that follows from the gRPC code.
func statusError(httpStatus int, reason typesv1.Reason, format string, args ...any) error {
	code := codes.InvalidArgument
	switch httpStatus {
	case http.StatusForbidden:
		code = codes.PermissionDenied
	case http.StatusNotFound:
		code = codes.NotFound
	case http.StatusTooManyRequests:
		code = codes.ResourceExhausted
	}
	message := fmt.Sprintf(format, args...)
	st, err := status.New(code, message).WithDetails(&typesv1.ErrorDetail{Reason: reason, Message: message, NotApplied: true})
	if err != nil {
		st = status.New(code, message)
	}
	return &runtime.HTTPStatusError{HTTPStatus: httpStatus, Err: st.Err()}
}

func invalid(format string, args ...any) error {
	return statusError(http.StatusBadRequest, typesv1.Reason_REASON_INVALID_ARGUMENT, format, args...)
}

// halfDone returns the error for two calls of which the first succeeded and the second failed with
// err. Its message begins with done, which states what succeeded and what failed. NotApplied is
// false, since the first call succeeded.
func (a *API) halfDone(err error, done string) error {
	st := status.Convert(a.cfg.Complete(err))
	message := done + ": " + st.Message()
	out := status.New(st.Code(), message)
	for _, d := range st.Details() {
		if d, ok := d.(*typesv1.ErrorDetail); ok {
			d.Message, d.NotApplied = message, false
			if with, err := out.WithDetails(d); err == nil {
				return with.Err()
			}
		}
	}
	return out.Err()
}

// handleError passes the gateway's errors to writeError.
func (a *API) handleError(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
	a.writeError(w, r, err)
}

// writeError sends err as the JSON of a google.rpc.Status.
func (a *API) writeError(w http.ResponseWriter, r *http.Request, err error) {
	httpStatus, st := a.statusOf(r, err)
	w.Header().Del("Trailer")
	w.Header().Del("Transfer-Encoding")
	if httpStatus == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	if httpStatus == http.StatusTooManyRequests || httpStatus == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	body, err := jsonLines{}.Marshal(st.Proto())
	if err != nil {
		body = fmt.Appendf(nil, `{"code":%d,"message":"the error cannot be written as JSON","details":[]}`, st.Code())
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(httpStatus)
	_, _ = w.Write(append(body, '\n'))
}

// statusOf returns the HTTP status and the gRPC status of err.
func (a *API) statusOf(r *http.Request, err error) (int, *status.Status) {
	// If the body was cut off, report that: any other error only followed from it.
	if b, ok := r.Context().Value(boundedKey{}).(*boundedBody); ok {
		if why := b.why(); why != nil {
			err = why
		}
	}
	// The gRPC handlers always add a detail. An error without one comes from the gateway, about a
	// request that it did not pass on.
	if st, ok := status.FromError(err); ok && st.Code() == codes.InvalidArgument && len(st.Details()) == 0 {
		err = invalid("%s", st.Message())
	}
	httpStatus := 0
	var own *runtime.HTTPStatusError
	if errors.As(err, &own) {
		httpStatus, err = own.HTTPStatus, own.Err
	}
	st := status.Convert(a.cfg.Complete(err))
	if tooLarge := refusedForSize(st); tooLarge != nil {
		return http.StatusRequestEntityTooLarge, tooLarge
	}
	if httpStatus == 0 {
		httpStatus = runtime.HTTPStatusFromCode(st.Code())
	}
	return httpStatus, st
}

// refusedForSize returns the status for a message that gRPC has refused as too large, and nil for any other status. The code of
// gRPC would become 429, which asks for a retry.
func refusedForSize(st *status.Status) *status.Status {
	if st.Code() != codes.ResourceExhausted {
		return nil
	}
	for _, d := range st.Details() {
		if d, ok := d.(*typesv1.ErrorDetail); ok && d.GetReason() == typesv1.Reason_REASON_LIMIT_EXCEEDED {
			refusal := st.Proto()
			refusal.Code = int32(codes.InvalidArgument)
			return status.FromProto(refusal)
		}
	}
	return nil
}

// streamStatus returns the last line of a stream that failed.
func (a *API) streamStatus(_ context.Context, err error) *status.Status {
	return status.Convert(a.cfg.Complete(err))
}

// handleRoutingError answers requests whose path or method belongs to no call.
func (a *API) handleRoutingError(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, httpStatus int) {
	const see = "GET /openapi.json lists the paths and methods"
	switch httpStatus {
	case http.StatusMethodNotAllowed:
		if list := allowedMethods(r.URL.Path); list != "" {
			w.Header().Set("Allow", list)
		}
		a.writeError(w, r, statusError(httpStatus, typesv1.Reason_REASON_INVALID_ARGUMENT, "%s is no method of %s: %s", r.Method, r.URL.Path, see))
	case http.StatusNotFound:
		a.writeError(w, r, statusError(httpStatus, typesv1.Reason_REASON_INVALID_ARGUMENT, "there is no path %s: %s", r.URL.Path, see))
	default:
		a.writeError(w, r, statusError(httpStatus, typesv1.Reason_REASON_INVALID_ARGUMENT, "%s: the path is malformed: %s", r.URL.Path, see))
	}
}
