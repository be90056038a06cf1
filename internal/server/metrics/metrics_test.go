package metrics

import (
	"io"
	"log/slog"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/node/workflows"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func leadingNode() Node {
	offset := int64(-1_500_000_000)
	syncs := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "syncs", Buckets: prometheus.LinearBuckets(1e5, 1e5, 16)})
	syncs.Observe(2e5)
	syncs.Observe(12e5)
	return Node{
		Version: "v1.2.3",
		Status: func() *peerv1.StatusResponse {
			return &peerv1.StatusResponse{
				Groups: []*peerv1.GroupStatus{
					{Group: 0, Leader: "a", Leading: true, Term: 2, Voters: []string{"a", "b", "c"}, CommitIndex: 9, AppliedIndex: 9},
					{Group: 1, Leader: "a", Leading: true, Term: 3, Voters: []string{"a", "b"}, CommitIndex: 12, AppliedIndex: 10,
						Instances: 7, Awaiting: 1, Stalled: "it waits"},
					{Group: 2, Term: 4, CommitIndex: 1, AppliedIndex: 2, Instances: 100, Error: "halted"},
				},
				Space:            &typesv1.Space{Level: typesv1.SpaceLevel_SPACE_LEVEL_LOW, FreeBytes: 10, TotalBytes: 100},
				Memory:           &typesv1.Memory{Level: typesv1.MemoryLevel_MEMORY_LEVEL_STOP, FreeBytes: 5, TotalBytes: 50},
				ClockOffsetNanos: &offset,
				LogAheadNanos:    int64(time.Hour),
				TimeUnixNano:     time.Unix(100, 0).UnixNano(),
				Notifications:    &typesv1.Notifications{Sending: true, Waiting: 2, WaitingSince: timestamppb.New(time.Unix(40, 0)), Delivered: 5, FailedAttempts: 3},
			}
		},
		Models: func() []catalog.ModelStatus {
			return []catalog.ModelStatus{
				{Key: machine.SpecKey{Namespace: "shop", Name: "order", Version: 1}, Deviations: 2},
				{Key: machine.SpecKey{Namespace: "shop", Name: "order", Version: 2}, Deviations: 1},
			}
		},
		Workflows: func() workflows.Reading {
			return workflows.Reading{{}: {}, {Namespace: "shop", Name: "order"}: {
				Activity: judge.Activity{OK: 1, New: 2, Unclear: 3, Forbidden: 4, Timeouts: 5, Held: 6, Lost: 7, WithdrawnTimeouts: 2, WithdrawnSteps: 3}, Unlisted: 8, LastStep: 9e9,
				Rules: map[string]judge.RuleActivity{"r": {Passed: 1, Broken: 2, Overdue: 3, Withdrawn: 4, Unchecked: 5}, "": {}},
			}}
		},
		Certificates: func() map[string]time.Time { return map[string]time.Time{"nodes": time.Unix(1800000000, 0)} },
		LastBackup:   func() time.Time { return time.Unix(1700000000, 0) },
		Syncs:        func() prometheus.Metric { return syncs },
	}
}

func TestNodeMetrics(t *testing.T) {
	c := NewCollector(leadingNode())
	want := `
# HELP spex_backup_last_success_timestamp_seconds When the last complete backup of the cluster began. Absent before the first one.
# TYPE spex_backup_last_success_timestamp_seconds gauge
spex_backup_last_success_timestamp_seconds 1.7e+09
# HELP spex_certificate_expiry_timestamp_seconds When the first of the certificates in use expires. The label says who connects: clients or nodes.
# TYPE spex_certificate_expiry_timestamp_seconds gauge
spex_certificate_expiry_timestamp_seconds{callers="nodes"} 1.8e+09
# HELP spex_clock_offset_seconds How far the clock of this node is ahead of the median of the others.
# TYPE spex_clock_offset_seconds gauge
spex_clock_offset_seconds -1.5
# HELP spex_deviations Kinds of deviations that nobody has reviewed, by specification. Only the leader of the catalog reports them.
# TYPE spex_deviations gauge
spex_deviations{namespace="shop",specification="order"} 3
# HELP spex_disk_level 0: enough space, 1: low, 2: the shards are stopped.
# TYPE spex_disk_level gauge
spex_disk_level 1
# HELP spex_group_halted 1 if the replica has stopped permanently; the server log says why.
# TYPE spex_group_halted gauge
spex_group_halted{group="0"} 0
spex_group_halted{group="1"} 0
spex_group_halted{group="2"} 1
# HELP spex_group_has_leader 1 if this node knows the leader of the group. Group 0 is the catalog, the others are shards.
# TYPE spex_group_has_leader gauge
spex_group_has_leader{group="0"} 1
spex_group_has_leader{group="1"} 1
spex_group_has_leader{group="2"} 0
# HELP spex_group_lag_entries Log entries by which this replica is behind its leader. If the leader does not respond within 0.5 s, only entries that have reached the replica count.
# TYPE spex_group_lag_entries gauge
spex_group_lag_entries{group="0"} 0
spex_group_lag_entries{group="1"} 2
spex_group_lag_entries{group="2"} 0
# HELP spex_group_stalled 1 while the replica has spent more than 10 seconds on one log entry, waiting included.
# TYPE spex_group_stalled gauge
spex_group_stalled{group="0"} 0
spex_group_stalled{group="1"} 1
spex_group_stalled{group="2"} 0
# HELP spex_instances Instances of the shard. Only the leader reports them.
# TYPE spex_instances gauge
spex_instances{group="1"} 7
# HELP spex_log_time_ahead_seconds How far the time in the Raft logs of this node is ahead of the cluster's clock; 0 up to 30 seconds.
# TYPE spex_log_time_ahead_seconds gauge
spex_log_time_ahead_seconds 3600
# HELP spex_memory_level 0: enough memory, 1: low, 2: new instances are refused, 3: steps too.
# TYPE spex_memory_level gauge
spex_memory_level 2
# HELP spex_notifications_delay_seconds How long the oldest message that the receiver has not accepted has waited. Only the node that sends reports it.
# TYPE spex_notifications_delay_seconds gauge
spex_notifications_delay_seconds 60
# HELP spex_notifications_delivered_total Messages that the receiver accepted from this node.
# TYPE spex_notifications_delivered_total counter
spex_notifications_delivered_total 5
# HELP spex_notifications_waiting Messages that the receiver has not accepted yet. Only the node that sends reports them.
# TYPE spex_notifications_waiting gauge
spex_notifications_waiting 2
# HELP spex_log_sync_seconds Latency of the fsync of the Raft log.
# TYPE spex_log_sync_seconds histogram
spex_log_sync_seconds_bucket{le="0.0008"} 1
spex_log_sync_seconds_bucket{le="0.0016"} 2
spex_log_sync_seconds_bucket{le="+Inf"} 2
spex_log_sync_seconds_sum 0.0014
spex_log_sync_seconds_count 2
`
	if err := testutil.CollectAndCompare(c, strings.NewReader(want), "spex_backup_last_success_timestamp_seconds", "spex_certificate_expiry_timestamp_seconds", "spex_clock_offset_seconds", "spex_deviations", "spex_disk_level",
		"spex_group_stalled",
		"spex_group_halted", "spex_group_has_leader", "spex_group_lag_entries", "spex_instances", "spex_log_time_ahead_seconds", "spex_memory_level", "spex_notifications_delay_seconds", "spex_notifications_delivered_total", "spex_notifications_waiting", "spex_log_sync_seconds"); err != nil {
		t.Error(err)
	}
	problems, err := testutil.CollectAndLint(c)
	if err != nil || len(problems) > 0 {
		t.Errorf("lint: %v, %v", problems, err)
	}
}

func TestWorkflowMetrics(t *testing.T) {
	r := prometheus.NewPedanticRegistry()
	r.MustRegister(NewCollector(leadingNode()))
	w := httptest.NewRecorder()
	NewHandler(HandlerOptions{Gatherer: r, Logger: slog.New(slog.DiscardHandler)}).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	got := strings.ReplaceAll(w.Body.String(), `namespace="shop",specification="order"`, "…")
	for _, want := range []string{
		`steps_total{conformance="ok",…} 1`, `steps_total{conformance="new",…} 2`, `steps_total{conformance="unclear",…} 3`, `steps_total{conformance="forbidden",…} 4`,
		`rule_results_total{namespace="shop",result="passed",rule="r",specification="order"} 1`,
		`rule_results_total{namespace="shop",result="broken",rule="r",specification="order"} 2`,
		`rule_results_total{namespace="shop",result="overdue",rule="r",specification="order"} 3`,
		`rule_results_total{namespace="shop",result="withdrawn",rule="r",specification="order"} 4`,
		`rule_results_total{namespace="shop",result="unchecked",rule="r",specification="order"} 5`,
		`rule_results_total{namespace="shop",result="broken",rule="(other)",specification="order"} 0`, `timeouts_withdrawn_total{…} 2`, `steps_withdrawn_total{…} 3`,
		`timeouts_total{…} 5`, `steps_held_total{…} 6`, `steps_lost_total{…} 7`, `deviation_overflow_steps{…} 8`, `last_step_timestamp_seconds{…} 9`,
		`steps_lost_total{namespace="",specification="(other)"} 0`,
	} {
		if !strings.Contains(got, "\nspex_"+want+"\n") {
			t.Errorf("there is no %s", want)
		}
	}
	if n := strings.Count(got, "spex_last_step_timestamp_seconds{"); n != 1 {
		t.Errorf("%d times of a last step, and only one specification has a step", n)
	}
}

func TestClusterMetrics(t *testing.T) {
	n := leadingNode()
	n.LeadersApplied = func() map[uint32]uint64 { return map[uint32]uint64{2: 3002} }
	n.Storage = func() diskstate.NodeStats {
		return diskstate.NodeStats{
			Stores: pebblekv.Stats{Writes: 4, CompactedBytes: 70, CacheMisses: 9, Waited: 1500 * time.Millisecond},
			Shards: map[uint32]diskstate.Stats{2: {DiskBytes: 900, CacheBytes: 80, Waited: 2 * time.Second}},
		}
	}
	n.Shards, n.RestorePending = func() int { return 6 }, func() bool { return true }
	n.Holders = func() (list []auth.Holder) {
		for i := range maxTokens {
			list = append(list, auth.Holder{ID: strconv.Itoa(i), ExpiresAt: time.Unix(-1e6, 0)})
		}
		return append(list, auth.Holder{ID: "never"}, auth.Holder{ID: "soon", CreatedAt: time.Unix(50, 0), ExpiresAt: time.Unix(200, 0)})
	}
	r := prometheus.NewPedanticRegistry()
	r.MustRegister(NewCollector(n))
	w := httptest.NewRecorder()
	NewHandler(HandlerOptions{Gatherer: r, Logger: slog.New(slog.DiscardHandler)}).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	got := w.Body.String()
	for _, want := range []string{
		`group_lag_entries{group="2"} 3000`, `group_applied_index{group="2"} 2`, `shards 6`, `restore_pending 1`,
		`token_expiry_timestamp_seconds{token="soon"} 200`, `token_lifetime_seconds{token="soon"} 150`,
		`state_disk_bytes{group="2"} 900`, `state_cache_bytes{group="2"} 80`, `state_wait_seconds_total{group="2"} 2`, `state_checkpoints_total 4`,
		`state_written_bytes_total{by="compactions"} 70`, `state_block_reads_total{from="file"} 9`, `state_compaction_wait_seconds_total 1.5`,
	} {
		if !strings.Contains(got, "\nspex_"+want+"\n") {
			t.Errorf("there is no %s", want)
		}
	}
	if n := strings.Count(got, "spex_token_expiry_timestamp_seconds{"); n != maxTokens || strings.Contains(got, `"never"`) {
		t.Errorf("%d tokens have an expiry, want %d of those that expire", n, maxTokens)
	}
}

func TestHandler(t *testing.T) {
	r := prometheus.NewRegistry()
	n := leadingNode()
	n.Status = func() *peerv1.StatusResponse { return nil }
	r.MustRegister(NewCollector(n))
	why := "the node looks for its cluster"
	for _, tc := range []struct {
		path, ready string
		profiles    bool
		code        int
		want        string
	}{
		{"/metrics", why, false, 200, "spex_node_in_cluster 0"},
		{"/healthz", why, false, 200, "ok"},
		{"/readyz", why, false, 503, "not ready: the node looks for its cluster"},
		{"/readyz", "", false, 200, "ready"},
		{"/debug/pprof/", "", false, 404, ""},
		{"/debug/pprof/", "", true, 200, "goroutine"},
		{"/debug/pprof/heap?debug=1", "", true, 200, "heap profile"},
	} {
		h := NewHandler(HandlerOptions{Gatherer: r, Ready: func() string { return tc.ready }, Profiles: tc.profiles, Logger: slog.New(slog.DiscardHandler)})
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", tc.path, nil))
		body, _ := io.ReadAll(w.Body)
		if w.Code != tc.code || !strings.Contains(string(body), tc.want) {
			t.Errorf("%s: status %d, want %d; body %.200q, want one with %q", tc.path, w.Code, tc.code, body, tc.want)
		}
	}
}
