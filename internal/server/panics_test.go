package server

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/stats"

	"github.com/spexio/spex/internal/sys/panics"
)

// TestPanicsOfTracingAndMonitorsAreLogged: each guard is around nil, which panics when it is used.
func TestPanicsOfTracingAndMonitorsAreLogged(t *testing.T) {
	for _, tt := range []struct {
		name   string
		use    func(*slog.Logger)
		cutOff bool
	}{
		{name: "the beginning of a span", use: func(log *slog.Logger) {
			if (guardedSpans{log: log}).TagRPC(t.Context(), &stats.RPCTagInfo{}) != t.Context() {
				t.Error("the call has lost its context")
			}
		}},
		{name: "the end of a span", use: func(log *slog.Logger) { guardedSpans{log: log}.HandleRPC(t.Context(), &stats.End{}) }},
		{name: "a scrape", use: func(log *slog.Logger) { guardedCollector{log: log}.Collect(make(chan prometheus.Metric, 1)) }},
		{name: "a probe", cutOff: true, use: func(log *slog.Logger) {
			guardedMonitor(nil, log).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/readyz", nil))
		}},
	} {
		var log strings.Builder
		p := panics.Catch(func() { tt.use(slog.New(slog.NewTextHandler(&log, nil))) })
		if (p != nil) != tt.cutOff || p != nil && p.Value != http.ErrAbortHandler {
			t.Errorf("%s: the caller got the panic %v", tt.name, p)
		}
		if !strings.Contains(log.String(), panics.Message) {
			t.Errorf("%s: the log has %q", tt.name, log.String())
		}
	}
}
