package server

import (
	"context"
	"errors"
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/stats"

	"github.com/spexio/spex/internal/sys/panics"
)

// guardedSpans keeps a panic of tracing from ending the process: gRPC calls a stats.Handler outside of all interceptors.
// The call goes on without its span.
type guardedSpans struct {
	stats.Handler
	log *slog.Logger
}

func (g guardedSpans) TagRPC(ctx context.Context, info *stats.RPCTagInfo) (tagged context.Context) {
	defer panics.Recover(func(p *panics.Panic) {
		p.Log(g.log, "method", info.FullMethodName)
		tagged = ctx
	})
	return g.Handler.TagRPC(ctx, info)
}

func (g guardedSpans) HandleRPC(ctx context.Context, event stats.RPCStats) {
	defer panics.Recover(func(p *panics.Panic) { p.Log(g.log, "method", "tracing a call") })
	g.Handler.HandleRPC(ctx, event)
}

// guardedCollector logs a panic during a scrape like any other. The registry then reports the collector as failed, and the
// scrape has the other metrics.
type guardedCollector struct {
	prometheus.Collector
	log *slog.Logger
}

func (g guardedCollector) Collect(out chan<- prometheus.Metric) {
	defer panics.Recover(func(p *panics.Panic) {
		p.Log(g.log, "method", "GET /metrics")
		failure := errors.New("the collector panicked; the log of the node has the details")
		out <- prometheus.NewInvalidMetric(prometheus.NewInvalidDesc(failure), failure)
	})
	g.Collector.Collect(out)
}

// guardedMonitor logs a panic of a monitor's request, and cuts the response off. net/http would log it only for debugging.
func guardedMonitor(next http.Handler, log *slog.Logger) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer panics.Recover(func(p *panics.Panic) {
			p.Log(log, "method", r.Method+" "+r.URL.Path)
			panic(http.ErrAbortHandler)
		})
		next.ServeHTTP(w, r)
	})
}
