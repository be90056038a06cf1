package transport

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
)

// StateTrailer is the trailer in which a health check explains its answer: why the node does not
// serve, or what is wrong although it serves.
const StateTrailer = "spex-state"

// maxStateBytes bounds the text in StateTrailer: some clients accept only 8 KiB of metadata.
const maxStateBytes = 1024

// Explain sets the function that explains the answers of health checks. It returns "" if nothing is
// wrong. It must return at once, and is called concurrently.
func (l *Lifecycle) Explain(f func() string) { l.explain.Store(&f) }

// explainedHealth is the health service of gRPC, with StateTrailer.
type explainedHealth struct {
	*health.Server
	lifecycle *Lifecycle
}

// Check implements healthpb.HealthServer.
func (h explainedHealth) Check(ctx context.Context, req *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	resp, err := h.Server.Check(ctx, req)
	if f := h.lifecycle.explain.Load(); f != nil && err == nil {
		if why := (*f)(); why != "" {
			_ = grpc.SetTrailer(ctx, metadata.Pairs(StateTrailer, printable(why))) // fails only outside of a call
		}
	}
	return resp, err
}

// printable replaces what metadata may not have, and cuts the text.
func printable(text string) string {
	text = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, text)
	return text[:min(len(text), maxStateBytes)]
}
