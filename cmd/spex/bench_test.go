package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/spexio/spex/cmd/spex/internal/bench"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/instance"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestBench(t *testing.T) {
	long.InGate(t)
	sh := newShell(startServer(t))
	count := func(what string) int {
		var list []any
		if err := json.Unmarshal([]byte(sh.mustRun(t, cli.ExitOK, what, "list", "-o", "json")), &list); err != nil {
			t.Fatal(err)
		}
		return len(list)
	}
	for _, tc := range []struct {
		flags []string
		mode  string
		batch int
	}{
		{nil, "calls", 1},
		{[]string{"--batch", "7"}, "batch", 7},
		{[]string{"--mode", "batch"}, "batch", 50},
		{[]string{"--mode", "async"}, "async", 1},
		{[]string{"--mode", "stream"}, "stream", 1},
	} {
		// The clock of the shell advances by half a second with each call.
		out := sh.mustRun(t, cli.ExitOK, append([]string{"bench", "--concurrency", "4", "--instances", "5", "--duration", "30s", "-o", "json"}, tc.flags...)...)
		var b bench.ResultJSON
		if err := json.Unmarshal([]byte(out), &b); err != nil {
			t.Fatal(err)
		}
		if b.Transitions < 10 || b.Errors != 0 || b.TransitionsPerSecond <= 0 || b.P50Millis <= 0 || b.P99Millis < b.P50Millis || b.MaxMillis < b.P99Millis || b.Instances != 5 {
			t.Errorf("%v: result %+v", tc.flags, b)
		}
		if b.Mode != tc.mode || b.Batch != tc.batch {
			t.Errorf("%v: mode %s with batches of %d, want %s and %d", tc.flags, b.Mode, b.Batch, tc.mode, tc.batch)
		}
		if instances, specs := count("instance"), count("spec"); instances+specs != 0 {
			t.Errorf("%v: %d instances and %d specifications are left", tc.flags, instances, specs)
		}
	}
	sh.mustRun(t, cli.ExitOK, "bench", "--concurrency", "2", "--instances", "3", "--duration", "5s", "--keep")
	sh.mustRun(t, cli.ExitOK, "bench", "--workload", "orders", "--concurrency", "1", "--duration", "20s")
	table := sh.mustRun(t, cli.ExitOK, "bench", "--concurrency", "1", "--instances", "1", "--duration", "5s")
	if instances, specs := count("instance"), count("spec"); instances != 3 || specs != 1 {
		t.Errorf("%d instances and %d specifications are kept, want 3 and 1", instances, specs)
	}
	if !strings.Contains(table, "per second") {
		t.Errorf("table:\n%s", table)
	}
}

// Over each protocol, a server stores exactly the steps that bench counts, and finds them correct.
func TestBenchOverEveryProtocol(t *testing.T) {
	long.InGate(t)
	s := startServer(t)
	sh := newShell(s)
	for _, protocol := range []string{"client", "grpc", "http --http-addr " + s.HTTPAddr()} {
		loads := []string{"--batch 1", "--batch 3", "--workload orders", "--workload orders --batch 3 --under-way 8", "--workload rules", "--workload rules --batch 3"}
		if protocol == "client" {
			loads = append(loads, "--workload orders --mode stream --under-way 8")
		}
		for _, load := range loads {
			flags := "--protocol " + protocol + " " + load
			sh.env["SPEX_NAMESPACE"] = flags
			var b bench.ResultJSON
			out := sh.mustRun(t, cli.ExitOK, strings.Fields("bench --keep --concurrency 1 --instances 3 --duration 20s -o json "+flags)...)
			if err := json.Unmarshal([]byte(out), &b); err != nil {
				t.Fatal(err)
			}
			list, err := s.Node().ListInstances(t.Context(), &spexv1.ListInstancesRequest{Namespace: flags, PageSize: 100})
			if err != nil {
				t.Fatal(err)
			}
			stored, unfinished := int64(0), 0
			for _, in := range list.GetInstances() {
				if in.GetState() != "delivered" {
					unfinished++
				}
				if len(in.GetUncheckedRules())+len(in.GetBrokenRules()) > 0 || (len(in.GetExpected()) > 0) != (b.Workload == "rules") {
					t.Errorf("%s: rules of %v", flags, in)
				}
				stored += int64(in.GetSeq())
			}
			if b.Workload != "orders" {
				stored -= int64(b.Instances) // they begin before the measurement
			}
			if b.UnderWay > 0 {
				stored -= 0 + 1 + 2 + 3 + 4 + 5 + 6 + 7 // the ages of eight orders before the measurement
				if unfinished < 2 || unfinished > b.UnderWay {
					t.Errorf("%s: %d orders are under way", flags, unfinished)
				}
			}
			if b.Errors > 0 || b.Transitions <= 8 || b.Transitions != stored || b.Instances != len(list.GetInstances()) {
				t.Errorf("%s: %d steps of %d instances are stored, result %+v", flags, stored, len(list.GetInstances()), b)
			}
			sh.mustRun(t, cli.ExitOK, "deviations", "--fail-on-deviation", "--fail-on-unchecked=false") // some models learn
		}
	}
}

// The server takes the late steps of bench for late, and finds the finished orders correct.
func TestBenchSendsLateSteps(t *testing.T) {
	s := session{t, newShell(startServer(t))}
	s.says("bench --keep --workload orders --concurrency 1 --batch 3 --duration 60s --event-times --late 4", 0, "one step in 4 is late", "errors 0")
	s.says(`instance list --where 'seq == 8 && (conformance != "ok" || !has_event_time)'`, 0, "No instances")
	var orders []instance.InstanceJSON
	if err := json.Unmarshal([]byte(s.sh.mustRun(t, cli.ExitOK, "instance", "list", "--state", "delivered", "-o", "json")), &orders); err != nil || len(orders) == 0 {
		t.Fatalf("no order has ended: %v", err)
	}
	var histories string
	for _, order := range orders {
		histories += s.sh.mustRun(t, cli.ExitOK, "instance", "get", order.ID)
	}
	if !strings.Contains(histories, "arrived late") {
		t.Errorf("no step is late:\n%s", histories)
	}
}

func TestBenchSendsTraces(t *testing.T) {
	long.InGate(t)
	for _, mode := range []string{"calls", "batch", "stream"} {
		s := session{t, newShell(startServer(t))}
		s.says("bench --keep --workload orders --concurrency 1 --duration 3s --traces --mode "+mode, 0, "errors 0")
		var orders []instance.InstanceJSON
		if err := json.Unmarshal([]byte(s.sh.mustRun(t, cli.ExitOK, "instance", "list", "-o", "json")), &orders); err != nil || len(orders) == 0 {
			t.Fatalf("%s: no order has begun: %v", mode, err)
		}
		s.says("instance get "+orders[0].ID, 0, "checkout 2.14.3", "trace")
	}
}

func TestBenchRefusesFlagsThatDoNotFit(t *testing.T) {
	sh := newShell(startServer(t))
	for _, flags := range [][]string{
		{"--mode", "fast"},
		{"--mode", "stream", "--batch", "2"},
		{"--etcd", "127.0.0.1:1", "--mode", "stream"},
		{"--etcd", "127.0.0.1:1", "--batch", "20", "--instances", "10"},
		{"--etcd", "nowhere"},
		{"--concurrency", "0"},
		{"--protocol", "udp"},
		{"--protocol", "http"},
		{"--protocol", "grpc", "--mode", "async"},
		{"--http-addr", "127.0.0.1:1"},
		{"--workload", "orders", "--mode", "async"},
		{"--workload", "orders", "--under-way", "63"},
		{"--under-way", "1000"},
		{"--event-times", "--mode", "batch"},
		{"--event-times", "--workload", "orders"},
		{"--late", "10", "--workload", "orders", "--mode", "batch"},
		{"--late", "2", "--event-times", "--workload", "orders", "--mode", "batch"},
		{"--traces", "--protocol", "grpc"},
		{"--metrics-addr", "nowhere"},
		{"--etcd-ca", "ca.crt"},
	} {
		sh.mustRun(t, cli.ExitUsage, append([]string{"bench", "--duration", "1s"}, flags...)...)
	}
}

// bench does not touch a specification of the user that has the same name.
func TestBenchRefusesAForeignSpecification(t *testing.T) {
	sh := newShell(startServer(t))
	sh.stdin = "name: spex-bench\ntransitions: [[a, b, c]]\n"
	sh.mustRun(t, cli.ExitOK, "spec", "apply", "-")
	sh.mustRun(t, cli.ExitFailed, "bench", "--duration", "1s")
	if !strings.Contains(sh.stderr.String(), "a different specification") {
		t.Errorf("stderr: %s", sh.stderr.String())
	}
}
