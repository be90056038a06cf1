package client

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/text/steptext"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Sentinels for errors.Is, one for each reason that the API knows. An *Error
// matches the sentinel of its reason.
var (
	ErrInvalidArgument           = errors.New("client: invalid argument")
	ErrLimitExceeded             = errors.New("client: limit exceeded")
	ErrReservedName              = errors.New("client: reserved name")
	ErrSpecificationNotFound     = errors.New("client: specification not found")
	ErrImplModelNotFound         = errors.New("client: implementation model not found")
	ErrInstanceInUse             = errors.New("client: instance identifier already in use")
	ErrInstanceNotFound          = errors.New("client: instance identifier not found")
	ErrSequenceMismatch          = errors.New("client: the step would not get the expected sequence number")
	ErrRequestIDReused           = errors.New("client: request id reused with another body")
	ErrOutcomeUnknown            = errors.New("client: it is unknown whether the request was applied")
	ErrNotLeader                 = errors.New("client: node is not the leader")
	ErrNoLeader                  = errors.New("client: no leader")
	ErrQueueFull                 = errors.New("client: proposal queue is full")
	ErrModelLimit                = errors.New("client: the model has reached its limit of transitions")
	ErrHeldLimit                 = errors.New("client: too many steps are held: they wait for the steps that they follow from")
	ErrModelMode                 = errors.New("client: operation does not fit the mode of the model")
	ErrSealAborted               = errors.New("client: sealing was aborted")
	ErrWrongCluster              = errors.New("client: the node belongs to another cluster")
	ErrWrongTarget               = errors.New("client: the request reached a node that it is not for, or that does not have the group")
	ErrGroupHalted               = errors.New("client: the group has stopped on the node after an entry that it could not apply")
	ErrUnavailable               = errors.New("client: unavailable")
	ErrSpecificationNotInstalled = errors.New("client: the specification is not installed on the shard")
	ErrFeatureLevel              = errors.New("client: feature level too low")
	ErrNodeConflict              = errors.New("client: node conflict")
	ErrDeserialisationFailed     = errors.New("client: the server could not decode the message")
	ErrInternal                  = errors.New("client: internal error of the server")
	ErrUploadIncomplete          = errors.New("client: parts of an upload are missing or damaged")
	ErrDeviationNotFound         = errors.New("client: deviation not found")
	ErrModelNotEquivalent        = errors.New("client: the model would not be equivalent to its specification")
	ErrModelChanged              = errors.New("client: model has changed since it was read")
	ErrNodeNotFound              = errors.New("client: node not found")
	ErrNodeRemoved               = errors.New("client: node was removed from the cluster")
	ErrPlacementChanged          = errors.New("client: placement has changed since it was read")
	ErrDiskSpace                 = errors.New("client: the cluster has no room left on its disks")
	ErrMemory                    = errors.New("client: the cluster has no memory left for new instances")
	ErrUnauthenticated           = errors.New("client: the cluster does not admit the token or certificate")
	ErrPermissionDenied          = errors.New("client: the caller lacks a role")
)

// Sentinels for errors that are not a reason of the API.
var (
	// ErrUnspecified is matched by an *Error that came without a reason, for
	// example from a proxy between the client and the cluster.
	ErrUnspecified = errors.New("client: the error came without a reason")
	// ErrClosed is returned by calls on a closed Client or Stream.
	ErrClosed = errors.New("client: closed")
	// ErrNotGRPC is matched by an *Error from an address where another HTTP server answers, such as the one of
	// --http-listen.
	ErrNotGRPC = errors.New("client: the address is not for gRPC")
	// ErrDeviationStillEquivalent is matched by a DeviationError with the verdict
	// DEVIATION_STILL_EQUIVALENT.
	ErrDeviationStillEquivalent = errors.New("client: the model does not have the step; with it, the model would still be equivalent to the specification")
	// ErrDeviationNotEquivalent is matched by a DeviationError with the verdict
	// DEVIATION_NOT_EQUIVALENT, for every forbidden step, and for a step at which Spex found a run violation.
	ErrDeviationNotEquivalent = errors.New("client: the model does not have the step; with it, the model would not be equivalent to the specification")
	// ErrTransitionTimeout is matched by a DeviationError whose judgement has the reason TRANSITION_TIMEOUT.
	ErrTransitionTimeout = errors.New("client: transition timeout")
	// ErrRuleBroken is matched by a DeviationError whose step broke a rule. Its response has BrokenRules and Findings.
	ErrRuleBroken = errors.New("client: the step breaks a rule")
	// ErrRuleOverdue is matched by the DeviationError with which a Handler hears that the deadline of a rule has passed.
	ErrRuleOverdue = errors.New("client: a step that a rule expects is overdue")
)

// reasonRuleOverdue is the code of the judgement that the client makes of a report RULE_OVERDUE.
const reasonRuleOverdue = "RULE_OVERDUE"

// reasonTransitionTimeout is the code of a judgement about a step that came too late.
const reasonTransitionTimeout = "TRANSITION_TIMEOUT"

// Error describes a call that failed. It matches the sentinel of its Reason. If the client gave up
// the call, the error also matches context.DeadlineExceeded or context.Canceled.
type Error struct {
	// Reason is the cause that the server named, or REASON_UNSPECIFIED if it named none. If the
	// client gave up the call, Reason comes from the last attempt that had a reason.
	Reason typesv1.Reason
	// Code is the gRPC status code of the last attempt.
	Code codes.Code
	// Message explains the error to people.
	Message string
	// RequestID is the request id of a write. The caller may repeat the write with it.
	RequestID string
	// NotApplied is set when it is certain that no attempt of the request was applied. When it
	// is not set, a write may or may not be stored: repeat it with the same RequestID.
	NotApplied bool
	// CurrentSeq is the sequence number of the instance's last step, for REASON_SEQUENCE_MISMATCH.
	CurrentSeq uint64
	// Shard is the shard that answered; 0 when it is not known.
	Shard uint32
	// LeaderID and LeaderAddress name the leader, for REASON_NOT_LEADER, when it is known.
	LeaderID, LeaderAddress string
	// Attempts counts how often the request was sent.
	Attempts int

	causes []error
}

// Error returns the message for people, with the reason in front.
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString("spex: ")
	if e.Reason != typesv1.Reason_REASON_UNSPECIFIED {
		b.WriteString(strings.TrimPrefix(e.Reason.String(), "REASON_"))
		b.WriteString(": ")
	}
	b.WriteString(e.Message)
	return b.String()
}

// Is reports whether target is the sentinel of the reason, or an *Error with the same reason.
func (e *Error) Is(target error) bool {
	if info, ok := reasons[e.Reason]; ok && target == info.sentinel {
		return true
	}
	t, ok := target.(*Error)
	return ok && t.Reason == e.Reason
}

// Unwrap returns the causes: the error of the context when the call was given up, and the gRPC status.
func (e *Error) Unwrap() []error { return e.causes }

// Temporary reports whether the same request may succeed later. This includes a request that
// was given up, if the caller repeats it with a context that has not ended.
func (e *Error) Temporary() bool {
	if e.Reason != typesv1.Reason_REASON_UNSPECIFIED {
		return reasons[e.Reason].fate == retryElsewhere || e.stay()
	}
	switch e.Code {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Aborted:
		return true
	default:
		return false
	}
}

// unanswered reports whether an attempt ran out of time before an answer came.
func (e *Error) unanswered() bool { return e.Reason == 0 && e.Code == codes.DeadlineExceeded }

// unserved reports whether the node has said that it cannot serve the request, while another node may.
func (e *Error) unserved() bool {
	return reasons[e.Reason].fate == retryElsewhere && e.Reason != typesv1.Reason_REASON_NOT_LEADER
}

// stay reports whether another node would answer the same.
func (e *Error) stay() bool { return reasons[e.Reason].fate == retryHere }

// DeviationError reports that the error policy of the specification rejects the verdict about a
// step, or a rule that it broke. The step IS stored, and Response describes it. Do not send the step again.
type DeviationError struct {
	// Response is the answer about the stored step, never nil.
	Response *spexv1.StepResponse
}

// Error returns the conformance, the step and the explanation.
func (e *DeviationError) Error() string {
	r := e.Response
	what := r.GetConformance()
	if e.Is(ErrTransitionTimeout) {
		what = "transition timeout"
	} else if e.Is(ErrRuleOverdue) {
		return "spex: " + steptext.Prose(r.GetExplanation())
	}
	step := r.GetFromState() + " " + steptext.Arrow(r.GetAction()) + " " + r.GetState()
	if r.GetAction() == Begin {
		step = steptext.Transition("", Begin, r.GetState())
	}
	s := fmt.Sprintf("spex: %s: instance %q, seq %d: %s", what, r.GetId(), r.GetSeq(), step)
	if why := r.GetExplanation(); why != "" {
		s += ": " + steptext.Prose(why)
	}
	return s
}

// noticed reports whether Spex found a run violation at this step: the steps of the instance
// together violate the specification.
func noticed(r *spexv1.StepResponse) bool {
	return r.GetRunViolation() != nil && r.GetRunViolation().GetFoundSeq() == r.GetSeq()
}

// Is reports whether target is the sentinel of the verdict. A forbidden step, and one at which
// Spex found a run violation, also matches ErrDeviationNotEquivalent.
func (e *DeviationError) Is(target error) bool {
	switch target {
	case ErrDeviationStillEquivalent:
		return e.Response.GetVerdict() == typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT
	case ErrDeviationNotEquivalent:
		return e.Response.GetVerdict() == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT || noticed(e.Response) ||
			e.Response.GetConformance() == ConformanceForbidden
	case ErrTransitionTimeout:
		return e.Response.GetJudgement().GetReason() == reasonTransitionTimeout
	case ErrRuleBroken:
		return len(e.Response.GetBrokenRules()) > 0
	case ErrRuleOverdue:
		return e.Response.GetJudgement().GetReason() == reasonRuleOverdue
	default:
		return false
	}
}

// PartialError reports that some shards did not answer a request that goes to all of them. The
// caller has received the answers of the other shards.
type PartialError struct {
	// Failures names the shards and their errors; it is never empty.
	Failures []*spexv1.ShardFailure
}

// Error names the shards.
func (e *PartialError) Error() string {
	parts := make([]string, 0, len(e.Failures))
	for _, f := range e.Failures {
		parts = append(parts, fmt.Sprintf("shard %d: %s", f.GetShard(), f.GetError().GetMessage()))
	}
	return fmt.Sprintf("spex: the answer is incomplete, %d shards failed: %s", len(e.Failures), strings.Join(parts, "; "))
}

// Unwrap returns an *Error for each failure.
func (e *PartialError) Unwrap() []error {
	out := make([]error, 0, len(e.Failures))
	for _, f := range e.Failures {
		out = append(out, fromDetail(f.GetError()))
	}
	return out
}

// ResultError returns the error of one result of a batch or a stream: nil when
// the step is stored and not rejected, *DeviationError when it is stored and the
// policy rejects its verdict, else *Error.
func ResultError(r *spexv1.TransitionResult) error {
	switch o := r.GetOutcome().(type) {
	case *spexv1.TransitionResult_Response:
		return rejection(o.Response)
	case *spexv1.TransitionResult_Error:
		e := fromDetail(o.Error)
		e.RequestID = r.GetRequestId()
		return e
	default:
		return &Error{Code: codes.Internal, Message: "the server sent a result without an outcome", RequestID: r.GetRequestId()}
	}
}

// rejection returns the DeviationError of a response that the policy rejects, else nil.
func rejection(r *spexv1.StepResponse) error {
	if r.GetRejected() {
		return &DeviationError{Response: r}
	}
	return nil
}

// deviates reports whether a step is stored and judged, and is neither ok nor merely unchecked.
func deviates(r *spexv1.StepResponse) bool {
	switch r.GetConformance() {
	case ConformanceNew, ConformanceUnclear, ConformanceForbidden:
		return true
	}
	return false
}

// fromDetail builds an Error from a detail, which may be nil.
func fromDetail(d *typesv1.ErrorDetail) *Error {
	return &Error{
		Reason:        d.GetReason(),
		Code:          codes.Unknown,
		Message:       d.GetMessage(),
		NotApplied:    d.GetNotApplied(),
		CurrentSeq:    d.GetCurrentSeq(),
		Shard:         uint32(d.GetShard()),
		LeaderID:      d.GetLeaderId(),
		LeaderAddress: d.GetLeaderAddress(),
	}
}

// GivenUp returns the Error of a call that ended because its context ended. Engines use it. cause
// is the error of the context.
func GivenUp(cause error, notApplied bool) *Error {
	e := &Error{Code: codes.DeadlineExceeded, Message: fmt.Sprintf("the request was given up: %v", cause), NotApplied: notApplied, causes: []error{cause}}
	if cause != context.DeadlineExceeded {
		e.Code = codes.Canceled
	}
	return e
}

// toDetail is the inverse of fromDetail, for results that the client builds itself.
func (e *Error) toDetail() *typesv1.ErrorDetail {
	return &typesv1.ErrorDetail{
		Reason:        e.Reason,
		Message:       e.Message,
		NotApplied:    e.NotApplied,
		CurrentSeq:    e.CurrentSeq,
		Shard:         uint64(e.Shard),
		LeaderId:      e.LeaderID,
		LeaderAddress: e.LeaderAddress,
	}
}

// fromRPC builds an Error from the error of an RPC.
func fromRPC(err error) *Error {
	var own *Error
	if errors.As(err, &own) { // the client itself refused the request
		return own
	}
	st, ok := status.FromError(err)
	if !ok {
		st = status.FromContextError(err)
	}
	for _, d := range st.Details() {
		if detail, ok := d.(*typesv1.ErrorDetail); ok {
			e := fromDetail(detail)
			e.Code = st.Code()
			e.causes = []error{err}
			if e.Message == "" {
				e.Message = st.Message()
			}
			return e
		}
	}
	e := &Error{Code: st.Code(), Message: st.Message(), causes: []error{err}}
	if problem := tlsError(e.Message); problem != nil {
		e.Message, e.causes = problem.Problem, append(e.causes, problem)
	}
	if isHTTP(e) {
		e.Message, e.causes = "the server answers with HTTP, not with gRPC: clients need the address of --listen, not that of --http-listen or --metrics-listen", append(e.causes, ErrNotGRPC)
	}
	// If a server's answer has no detail, gRPC itself has refused the request.
	switch st.Code() {
	case codes.InvalidArgument:
		e.Reason = typesv1.Reason_REASON_INVALID_ARGUMENT
	case codes.ResourceExhausted:
		e.Reason = typesv1.Reason_REASON_LIMIT_EXCEEDED
	case codes.Unavailable:
		e.Reason = typesv1.Reason_REASON_UNAVAILABLE
	case codes.DeadlineExceeded:
		e.causes = append(e.causes, context.DeadlineExceeded)
	case codes.Canceled:
		e.causes = append(e.causes, context.Canceled)
	}
	return e
}

// isHTTP reports whether an HTTP server without gRPC has answered a call. gRPC says so only in the text of the error.
// Proxies whose gRPC server is down answer with HTTP too, and with the code Unavailable.
func isHTTP(e *Error) bool {
	return strings.Contains(e.Message, "the frame header looked like an HTTP/1.1 header") ||
		e.Code != codes.Unavailable && strings.Contains(e.Message, "received unexpected content-type")
}

// status returns the error in the form in which a server sends it.
func (e *Error) status() error {
	st := status.New(codes.Unavailable, e.Message)
	if with, err := st.WithDetails(e.toDetail()); err == nil {
		st = with
	}
	return st.Err()
}
