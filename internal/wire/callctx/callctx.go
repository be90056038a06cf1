// Package callctx carries values of a call besides its request: the name of the caller
// (the principal), who takes turns with others, and the trace that the call belongs to.
// The public API puts them into the context. The layers below read them when they log a
// command or forward a request to another node. The package also divides the time that a call has left. It
// imports no other package of Spex, so that every layer may import it.
package callctx

import (
	"context"
	"strings"

	"google.golang.org/grpc/peer"
)

type key int

const (
	principalKey key = iota
	traceKey
	limitsKey
	addressKey
	callerKey
	entriesKey
	deferrableKey
)

// Trace is a W3C trace context: the values of the headers `traceparent` and
// `tracestate`. An empty Parent means that the call is not traced.
type Trace struct {
	Parent string
	State  string
}

// WithPrincipal returns a context with the name of the caller.
func WithPrincipal(ctx context.Context, principal string) context.Context {
	return context.WithValue(ctx, principalKey, principal)
}

// Principal returns the name of the caller, and "" if the context has none.
func Principal(ctx context.Context) string {
	p, _ := ctx.Value(principalKey).(string)
	return p
}

// WithCaller returns a context for a call that another node has forwarded. caller is what Caller returned
// there.
func WithCaller(ctx context.Context, caller string) context.Context {
	return context.WithValue(ctx, callerKey, caller)
}

// anonymous is the principal of all callers without a name.
const anonymous = "anonymous"

// Caller returns who takes turns with others: the principal, or the connection of a caller without a
// name. It returns "" if the context belongs to no call.
func Caller(ctx context.Context) string {
	if c, _ := ctx.Value(callerKey).(string); c != "" {
		return c
	}
	principal := Principal(ctx)
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil && (principal == "" || principal == anonymous) {
		return p.Addr.String()
	}
	return principal
}

// WithDeferrable returns a context that says whether a leader may defer the steps of the call.
func WithDeferrable(ctx context.Context, deferrable bool) context.Context {
	if deferrable == Deferrable(ctx) {
		return ctx
	}
	return context.WithValue(ctx, deferrableKey, deferrable)
}

// Deferrable reports whether a leader may defer the steps of the call, since nobody waits for the response.
func Deferrable(ctx context.Context) bool {
	deferrable, _ := ctx.Value(deferrableKey).(bool)
	return deferrable
}

// ID returns the id of the trace, "" without one.
func (t Trace) ID() string {
	_, rest, _ := strings.Cut(t.Parent, "-")
	id, _, _ := strings.Cut(rest, "-")
	return id
}

// WithTrace returns a context that belongs to a trace.
func WithTrace(ctx context.Context, t Trace) context.Context {
	return context.WithValue(ctx, traceKey, t)
}

// TraceFrom returns the trace that the context belongs to, and the zero Trace if there
// is none.
func TraceFrom(ctx context.Context) Trace {
	t, _ := ctx.Value(traceKey).(Trace)
	return t
}
