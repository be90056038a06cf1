package tracing

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel"

	"github.com/spexio/spex/cluster"
	"github.com/spexio/spex/internal/wire/callctx"
)

// Without a collector nothing is traced, and that costs nothing.
func TestOff(t *testing.T) {
	for _, name := range []string{"OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"} {
		t.Setenv(name, "")
	}
	off, err := FromEnvironment(t.Context(), "n1", "v1", slog.New(slog.DiscardHandler))
	if off != nil || err != nil {
		t.Fatalf("got %v, %v", off, err)
	}
	if off.Adopt() != nil {
		t.Error("a server without a collector traces calls")
	}
	off.Close(t.Context())
	var peers cluster.Peers = tracedPeers{}
	ctx := callctx.WithTrace(context.Background(), callctx.Trace{Parent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"})
	if n := testing.AllocsPerRun(100, func() {
		if off.Peers(peers) != peers {
			t.Error("requests to other nodes are traced")
		}
		_, done := off.Forwarded(ctx)
		done()
	}); n != 0 {
		t.Errorf("it takes %v allocations", n)
	}
}

func TestFromEnvironment(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1")
	for _, c := range []struct {
		name, value   string
		traces, warns bool
	}{
		{"OTEL_EXPORTER_OTLP_PROTOCOL", "", true, false},
		{"OTEL_EXPORTER_OTLP_PROTOCOL", "gRPC", true, false},
		{"OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf", true, false},
		{"OTEL_EXPORTER_OTLP_PROTOCOL", "http/json", true, false},
		{"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "carrier pigeon", true, true},
		{"OTEL_SDK_DISABLED", "True", false, false},
		{"OTEL_SDK_DISABLED", "1", true, true},
		{"OTEL_TRACES_EXPORTER", "None", false, false},
		{"OTEL_TRACES_EXPORTER", "otlp, zipkin", true, true},
		{"OTEL_RESOURCE_ATTRIBUTES", "zone=a,rack", true, true},
		{"OTEL_TRACES_SAMPLER", "xray", true, true},
	} {
		t.Run(c.name+"="+c.value, func(t *testing.T) {
			t.Setenv(c.name, c.value)
			var log bytes.Buffer
			on, err := FromEnvironment(t.Context(), "n1", "v1", slog.New(slog.NewTextHandler(&log, nil)))
			on.Close(t.Context()) // there are no spans to send
			if err != nil || (on != nil) != c.traces || strings.Contains(log.String(), c.name) != c.warns {
				t.Errorf("%v, %v, log: %s", on, err, &log)
			}
		})
	}
}

// A collector that answers nothing neither keeps a server from stopping nor floods its log.
func TestCollectorHangs(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://"+listener.Addr().String())
	t.Setenv("OTEL_TRACES_SAMPLER", "always_on")
	var log bytes.Buffer
	on, err := FromEnvironment(t.Context(), "n1", "v1", slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	_, span := on.tracer.Start(t.Context(), "call")
	span.End()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	on.Close(ctx)
	otel.Handle(errors.New("again"))
	if n := strings.Count(log.String(), "does not take the spans"); n != 1 {
		t.Errorf("the log has %d lines about the collector: %s", n, log.String())
	}
}
