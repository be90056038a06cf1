package bench

import (
	"fmt"
	"io"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// ResultJSON is the result of bench.
type ResultJSON struct {
	Transitions          int64   `json:"transitions"`            // acknowledged transitions
	TransitionsPerSecond float64 `json:"transitions_per_second"` // the throughput
	P50Millis            float64 `json:"p50_ms"`                 // median latency, exact to 1/64; with `--mode async`, how long a call blocked
	P99Millis            float64 `json:"p99_ms"`                 // its 99th percentile
	MaxMillis            float64 `json:"max_ms"`                 // its maximum
	Errors               int64   `json:"errors"`                 // requests that failed after all retries
	Seconds              float64 `json:"seconds"`
	Mode                 string  `json:"mode"`               // how the transitions were sent
	Protocol             string  `json:"protocol"`           // what carried them: `client`, `grpc` or `http`
	Workload             string  `json:"workload"`           // `loop`, `orders` or `rules`
	Concurrency          int     `json:"concurrency"`        // how many were in flight
	Instances            int     `json:"instances"`          // instances that took them
	Batch                int     `json:"batch"`              // transitions in each request
	ClientMicros         float64 `json:"client_cpu_us"`      // processor time of this command for each transition; 0 if unknown
	ServerMicros         float64 `json:"server_cpu_us"`      // the same of all measured servers together
	Servers              int     `json:"servers_measured"`   // how many servers on this machine were measured
	ServerBytes          float64 `json:"server_alloc_bytes"` // bytes that the servers of `--metrics-addr` together allocate for each transition; 0 without them
	UnderWay             int     `json:"under_way"`          // the value of `--under-way`
	EventTimes           bool    `json:"event_times"`        // the steps had event times
	Late                 int     `json:"late"`               // one step in this many was late; 0 for none
}

// result describes a run that took a time by the clock, between two readings of the processor time.
func (r *run) result(took time.Duration, before, after usage) ResultJSON {
	millis := func(d time.Duration) float64 { return cli.Round3(d.Seconds() * 1000) }
	done := r.done.Load()
	own, servers, count := after.since(before)
	perStep := func(d time.Duration) float64 { return cli.Round3(float64(d.Microseconds()) / float64(max(1, done))) }
	return ResultJSON{
		Transitions:          done,
		TransitionsPerSecond: cli.Round3(float64(done) / took.Seconds()),
		P50Millis:            millis(r.times.quantile(0.50)),
		P99Millis:            millis(r.times.quantile(0.99)),
		MaxMillis:            millis(time.Duration(r.times.longest.Load())),
		Errors:               r.errs.Load(),
		Seconds:              cli.Round3(took.Seconds()),
		Mode:                 string(r.flags.mode),
		Protocol:             string(r.flags.protocol),
		Workload:             string(r.flags.workload),
		Concurrency:          r.flags.concurrency,
		Instances:            len(r.traffic.instances()),
		UnderWay:             r.flags.underWay,
		EventTimes:           r.flags.eventTimes,
		Late:                 r.flags.late,
		Batch:                r.flags.batch,
		ClientMicros:         perStep(own),
		ServerMicros:         perStep(servers),
		Servers:              count,
	}
}

func draw(w io.Writer, p cli.Painter, b ResultJSON) {
	ms := func(v float64) string { return fmt.Sprintf("%.2f ms", v) }
	var l cli.Pairs
	l.Add("transitions", fmt.Sprintf("%d in %.1f s", b.Transitions, b.Seconds))
	l.Add("per second", cli.Cell{Text: fmt.Sprintf("%.0f", b.TransitionsPerSecond), Style: cli.Good})
	l.Add("p50", ms(b.P50Millis))
	l.Add("p99", ms(b.P99Millis))
	l.Add("max", ms(b.MaxMillis))
	errs := cli.Cell{Text: "0", Style: cli.Faint}
	if b.Errors > 0 {
		errs = cli.Cell{Text: fmt.Sprint(b.Errors), Style: cli.Bad}
	}
	l.Add("errors", errs)
	l.Add("processor time", processorTime(b))
	if b.ServerBytes > 0 {
		l.Add("allocated", fmt.Sprintf("a step: %.1f kB in the servers", b.ServerBytes/1000))
	}
	l.Add("load", fmt.Sprintf("%s, %s", loadOf(b), cli.Plural(b.Instances, "instance")))
	l.Add("protocol", b.Protocol)
	l.Add("workload", b.Workload)
	if b.UnderWay > 0 {
		l.Add("under way", cli.Plural(b.UnderWay, "order"))
	}
	if b.Late > 0 {
		l.Add("event times", fmt.Sprintf("one step in %d is late", b.Late))
	} else if b.EventTimes {
		l.Add("event times", "all steps are in order")
	}
	l.Write(w, p)
}

func processorTime(b ResultJSON) string {
	servers := "servers not measured: found none on this machine that this user may read"
	if b.Servers > 0 {
		servers = fmt.Sprintf("%s %.1f µs", cli.Plural(b.Servers, "server"), b.ServerMicros)
	}
	return fmt.Sprintf("a step: this command %.1f µs, %s", b.ClientMicros, servers)
}

func loadOf(b ResultJSON) string {
	switch mode(b.Mode) {
	case modeAsync:
		return cli.Plural(b.Concurrency, "asynchronous call") + " in flight"
	case modeStream:
		return cli.Plural(b.Concurrency, "step") + " in flight through streams"
	}
	return fmt.Sprintf("%s in flight, %s each", cli.Plural(b.Concurrency, "request"), cli.Plural(b.Batch, "step"))
}
