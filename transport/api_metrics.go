package transport

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/batch"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// apiMetrics counts the calls and steps of the API. All labels come from closed sets: the methods
// of the services, the codes of gRPC, the reasons of errors, and the effects of steps.
type apiMetrics struct {
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	steps    *prometheus.CounterVec
	effects  *prometheus.CounterVec
	// stored is the counter in steps for stored steps. requestOK and secondsOK are those of requests
	// and seconds for transitions that succeed.
	stored, requestOK prometheus.Counter
	secondsOK         prometheus.Observer
	inFlight          prometheus.Gauge
	panics            prometheus.Counter
}

// newAPIMetrics registers the metrics with r, unless r is nil. A second server
// on the same registry shares them with the first.
func newAPIMetrics(r prometheus.Registerer) *apiMetrics {
	m := &apiMetrics{
		requests: register(r, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "spex_api_requests_total",
			Help: "Calls of the public API that have ended, by method and gRPC code.",
		}, []string{"method", "code"})),
		seconds: register(r, prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "spex_api_request_seconds",
			Help:    "Duration of the calls of the public API, by method and gRPC code; for streams, of the whole stream.",
			Buckets: prometheus.ExponentialBuckets(0.00025, 2, 18),
		}, []string{"method", "code"})),
		steps: register(r, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "spex_api_steps_total",
			Help: "Transitions that have been answered, single, in batches and in streams, by reason; OK when they are stored.",
		}, []string{"reason"})),
		effects: register(r, prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "spex_api_step_effects_total",
			Help: "Transitions that did something else than store an ordinary step, by effect. Duplicates are not counted.",
		}, []string{"effect"})),
		inFlight: register(r, prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "spex_api_stream_steps_in_flight",
			Help: "Steps of transition streams that have been read and not answered.",
		})),
		panics: register(r, prometheus.NewCounter(prometheus.CounterOpts{
			Name: "spex_api_panics_total",
			Help: "Panics of handlers that were answered as internal errors.",
		})),
	}
	m.stored = m.steps.WithLabelValues("OK")
	ok := []string{spexv1.InstanceService_Transition_FullMethodName, codes.OK.String()}
	m.requestOK, m.secondsOK = m.requests.WithLabelValues(ok...), m.seconds.WithLabelValues(ok...)
	return m
}

// register adds c to r and returns it. If r already has a metric with the same description,
// register returns that one. If r refuses c for another reason, c still counts, but is not
// exported: metrics never keep a node from serving.
func register[C prometheus.Collector](r prometheus.Registerer, c C) C {
	if r == nil {
		return c
	}
	var already prometheus.AlreadyRegisteredError
	if err := r.Register(c); errors.As(err, &already) {
		if existing, ok := already.ExistingCollector.(C); ok {
			return existing
		}
	}
	return c
}

// observe counts one ended call.
func (m *apiMetrics) observe(method string, code codes.Code, took time.Duration) {
	if code == codes.OK && method == spexv1.InstanceService_Transition_FullMethodName {
		m.requestOK.Inc()
		m.secondsOK.Observe(took.Seconds())
		return
	}
	m.requests.WithLabelValues(method, code.String()).Inc()
	m.seconds.WithLabelValues(method, code.String()).Observe(took.Seconds())
}

// countSteps counts steps that have their outcomes.
func (m *apiMetrics) countSteps(steps []*batch.Step) {
	stored := len(steps)
	for _, s := range steps {
		if s.Err != nil {
			stored--
			m.steps.WithLabelValues(s.Err.GetReason().String()).Inc()
		} else if e := s.Response.GetEffect(); e != typesv1.Effect_EFFECT_UNSPECIFIED && !s.Response.GetDuplicate() {
			m.effects.WithLabelValues(e.String()).Inc()
		}
	}
	m.stored.Add(float64(stored))
}

// observeSteps counts steps of a stream of calls as calls of Transition.
func (m *apiMetrics) observeSteps(steps []*batch.Step, took time.Duration) {
	for _, s := range steps {
		code := codes.OK
		if s.Err != nil {
			code = api.CodeOf(s.Err.GetReason())
		}
		m.observe(spexv1.InstanceService_Transition_FullMethodName, code, took)
	}
}
