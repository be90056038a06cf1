package transport

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// StatusFromError returns err in the form that a gRPC handler returns: a status with a
// typesv1.ErrorDetail. Its code follows from the reason of the *refusal.Error in err's chain. An
// expired or cancelled context becomes DeadlineExceeded or Canceled with REASON_UNAVAILABLE; any
// other error becomes REASON_INTERNAL. A status that already has a detail is returned unchanged,
// and nil gives nil.
func StatusFromError(err error) error {
	if err == nil {
		return nil
	}
	var e *refusal.Error
	if errors.As(err, &e) && e != nil {
		// If err wraps e, the message of err says more than that of e.
		return withDetail(api.CodeOf(e.Reason), e, err.Error())
	}
	st, isStatus := status.FromError(err)
	switch {
	case isStatus && detailOf(st) != nil:
		return err
	case isStatus:
		return withDetail(st.Code(), errorFromPlainStatus(st), st.Message())
	case errors.Is(err, context.DeadlineExceeded):
		return withDetail(codes.DeadlineExceeded, &refusal.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE}, err.Error())
	case errors.Is(err, context.Canceled):
		return withDetail(codes.Canceled, &refusal.Error{Reason: typesv1.Reason_REASON_UNAVAILABLE}, err.Error())
	default:
		return withDetail(codes.Internal, &refusal.Error{Reason: typesv1.Reason_REASON_INTERNAL}, err.Error())
	}
}

// ErrorFromStatus is the inverse of StatusFromError, for errors that a gRPC call returned. A status
// without a detail comes from gRPC itself, not from the peer's handler. Then the reason follows
// from the code, and NotApplied is set only where gRPC is certain that no handler ran.
// ErrorFromStatus returns nil for nil; a caller must check for that before it assigns the result to
// a variable of type error.
func ErrorFromStatus(err error) *refusal.Error {
	if err == nil {
		return nil
	}
	var e *refusal.Error
	if errors.As(err, &e) && e != nil {
		return e
	}
	st, ok := status.FromError(err)
	if !ok {
		st = status.FromContextError(err)
	}
	if d := detailOf(st); d != nil {
		return refusal.FromDetail(d)
	}
	return errorFromPlainStatus(st)
}

// errorFromPlainStatus derives an error from the code of a status without a detail.
func errorFromPlainStatus(st *status.Status) *refusal.Error {
	e := &refusal.Error{Message: st.Message()}
	switch st.Code() {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		e.Reason = typesv1.Reason_REASON_UNAVAILABLE
	case codes.ResourceExhausted:
		// The request or the answer is over a size limit. If it is the answer, the request may have
		// been applied.
		e.Reason = typesv1.Reason_REASON_LIMIT_EXCEEDED
	case codes.Unimplemented:
		e.Reason = typesv1.Reason_REASON_FEATURE_LEVEL
		e.NotApplied = true
	case codes.Unauthenticated:
		e.Reason = typesv1.Reason_REASON_UNAUTHENTICATED
		e.NotApplied = true
	case codes.PermissionDenied:
		e.Reason = typesv1.Reason_REASON_PERMISSION_DENIED
		e.NotApplied = true
	case codes.InvalidArgument:
		e.Reason = typesv1.Reason_REASON_INVALID_ARGUMENT
	default:
		e.Reason = typesv1.Reason_REASON_INTERNAL
	}
	return e
}

func withDetail(code codes.Code, e *refusal.Error, message string) error {
	// A detail cannot be encoded if its text is not UTF-8. The client would then get no reason.
	message = strings.ToValidUTF8(message, "\uFFFD")
	d := e.Detail()
	d.Message = message
	st, err := status.New(code, message).WithDetails(d)
	if err != nil {
		return status.Error(code, message)
	}
	return st.Err()
}

// hasDetail reports whether err is a status with a detail, that is, whether a handler of Spex
// returned it.
func hasDetail(err error) bool {
	st, ok := status.FromError(err)
	return ok && detailOf(st) != nil
}

func detailOf(st *status.Status) *typesv1.ErrorDetail {
	for _, d := range st.Details() {
		if d, ok := d.(*typesv1.ErrorDetail); ok {
			return d
		}
	}
	return nil
}

// detailFor returns the detail with which err, which is not nil, is sent to the client.
func detailFor(err error) *typesv1.ErrorDetail { return ErrorFromStatus(StatusFromError(err)).Detail() }
