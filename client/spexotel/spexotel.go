// Package spexotel sends the steps of Spex along with the traces of OpenTelemetry, so that each
// step names the steps that it follows from, whichever program reported them. To enable
// this, add one line at the start of every program that reports steps or passes messages on:
//
//	otel.SetTextMapPropagator(spexotel.Propagator(propagation.NewCompositeTextMapPropagator(
//		propagation.TraceContext{}, propagation.Baggage{})))
//
// The instrumentation of HTTP, gRPC and brokers then does the rest: see [client.WithChain].
package spexotel

import (
	"context"
	"slices"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/client"
)

// header is the name of the message header that has the steps. Other programs may also have entries in
// this header.
const header = "baggage"

// Propagator returns a propagator that does what next does. It also makes steps follow from the
// steps that the sender of a message had reported.
func Propagator(next propagation.TextMapPropagator) propagation.TextMapPropagator {
	return propagator{next}
}

type propagator struct{ next propagation.TextMapPropagator }

// Inject implements propagation.TextMapPropagator.
func (p propagator) Inject(ctx context.Context, carrier propagation.TextMapCarrier) {
	p.next.Inject(ctx, carrier)
	client.Inject(ctx, carrier)
}

// Extract implements propagation.TextMapPropagator.
func (p propagator) Extract(ctx context.Context, carrier propagation.TextMapCarrier) context.Context {
	return client.Extract(p.next.Extract(ctx, carrier), carrier)
}

// Fields implements propagation.TextMapPropagator.
func (p propagator) Fields() []string {
	fields := p.next.Fields()
	if slices.Contains(fields, header) {
		return fields
	}
	return append(slices.Clip(fields), header)
}

// TraceID returns the id of the trace of ctx, or "" if there is none. As client.Options.TraceID, it lets each step keep its trace.
func TraceID(ctx context.Context) string {
	span := trace.SpanContextFromContext(ctx)
	if !span.HasTraceID() {
		return ""
	}
	return span.TraceID().String()
}

// Traced returns a context whose calls to Spex continue the trace of ctx on the servers, if the trace is recorded. A step with
// such a context is a call of its own, and so a little slower.
func Traced(ctx context.Context) context.Context {
	if !trace.SpanContextFromContext(ctx).IsSampled() {
		return ctx
	}
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	for name, value := range carrier {
		ctx = metadata.AppendToOutgoingContext(ctx, name, value)
	}
	return ctx
}
