package transport

import (
	"context"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// apiServices are the names that the health service knows, besides "" for the whole server.
var apiServices = []string{
	spexv1.InstanceService_ServiceDesc.ServiceName,
	spexv1.SpecificationService_ServiceDesc.ServiceName,
	spexv1.ModelService_ServiceDesc.ServiceName,
	spexv1.ClusterService_ServiceDesc.ServiceName,
	spexv1.WatchService_ServiceDesc.ServiceName,
	spexv1.AccessService_ServiceDesc.ServiceName,
}

// Lifecycle connects a node with its API server: it answers the health checks, and ends streams
// that would keep the server from stopping. Create one with NewLifecycle. It is safe for concurrent
// use.
type Lifecycle struct {
	health   *health.Server
	draining chan struct{}
	once     sync.Once
	// explain returns the text for StateTrailer; see Explain.
	explain atomic.Pointer[func() string]
	// helpers counts goroutines that may outlive their handler, for the short time until gRPC has
	// ended the handler's stream.
	helpers sync.WaitGroup
}

// NewLifecycle returns a Lifecycle that is NOT_SERVING.
func NewLifecycle() *Lifecycle {
	l := &Lifecycle{health: health.NewServer(), draining: make(chan struct{})}
	l.SetServing(false)
	return l
}

// SetServing sets whether the node can serve. It has no effect once the node drains.
func (l *Lifecycle) SetServing(serving bool) {
	status := healthpb.HealthCheckResponse_NOT_SERVING
	if serving {
		status = healthpb.HealthCheckResponse_SERVING
	}
	l.health.SetServingStatus("", status)
	for _, name := range apiServices {
		l.health.SetServingStatus(name, status)
	}
}

// NotReady returns why the node cannot serve, and "" when it can.
func (l *Lifecycle) NotReady() string {
	answer, err := l.health.Check(context.Background(), &healthpb.HealthCheckRequest{})
	if err == nil && answer.GetStatus() == healthpb.HealthCheckResponse_SERVING {
		return ""
	}
	if f := l.explain.Load(); f != nil {
		if why := (*f)(); why != "" {
			return why
		}
	}
	return "the node starts or stops"
}

// Drain makes the node NOT_SERVING forever. Transition streams answer the steps that are under way
// and end with REASON_UNAVAILABLE. Calls are still served until the server is stopped.
func (l *Lifecycle) Drain() {
	l.once.Do(func() {
		l.health.Shutdown()
		close(l.draining)
	})
}

// Wait returns when no goroutine of a handler is left. The caller must stop the server first.
func (l *Lifecycle) Wait() { l.helpers.Wait() }
