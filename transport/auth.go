package transport

import (
	"context"
	"strings"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// MaxPrincipalBytes bounds the name of a principal, since the log stores the name with every
// command.
const MaxPrincipalBytes = 256

// The gRPC metadata keys of the W3C trace context.
const (
	traceParentKey = "traceparent"
	traceStateKey  = "tracestate"
	// The standard requires that at least this many bytes of tracestate are passed on. Spex drops a
	// longer tracestate.
	maxTraceState = 512
)

// Authenticator identifies callers. A *guard.Guard is one; nil admits every caller.
type Authenticator interface {
	// Identify finds out who makes the call whose context is ctx. fullMethod is the gRPC method,
	// "/service/method". An error refuses the call: an error with a reason and a gRPC status are sent
	// unchanged, and any other error becomes UNAUTHENTICATED. Identify is called concurrently, once for each call or stream,
	// and must honour ctx.
	Identify(ctx context.Context, fullMethod string) (*guard.Caller, error)
	// Hold keeps the rights of a caller up to date while its stream is open. The returned context ends,
	// with the reason as its cause, when the caller is no longer admitted.
	Hold(ctx context.Context, c *guard.Caller) (_ context.Context, release func())
}

// IncomingTrace returns ctx with the trace context of the incoming gRPC metadata, if the metadata
// has a well-formed one.
func IncomingTrace(ctx context.Context) context.Context {
	parents := metadata.ValueFromIncomingContext(ctx, traceParentKey)
	// The standard says to ignore a trace with more than one traceparent.
	if len(parents) != 1 || !validTraceParent(parents[0]) {
		return ctx
	}
	trace := callctx.Trace{Parent: parents[0]}
	if state := strings.Join(metadata.ValueFromIncomingContext(ctx, traceStateKey), ","); len(state) <= maxTraceState {
		trace.State = state
	}
	return callctx.WithTrace(ctx, trace)
}

// OutgoingTrace returns ctx with its trace context added to the outgoing gRPC metadata, for a
// request that this node passes on to another one.
func OutgoingTrace(ctx context.Context) context.Context {
	trace := callctx.TraceFrom(ctx)
	if trace.Parent == "" {
		return ctx
	}
	pairs := []string{traceParentKey, trace.Parent}
	if trace.State != "" {
		pairs = append(pairs, traceStateKey, trace.State)
	}
	return metadata.AppendToOutgoingContext(ctx, pairs...)
}

// validTraceParent reports whether v is version-traceid-parentid-flags in lower-case hex with ids
// that are not zero. Versions after 00 may have more parts.
func validTraceParent(v string) bool {
	const length = 2 + 1 + 32 + 1 + 16 + 1 + 2
	if len(v) < length || len(v) > maxTraceState {
		return false
	}
	if v[:2] == "00" && len(v) != length || v[:2] == "ff" || len(v) > length && v[length] != '-' {
		return false
	}
	if v[2] != '-' || v[35] != '-' || v[52] != '-' {
		return false
	}
	for _, part := range []string{v[:2], v[3:35], v[36:52], v[53:55]} {
		if strings.Trim(part, "0123456789abcdef") != "" {
			return false
		}
	}
	return strings.Trim(v[3:35], "0") != "" && strings.Trim(v[36:52], "0") != ""
}

// authenticate identifies the caller with a, and returns ctx with the caller and its trace. It returns a context
// also with an error, since a refused call is logged with its trace.
func authenticate(ctx context.Context, a Authenticator, fullMethod string) (context.Context, *guard.Caller, error) {
	ctx = IncomingTrace(ctx)
	c, err := a.Identify(ctx, fullMethod)
	if err != nil {
		if _, ok := status.FromError(err); ok || api.ErrorOf(err) != nil {
			return ctx, nil, err
		}
		return ctx, nil, refusal.Errorf(typesv1.Reason_REASON_UNAUTHENTICATED, "%v", err)
	}
	if c.Name == "" || len(c.Name) > MaxPrincipalBytes || !utf8.ValidString(c.Name) {
		return ctx, nil, refusal.Errorf(typesv1.Reason_REASON_UNAUTHENTICATED,
			"the name of the caller has %d bytes; it must have 1 to %d bytes of UTF-8", len(c.Name), MaxPrincipalBytes)
	}
	ctx = guard.WithCaller(callctx.WithAddress(callctx.WithPrincipal(ctx, c.Name), c.Address), c)
	return callctx.WithLimits(ctx, c.Limits(fullMethod)), c, nil
}

// checkedStream refuses the first message of a stream if the caller lacks a right for it. The other messages
// of an upload have neither a namespace nor a specification.
type checkedStream struct {
	grpc.ServerStream
	caller  *guard.Caller
	method  string
	checked bool
}

func (s *checkedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil || s.checked {
		return err
	}
	s.checked = true
	return s.caller.Check(s.method, m)
}
