package callctx

import (
	"context"
	"slices"
)

// Limits name the only specifications that a caller may touch, by namespace; none means all. The
// namespace "*" stands for those that are not in the map. A nil map has no limits.
type Limits map[string][]string

// In returns the only specifications that the caller may touch in a namespace, nil for all.
func (l Limits) In(namespace string) []string {
	if specs, ok := l[namespace]; ok {
		return specs
	}
	return l["*"]
}

// Allow reports whether the caller may touch a specification.
func (l Limits) Allow(namespace, spec string) bool {
	specs := l.In(namespace)
	return len(specs) == 0 || slices.Contains(specs, spec)
}

// WithLimits returns a context with the limits of the caller.
func WithLimits(ctx context.Context, l Limits) context.Context {
	if l == nil && LimitsFrom(ctx) == nil {
		return ctx
	}
	return context.WithValue(ctx, limitsKey, l)
}

// LimitsFrom returns the limits of the caller, and nil if there are none.
func LimitsFrom(ctx context.Context) Limits {
	l, _ := ctx.Value(limitsKey).(Limits)
	return l
}

// WithAddress returns a context with the address that the caller called from.
func WithAddress(ctx context.Context, address string) context.Context {
	return context.WithValue(ctx, addressKey, address)
}

// Address returns the address that the caller called from, and "" if the context has none.
func Address(ctx context.Context) string {
	a, _ := ctx.Value(addressKey).(string)
	return a
}

// The HTTP front sends these headers to the gRPC server of its own process: the address of the caller, and
// the name in the client certificate. The server ignores them on any other connection.
const (
	AddressHeader     = "spex-caller-address"
	CertificateHeader = "spex-caller-certificate"
)
