//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/sys/procstat"
	"github.com/spexio/spex/internal/sys/signal"
)

const (
	// settle is how long a new cluster may finish its start before the first measurement.
	settle = 2 * time.Second
	// leastIdle is the shortest measurement without a load: Linux counts processor time in steps of 10 ms.
	leastIdle = 4 * time.Second
)

// measure takes one turn of a system: the rows of each kind of cluster on a new one.
func measure(ctx context.Context, s *system, rows []row, o options, turn int, found results) error {
	var errs []error
	for _, kind := range []clusterKind{usual, withTLS, forOrders, forCounts} {
		rows := slices.DeleteFunc(slices.Clone(rows), func(r row) bool {
			unable := r.ingest != nil && !s.ingests || r.spexOnly && s.isEtcd
			return r.kind != kind || unable
		})
		if len(rows) == 0 {
			continue
		}
		c, err := s.start(ctx, filepath.Join(o.dir, "data"), kind == withTLS)
		if err == nil {
			err = c.measure(ctx, rows, o.duration, turn, found)
		}
		errs = append(errs, err, c.stop())
	}
	return errors.Join(errs...)
}

// measure goes on with the next row when one fails.
func (c *cluster) measure(ctx context.Context, rows []row, duration time.Duration, turn int, found results) error {
	errs := []error{signal.Sleep(ctx, settle)}
	for _, r := range rows {
		f, err := c.measureRow(ctx, r, duration, turn, found[cell{r.plain, c.name}][turn].rate)
		if err != nil {
			errs = append(errs, fmt.Errorf("row %s: %w", r.name, err))
			continue
		}
		found.add(cell{r.name, c.name}, turn, f)
		logf("  %-14s  %s", r.name, f)
	}
	return errors.Join(errs...)
}

// measureRow measures one row. plainRate is the throughput of the row that it is compared with.
func (c *cluster) measureRow(ctx context.Context, r row, duration time.Duration, turn int, plainRate float64) (f figures, err error) {
	if r.name == idle {
		f.idle, err = c.idle(ctx, max(duration, leastIdle))
		f.idle /= float64(len(c.servers))
		return f, err
	}
	saved := c.profile(ctx, fmt.Sprintf("%s.%s.turn%d", c.name, r.name, turn+1), duration)
	switch {
	case r.counted != nil:
		ctx, closeClients := context.WithTimeout(ctx, duration+10*startPatience)
		defer closeClients()
		f, err = r.counted(ctx, c, duration)
	case r.ingest == nil:
		f, err = c.load(ctx, r, duration)
	default:
		f, err = r.ingest(ctx, c, max(int(plainRate*duration.Seconds()), ingestInstances))
	}
	return f, errors.Join(err, saved())
}

// idle returns how many cores all servers use together without a load.
func (c *cluster) idle(ctx context.Context, duration time.Duration) (cores float64, err error) {
	before, err := c.used()
	if err != nil {
		return 0, err
	}
	started := time.Now()
	if err := signal.Sleep(ctx, duration); err != nil {
		return 0, err
	}
	after, err := c.used()
	return (after - before).Seconds() / time.Since(started).Seconds(), err
}

// used returns the processor time of all servers since their start.
func (c *cluster) used() (total time.Duration, err error) {
	for _, s := range c.servers {
		used, err := procstat.ProcessorTime(s.Pid())
		if err != nil {
			return 0, err
		}
		total += used
	}
	return total, nil
}

// load measures the cluster under one load.
func (c *cluster) load(ctx context.Context, r row, duration time.Duration) (figures, error) {
	flags := append(strings.Fields(r.flags), "--duration", duration.String())
	if r.kind == forOrders {
		flags = append(flags, "--under-way", strconv.Itoa(c.underWay))
	}
	if !c.isEtcd {
		flags = append(flags, strings.Fields(r.spexFlags)...)
		if !c.secure && (c.clientFor(r) == c.client || strings.Contains(c.benchHelp, "--metrics-addr")) {
			flags = append(flags, "--metrics-addr", strings.Join(c.ports.metrics, ","))
		}
		if slices.Contains(flags, "http") {
			flags = append(flags, "--http-addr", strings.Join(c.ports.http, ","))
		}
	}
	b, err := c.bench(ctx, c.clientFor(r), c.ports.client, flags...)
	if err != nil {
		return figures{}, err
	}
	if b.Errors > 0 {
		logf("  %d requests failed", b.Errors)
	}
	if b.Servers != len(c.servers) {
		return figures{}, fmt.Errorf("only %d of %d servers run", b.Servers, len(c.servers))
	}
	return figures{rate: b.TransitionsPerSecond, p50: b.P50Millis, p99: b.P99Millis, servers: b.ServerMicros, client: b.ClientMicros, bytes: b.ServerBytes}, nil
}

// benchResult has the fields of 'spex bench -o json' that the comparisons read.
type benchResult struct {
	Transitions          int64   `json:"transitions"`
	TransitionsPerSecond float64 `json:"transitions_per_second"`
	P50Millis            float64 `json:"p50_ms"`
	P99Millis            float64 `json:"p99_ms"`
	Errors               int64   `json:"errors"`
	ClientMicros         float64 `json:"client_cpu_us"`
	ServerMicros         float64 `json:"server_cpu_us"`
	Servers              int     `json:"servers_measured"`
	ServerBytes          float64 `json:"server_alloc_bytes"`
}

// bench runs 'spex bench' against servers of the cluster.
func (c *cluster) bench(ctx context.Context, program string, addrs []string, flags ...string) (result benchResult, err error) {
	// The cluster is deleted as a whole, so nobody waits for the deletion of instances.
	args := append([]string{"bench", "-o", "json", "--keep"}, flags...)
	if c.isEtcd {
		args = append(args, "--etcd", strings.Join(addrs, ","))
	} else {
		args = append(args, "--addr", strings.Join(addrs, ","))
	}
	for _, s := range c.servers {
		args = append(args, "--server-pid", fmt.Sprint(s.Pid()))
	}
	if c.isEtcd && c.secure {
		args = append(args, "--etcd-ca", "ca.crt")
	}
	out, err := c.run(ctx, program, args...)
	if err != nil {
		return result, err
	}
	return result, json.Unmarshal(out, &result)
}

// run runs a command of spex as a client of the cluster, and returns its output.
func (c *cluster) run(ctx context.Context, program string, args ...string) ([]byte, error) {
	cmd := c.command(ctx, program, args...)
	cmd.Env = append(cmd.Env, c.clientEnv...)
	out, err := cmd.Output()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		err = fmt.Errorf("spex %s: %w: %s", args[0], err, exit.Stderr)
	}
	return out, err
}
