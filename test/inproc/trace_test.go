package inproc

import (
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/server/tracing"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestForwardedWriteIsOneTrace: a step that one node passes to another is one trace, with the way between them, the log
// entry on the leader, and the verdict.
func TestForwardedWriteIsOneTrace(t *testing.T) { inBubble(t, testForwardedWriteIsOneTrace) }

func testForwardedWriteIsOneTrace(t *testing.T) {
	spans := tracetest.NewInMemoryExporter()
	c := Start(t, Options{Shards: 1, Configure: func(node int, cfg *server.Config) {
		cfg.Tracing = tracing.New(sdktrace.NewTracerProvider(sdktrace.WithSyncer(spans), sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.NeverSample())),
			sdktrace.WithResource(resource.NewSchemaless(attribute.Int("node", node)))))
	}})
	cl := c.Client()
	apply(t, cl, pingPong("walk"))
	mustInit(t, cl, "walk", "w")
	leader := c.Leader(0, 1)
	other := (leader + 1) % 3
	if n := len(spans.GetSpans()); n > 0 {
		t.Errorf("%d spans of calls without a trace", n)
	}
	const id = "0af7651916cd43dd8448eb211c80319c"
	ctx := metadata.AppendToOutgoingContext(testContext(t), "traceparent", "00-"+id+"-b7ad6b7169203331-03") // sampled, and random
	if _, err := spexv1.NewInstanceServiceClient(dialNode(t, c, other)).Transition(ctx, &spexv1.TransitionRequest{Id: "w", Action: "ping", ToState: "right", RequestId: requestID()}); err != nil {
		t.Fatal(err)
	}
	type place struct {
		parent string
		node   int64
	}
	want := map[string]place{
		"spex.v1.InstanceService/Transition": {"the client", int64(other)}, "forward": {"spex.v1.InstanceService/Transition", int64(other)},
		"commit": {"forward", int64(leader)}, "judge": {"forward", int64(leader)},
	}
	time.Sleep(time.Second) // spans end after the answer
	got := spans.GetSpans()
	names := map[string]string{"b7ad6b7169203331": "the client"}
	for _, s := range got {
		names[s.SpanContext.SpanID().String()] = s.Name
	}
	for _, s := range got {
		node, _ := s.Resource.Set().Value("node")
		if at := (place{names[s.Parent.SpanID().String()], node.AsInt64()}); at != want[s.Name] || s.SpanContext.TraceID().String() != id || s.EndTime.Before(s.StartTime) {
			t.Errorf("%s: %+v in the trace %s, want %+v", s.Name, at, s.SpanContext.TraceID(), want[s.Name])
		}
		delete(want, s.Name)
	}
	if len(want) > 0 {
		t.Errorf("there are no spans %v", want)
	}
}
