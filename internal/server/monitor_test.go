package server

import (
	"context"
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/internal/testkit/memnet"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
)

func startMonitored(t *testing.T) *Server {
	t.Helper()
	s, err := Start(Config{
		Name: "n1", ClusterName: "test", DataDir: t.TempDir(), Listen: "127.0.0.1:0", PeerListen: "127.0.0.1:0", MetricsListen: "127.0.0.1:0",
		Expect: 1, Shards: 1, Replicas: 1, Timing: shard.Test(), GossipTimings: gossip.TestTimings(),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(func() {
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Error(err)
		}
	})
	if err := s.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestDrillsAndDeletedSpecificationsHaveNoMetrics(t *testing.T) {
	s, ctx := startMonitored(t), t.Context()
	c, err := client.Dial(ctx, client.Options{Addresses: []string{s.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, name := range []string{"kept", "deleted", "spex-drill"} {
		if _, err := c.ApplySpecification(ctx, &typesv1.Specification{Name: name, FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED, InitialState: "a", Transitions: []*typesv1.Transition{{From: "a", Action: "go", To: "b"}}}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.DeleteSpecification(ctx, "deleted"); err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	s.monitor.server.Handler.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for part, want := range map[string]bool{
		`spex_deviations{namespace="default",specification="kept"}`: true, "\nspex_shards 1\n": true, "\nspex_restore_pending 0\n": true,
		`"deleted"`: false, `"spex-drill"`: false,
	} {
		if strings.Contains(w.Body.String(), part) != want {
			t.Errorf("the metrics have %q: %t", part, !want)
		}
	}
}

func TestTheTimeOfApplyingIsAMetric(t *testing.T) {
	s := startMonitored(t) // a ready shard has applied the first entry of its leader
	w := httptest.NewRecorder()
	s.monitor.server.Handler.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if !regexp.MustCompile(`spex_group_apply_seconds_count\{group="1"\} [1-9]`).Match(w.Body.Bytes()) {
		t.Errorf("no entry of the shard was timed:\n%s", w.Body)
	}
}

// The alerts, the dashboard and the manual name the metrics of a running node.
func TestMonitoringNamesMetrics(t *testing.T) {
	s := startMonitored(t)
	families, err := s.monitor.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	known := map[string]bool{}
	for _, f := range families {
		known[f.GetName()] = true
	}
	// These have no value before the first call, step, rule or deviation, or without limits of disk space and memory, TLS, tokens, notifications or backups.
	for _, late := range []string{"api_requests_total", "api_request_seconds", "deviations", "deviations_by_state", "deviations_failing", "blind_spots", "disk_free_bytes", "disk_total_bytes", "disk_level", "memory_free_bytes", "memory_total_bytes", "memory_level", "clock_offset_seconds",
		"certificate_expiry_timestamp_seconds", "notifications_delay_seconds", "backup_last_success_timestamp_seconds", "last_step_timestamp_seconds",
		"token_expiry_timestamp_seconds", "token_lifetime_seconds", "rule_results_total"} {
		known["spex_"+late] = true
	}
	named := map[string]bool{}
	for _, file := range []string{"rules.yaml", "dashboard.json"} {
		text, err := os.ReadFile(filepath.Join("..", "..", "deploy", "helm", "spex", "files", file))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range regexp.MustCompile(`\b(spex|process)_[a-z_]+`).FindAllString(string(text), -1) {
			name = strings.TrimSuffix(name, "_bucket")
			named[name] = true
			if !known[name] {
				t.Errorf("%s: there is no metric %s", file, name)
			}
		}
	}
	if len(named) < 15 {
		t.Errorf("only %d metrics are named", len(named))
	}
	page := metricsPage(t, s.monitor.registry)
	for name := range known {
		if strings.HasPrefix(name, "spex_") && !strings.Contains(page, "`"+name+"`") {
			t.Errorf("the list of metrics does not have %s", name)
		}
	}
	file := filepath.Join("..", "..", "docs", "cli", "metrics.md")
	if *update {
		if err := os.WriteFile(file, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(file); err != nil || string(have) != page {
		t.Errorf("docs/cli/metrics.md is old (%v): run go test ./internal/server -run TestMonitoringNamesMetrics -update", err)
	}
}

var update = flag.Bool("update", false, "rewrite docs/cli/metrics.md")

// described takes a prometheus.Desc apart, which shows its fields only as text.
var described = regexp.MustCompile(`^Desc\{fqName: "(\w+)", help: (".*?"), (?:unit: "\w*", )?constLabels: \{.*\}, variableLabels: \{(.*)\}\}$`)

// metricsPage returns docs/cli/metrics.md: the metrics of Spex that a registry has, also those without a value yet.
func metricsPage(t *testing.T, registry *prometheus.Registry) string {
	t.Helper()
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		registry.Describe(descs)
	}()
	var rows []string
	for d := range descs {
		m := described.FindStringSubmatch(d.String())
		if m == nil {
			t.Errorf("%s has another form than expected", d)
			continue
		}
		if !strings.HasPrefix(m[1], "spex_") {
			continue
		}
		help, err := strconv.Unquote(m[2])
		if err != nil || help == "" {
			t.Errorf("%s has no help text: %v", m[1], err)
		}
		labels := ""
		if m[3] != "" {
			labels = "`" + strings.ReplaceAll(m[3], ",", "`, `") + "` "
		}
		rows = append(rows, "| `"+m[1]+"` | "+labels+"| "+help+" |\n")
	}
	slices.Sort(rows)
	return `<!-- Generated from the help texts of the metrics: go test ./internal/server -run TestMonitoringNamesMetrics -update -->

# Metrics of a node

[Monitoring](../monitoring.md#metrics) says how to scrape and add up these metrics. [Ingest](ingest-metrics.md) has metrics of its own.

The label "group" is the number of a shard, or 0 for the catalog. The 500 oldest specifications and 1,000 of their rules have their own
series, and the label value "(other)" counts the rest. The gauges of deviations count only settled findings, and can be some minutes old.

| metric | labels | meaning |
|---|---|---|
` + strings.Join(rows, "")
}

// A profile that takes minutes does not use up the time that a stopping node has.
func TestMonitorStopsSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		listener, err := network.Listen("10.0.0.1:7390")
		if err != nil {
			t.Fatal(err)
		}
		asked := make(chan struct{})
		m := &monitor{listener: listener, server: &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			close(asked)
			<-r.Context().Done()
		})}}
		go func() { _ = m.server.Serve(listener) }()
		conn, err := network.Dial(t.Context(), "10.0.0.1:7390")
		if err == nil {
			_, err = conn.Write([]byte("GET /debug/pprof/profile HTTP/1.1\r\nHost: monitor\r\n\r\n"))
		}
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		<-asked
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if m.close(ctx); ctx.Err() != nil {
			t.Error("the node has no time left")
		}
	})
}
