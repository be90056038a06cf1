// Package tracing sends the spans of calls to OpenTelemetry. A call of a client is a span of otelgrpc. Below it are the
// way to another node, the log entry, and the verdict. The context carries a trace as callctx.Trace, which also goes from
// node to node.
//
// The span "forward" is the way to the shard's leader and back. "commit" is the time in the Raft log, which its attributes divide
// into queue, disk and quorum. "judge" lasts from the commit to the response.
package tracing

import (
	"context"
	"strings"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"

	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/protocol"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Tracing makes the spans of a node. The methods of a nil Tracing do nothing.
type Tracing struct {
	provider trace.TracerProvider
	tracer   trace.Tracer
	close    func(context.Context)
}

// New returns a Tracing that gives its spans to provider.
func New(provider trace.TracerProvider) *Tracing {
	return &Tracing{provider: provider, tracer: provider.Tracer("github.com/spexio/spex"), close: func(context.Context) {}}
}

// Close sends the spans that are left.
func (t *Tracing) Close(ctx context.Context) {
	if t != nil {
		t.close(ctx)
	}
}

// Calls returns what makes a span of each call of the API that has one response. Streams have none: they last for days. t must not be nil.
func (t *Tracing) Calls() (stats.Handler, grpc.UnaryServerInterceptor) {
	return otelgrpc.NewServerHandler(
		otelgrpc.WithTracerProvider(t.provider), otelgrpc.WithPropagators(propagation.TraceContext{}), otelgrpc.WithMeterProvider(noop.NewMeterProvider()),
		otelgrpc.WithFilter(func(info *stats.RPCTagInfo) bool { return unary[info.FullMethodName] }),
	), t.call
}

// unary has the calls of the API that have one request and one answer.
var unary = func() map[string]bool {
	found := map[string]bool{}
	for _, service := range []grpc.ServiceDesc{
		*protocol.StrictInstanceService(), spexv1.SpecificationService_ServiceDesc, spexv1.ModelService_ServiceDesc, spexv1.ClusterService_ServiceDesc, spexv1.AccessService_ServiceDesc,
		spexv1.BackupService_ServiceDesc, spexv1.ErasureService_ServiceDesc, spexv1.MigrationService_ServiceDesc,
		spexv1.RolloutService_ServiceDesc, spexv1.CountService_ServiceDesc,
		spexv1.FlushService_ServiceDesc, spexv1.SourceService_ServiceDesc, spexv1.OutboxService_ServiceDesc, spexv1.TriageService_ServiceDesc, spexv1.NamespaceService_ServiceDesc, spexv1.ShardService_ServiceDesc,
		spexv1.DiagnosisService_ServiceDesc,
	} {
		for _, m := range service.Methods {
			found["/"+service.ServiceName+"/"+m.MethodName] = true
		}
	}
	return found
}()

// call makes the span of otelgrpc the parent of what happens for the call.
func (t *Tracing) call(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if !trace.SpanFromContext(ctx).IsRecording() {
		return next(ctx, req)
	}
	ctx, done := t.entries(callctx.WithTrace(ctx, traceOf(ctx)))
	defer done()
	return next(ctx, req)
}

// Adopt returns a function that puts the span of a call into the form that goes from node to node, so that the log names
// its trace; nil for a nil Tracing.
func (t *Tracing) Adopt() func(context.Context) context.Context {
	if t == nil {
		return nil
	}
	return func(ctx context.Context) context.Context {
		if !trace.SpanContextFromContext(ctx).IsSampled() {
			return ctx
		}
		return callctx.WithTrace(ctx, traceOf(ctx))
	}
}

// entries returns a context in which the log entries of a call are measured, and a function that makes spans of them.
func (t *Tracing) entries(ctx context.Context) (context.Context, func()) {
	e := callctx.EntriesFrom(ctx)
	if e == nil {
		e = &callctx.Entries{}
		ctx = callctx.WithEntries(ctx, e)
	}
	return ctx, func() {
		spent := e.Most()
		if spent.Began.IsZero() {
			return // this node has proposed nothing
		}
		stored := spent.Began.Add(spent.Queue + spent.Disk + spent.Quorum)
		_, commit := t.tracer.Start(ctx, "commit", trace.WithTimestamp(spent.Began), trace.WithAttributes(
			attribute.Float64("spex.queue_seconds", spent.Queue.Seconds()), attribute.Float64("spex.disk_seconds", spent.Disk.Seconds()), attribute.Float64("spex.quorum_seconds", spent.Quorum.Seconds()),
		))
		commit.End(trace.WithTimestamp(stored))
		_, judge := t.tracer.Start(ctx, "judge", trace.WithTimestamp(stored))
		judge.End(trace.WithTimestamp(later(time.Now(), stored)))
	}
}

func later(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}

// Peers returns peers with a span for each request of a client that goes to another node. Raft's messages, and what nodes
// ask each other on their own, have none.
func (t *Tracing) Peers(peers cluster.Peers) cluster.Peers {
	if t == nil {
		return peers
	}
	return tracedPeers{peers, t}
}

type tracedPeers struct {
	cluster.Peers
	t *Tracing
}

// Forward implements cluster.Peers.
func (p tracedPeers) Forward(ctx context.Context, to string, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	ctx, end := p.t.forward(ctx, to)
	resp, err := p.Peers.Forward(ctx, to, req)
	end(err)
	return resp, err
}

// Propose implements cluster.Peers.
func (p tracedPeers) Propose(ctx context.Context, to string, req *peerv1.ProposeRequest) (*peerv1.ProposeResponse, error) {
	ctx, end := p.t.forward(ctx, to)
	resp, err := p.Peers.Propose(ctx, to, req)
	end(err)
	return resp, err
}

// forward begins the span of a request to another node, if the request belongs to a trace that is recorded.
func (t *Tracing) forward(ctx context.Context, to string) (context.Context, func(error)) {
	parent, recorded := contextOf(ctx)
	if !recorded {
		return ctx, func(error) {}
	}
	inner, span := t.tracer.Start(parent, "forward", trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(attribute.String("spex.to", to)))
	return callctx.WithTrace(ctx, traceOf(inner)), func(err error) {
		if err != nil {
			span.SetStatus(codes.Error, err.Error())
		}
		span.End()
	}
}

// Forwarded surrounds a request that another node has forwarded: its log entry and its verdict become spans.
func (t *Tracing) Forwarded(ctx context.Context) (context.Context, func()) {
	if t == nil {
		return ctx, func() {}
	}
	parent, recorded := contextOf(ctx)
	if !recorded {
		return ctx, func() {}
	}
	// The spans must belong to the trace, and the request must keep its deadline and its values.
	return t.entries(trace.ContextWithRemoteSpanContext(ctx, trace.SpanContextFromContext(parent)))
}

const traceParent, traceState = "traceparent", "tracestate"

// lowestFlags is the place of the last digit of the flags in a traceparent.
const lowestFlags = 54

// contextOf returns a context with the span that callctx.TraceFrom names, and whether its trace is recorded.
func contextOf(ctx context.Context) (context.Context, bool) {
	from := callctx.TraceFrom(ctx)
	if len(from.Parent) <= lowestFlags || strings.IndexByte("13579bdf", from.Parent[lowestFlags]) < 0 { // the flag "sampled" is the lowest bit
		return ctx, false
	}
	parent := propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{traceParent: from.Parent, traceState: from.State})
	return parent, trace.SpanContextFromContext(parent).IsSampled()
}

// traceOf returns the span of a context in the form that goes from node to node.
func traceOf(ctx context.Context) callctx.Trace {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return callctx.Trace{Parent: carrier[traceParent], State: carrier[traceState]}
}
