// Package refusal has the error with which a state machine refuses a command.
package refusal

import (
	"errors"
	"fmt"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Error is a refusal or failure with a machine-readable reason. It is the only error type that crosses the
// boundaries between a machine, its group, the node and the wire; see typesv1.ErrorDetail for the meaning of
// the fields.
type Error struct {
	Reason        typesv1.Reason
	Message       string
	LeaderID      string
	LeaderAddress string
	Shard         uint32
	CurrentSeq    uint64
	// NotApplied is set when the request was certainly not applied, so that the client may send it again
	// without a request id.
	NotApplied bool
	// MovedTo is the shard to which a split has moved the instance. The node that took the request asks that shard next.
	MovedTo uint32
}

// Errorf returns an Error with a formatted message. It marks the request as not applied, which is true of every
// refusal by a machine.
func Errorf(reason typesv1.Reason, format string, args ...any) *Error {
	return &Error{Reason: reason, Message: fmt.Sprintf(format, args...), NotApplied: true}
}

// Error returns the message for people.
func (e *Error) Error() string { return e.Message }

// Is reports whether target is an *Error with the same reason, so that errors.Is(err, &Error{Reason: r})
// checks for a reason.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Reason == e.Reason
}

// ReasonOf returns the reason of the first *Error in err's chain, and
// REASON_UNSPECIFIED when there is none.
func ReasonOf(err error) typesv1.Reason {
	var e *Error
	if errors.As(err, &e) {
		return e.Reason
	}
	return typesv1.Reason_REASON_UNSPECIFIED
}

// Detail returns the form of the error that travels on the wire.
func (e *Error) Detail() *typesv1.ErrorDetail {
	return &typesv1.ErrorDetail{
		Reason:        e.Reason,
		Message:       e.Message,
		LeaderId:      e.LeaderID,
		LeaderAddress: e.LeaderAddress,
		Shard:         uint64(e.Shard),
		CurrentSeq:    e.CurrentSeq,
		NotApplied:    e.NotApplied,
		MovedToShard:  e.MovedTo,
	}
}

// FromDetail is the inverse of Detail. It returns nil for nil.
func FromDetail(d *typesv1.ErrorDetail) *Error {
	if d == nil {
		return nil
	}
	return &Error{
		Reason:        d.GetReason(),
		Message:       d.GetMessage(),
		LeaderID:      d.GetLeaderId(),
		LeaderAddress: d.GetLeaderAddress(),
		Shard:         uint32(d.GetShard()),
		CurrentSeq:    d.GetCurrentSeq(),
		NotApplied:    d.GetNotApplied(),
		MovedTo:       d.GetMovedToShard(),
	}
}
