package metrics

import (
	"log/slog"
	"net/http"
	"net/http/pprof"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// HandlerOptions configure NewHandler.
type HandlerOptions struct {
	Gatherer prometheus.Gatherer
	// Ready returns why the node is not ready, and "" when it is.
	Ready func() string
	// Serving adds /servingz. It returns why the node should get no requests, and "" when it should.
	Serving func() string
	// Profiles adds /debug/pprof/. A profile shows names of functions, not data, but making one costs the node time.
	Profiles bool
	Logger   *slog.Logger
}

// NewHandler returns the handler of the listener for monitors: /metrics, /healthz and /readyz.
func NewHandler(o HandlerOptions) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(o.Gatherer, promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(o.Logger.Handler(), slog.LevelWarn),
		ErrorHandling:       promhttp.ContinueOnError, // what could be read is still worth having
		MaxRequestsInFlight: 4,
	}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("ok\n")) })
	mux.Handle("GET /readyz", check("ready", o.Ready))
	if o.Serving != nil {
		mux.Handle("GET /servingz", check("serving", o.Serving))
	}
	if o.Profiles {
		mux.HandleFunc("GET /debug/pprof/", pprof.Index)
		mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	}
	return mux
}

// check returns the handler of a health check, which fails while whyNot returns a reason.
func check(state string, whyNot func() string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if why := whyNot(); why != "" {
			http.Error(w, "not "+state+": "+why, http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write([]byte(state + "\n"))
	}
}
