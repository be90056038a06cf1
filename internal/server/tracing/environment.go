package tracing

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

const (
	// defaultRatio is the part of the calls without a trace of their own that begin one.
	defaultRatio = 0.01
	// lastSpans is how long a server that stops waits for the collector.
	lastSpans = time.Second
	// complainEvery is how often the log says that the collector takes no spans.
	complainEvery = time.Minute
)

// FromEnvironment returns a Tracing for the collector that the variables of OpenTelemetry name, and nil if they name none:
// the exporter would then send to this machine. A collector that does not work disturbs nothing: the log says so.
// So does a value that is not understood, which is ignored, as the specification of OpenTelemetry demands.
func FromEnvironment(ctx context.Context, node, version string, log *slog.Logger) (*Tracing, error) {
	if !wanted(log) {
		return nil, nil
	}
	exporter, err := otlptrace.New(ctx, newClient(log))
	if err != nil {
		return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_ENDPOINT: %w", err)
	}
	about, err := resource.New(ctx, resource.WithAttributes(
		attribute.String("service.name", "spex"), attribute.String("service.instance.id", node), attribute.String("service.version", version),
	), resource.WithFromEnv(), resource.WithTelemetrySDK())
	if err != nil {
		log.Warn("a part of OTEL_RESOURCE_ATTRIBUTES is ignored: write key=value, separated by commas", "error", err)
	}
	opts := []sdktrace.TracerProviderOption{sdktrace.WithBatcher(exporter), sdktrace.WithResource(about)}
	if !knownSampler(log) {
		opts = append(opts, sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(defaultRatio))))
	}
	// The SDK reads variables too, and would report their mistakes in a format of its own.
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { log.Warn("a variable of OpenTelemetry is wrong", "error", err) }))
	provider := sdktrace.NewTracerProvider(opts...)
	failed := &complaints{log: log}
	otel.SetErrorHandler(failed)
	t := New(provider)
	t.close = func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, lastSpans)
		defer cancel()
		if err := provider.Shutdown(ctx); err != nil {
			failed.Handle(err)
		}
	}
	return t, nil
}

// choice returns a variable whose values ignore case.
func choice(name string) string { return strings.ToLower(strings.TrimSpace(os.Getenv(name))) }

func ignore(log *slog.Logger, name, value, supported string) {
	log.Warn("a value for OpenTelemetry is not supported, and is ignored", "variable", name, "value", value, "supported", supported)
}

// wanted reports whether the variables name a collector, and do not switch the export to it off.
func wanted(log *slog.Logger) bool {
	if choice("OTEL_EXPORTER_OTLP_ENDPOINT") == "" && choice("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") == "" {
		return false
	}
	switch disabled := choice("OTEL_SDK_DISABLED"); disabled {
	case "true":
		return false
	case "", "false":
	default:
		ignore(log, "OTEL_SDK_DISABLED", disabled, "true, false")
	}
	for exporter := range strings.SplitSeq(choice("OTEL_TRACES_EXPORTER"), ",") {
		switch exporter = strings.TrimSpace(exporter); exporter {
		case "none":
			return false
		case "", "otlp":
		default:
			ignore(log, "OTEL_TRACES_EXPORTER", exporter, "otlp, none")
		}
	}
	return true
}

func newClient(log *slog.Logger) otlptrace.Client {
	for _, name := range []string{"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"} {
		switch protocol := choice(name); protocol {
		case "grpc":
			return otlptracegrpc.NewClient()
		case "http/protobuf", "http/json": // the client reads the variable too
			return otlptracehttp.NewClient()
		case "":
		default:
			ignore(log, name, protocol, "http/protobuf, http/json, grpc")
		}
	}
	return otlptracehttp.NewClient()
}

// knownSampler reports whether the variables choose a sampler that the SDK has. With another, it would trace every call.
func knownSampler(log *slog.Logger) bool {
	sampler := choice("OTEL_TRACES_SAMPLER")
	switch strings.TrimPrefix(sampler, "parentbased_") {
	case "always_on", "always_off", "traceidratio":
		return true
	case "":
	default:
		ignore(log, "OTEL_TRACES_SAMPLER", sampler, "always_on, always_off, traceidratio, each also after parentbased_")
	}
	return false
}

// complaints logs the errors of the exporter. It implements otel.ErrorHandler.
type complaints struct {
	log *slog.Logger

	mu   sync.Mutex // guards last
	last time.Time
}

// Handle logs an error, unless one was logged shortly before.
func (c *complaints) Handle(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); now.Sub(c.last) >= complainEvery {
		c.last = now
		c.log.Warn("the collector of OpenTelemetry does not take the spans of this node", "error", err)
	}
}
