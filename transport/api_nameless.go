package transport

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/node/api"
)

// lacksRequestID reports whether req is a write whose caller has given no request id. It must be called
// before the checks of the request, which create one.
func lacksRequestID(req any) bool {
	r, ok := req.(interface{ GetRequestId() string })
	return ok && r.GetRequestId() == ""
}

// withoutRequestID applies api.WithoutRequestID to the error of a call. A call that was cancelled, or whose
// deadline has passed, stays one.
func withoutRequestID(err error) error {
	if err == nil {
		return nil
	}
	err = StatusFromError(err)
	if status.Code(err) != codes.Unavailable {
		return err
	}
	before := ErrorFromStatus(err)
	if after := api.WithoutRequestID(before); after != before {
		return after
	}
	return err
}
