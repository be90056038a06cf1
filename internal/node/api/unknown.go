package api

import (
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// SendAgain ends the message of an error if the request may have been applied, and the caller can find out
// by repeating it.
const SendAgain = ": send it again with the same request id"

// WithoutRequestID returns the error for a write whose caller gave no request id. Proxies and service meshes
// repeat a request by themselves after UNAVAILABLE. Without the caller's id, the repetition would be a new
// request, and could apply the write twice. So an error that leaves the outcome open becomes
// OUTCOME_UNKNOWN, which nobody repeats. All other errors stay as they are.
func WithoutRequestID(e *refusal.Error) *refusal.Error {
	if e == nil || e.NotApplied || CodeOf(e.Reason) != codes.Unavailable {
		return e
	}
	return &refusal.Error{
		Reason: typesv1.Reason_REASON_OUTCOME_UNKNOWN, Shard: e.Shard,
		Message: "the request may have been applied, and it had no request_id to repeat it with: read the instance to find out (" +
			strings.ReplaceAll(e.Message, SendAgain, "") + ")",
	}
}
