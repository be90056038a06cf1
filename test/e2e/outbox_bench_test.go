//go:build e2e && linux

package e2e

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill/drillkit"
	"github.com/spexio/spex/internal/testkit/launch"
)

var (
	outboxRows  = flag.Int("outbox.rows", 30_000, "rows in the backlog of a relay's benchmark")
	outboxTurns = flag.Int("outbox.turns", 3, "runs of each program in BenchmarkRelayBesideReleases")
)

const backlogMapping = `
name: backlog
source: {jsonl: {file: %q}}
steps:
  - {spec: order, id: e.id, time: e.event_time, when: 'has(e.begins)', state: '"unpaid"', begins: 'true'}
  - {spec: order, id: e.id, time: e.event_time, when: 'has(e.data)', action: e.action, data: {amount: e.data.amount}}
  - {spec: order, id: e.id, time: e.event_time, when: '!has(e.begins) && !has(e.data)', action: e.action}
`

// BenchmarkOutbox reads the same steps from JSON Lines and from an outbox, each into a new node. A ratio above 1 means that the outbox is
// faster. Then it measures the time from a commit to its verdict at a low rate. Run it with -benchtime 1x.
func BenchmarkOutbox(b *testing.B) {
	orders := (*outboxRows + 2) / 3
	rows := backlogRows(orders)
	for _, setUp := range outboxSetUps {
		b.Run(setUp, func(b *testing.B) {
			m := &outboxMeasurement{B: b, outboxDatabase: startOutboxServer(b, setUp).newDatabase(b), program: binary}
			spex := m.startSpex()
			fromLines := m.ingestLines(rows)
			m.wantShipped(orders)
			spex.Kill()

			m.startSpex()
			relay, fromOutbox := m.drain(rows)
			m.wantShipped(orders)
			latencies := m.latencies()

			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(len(rows))/fromLines.Seconds(), "lines/s")
			b.ReportMetric(float64(len(rows))/fromOutbox.Seconds(), "rows/s")
			b.ReportMetric(fromLines.Seconds()/fromOutbox.Seconds(), "ratio")
			b.ReportMetric(m.peakMegabytes(relay), "peak-MB")
			b.ReportMetric(latencies[len(latencies)/2].Seconds()*1000, "median-ms")
			b.ReportMetric(slices.Max(latencies).Seconds()*1000, "worst-ms")
		})
	}
}

// BenchmarkRelayBesideReleases lets this build and the programs in SPEX_E2E_RELEASED drain the same backlog in turns. Each run has a new
// database server, and a new node of the same program. Run it with -benchtime 1x.
// To compare memory, copy the programs first: one that was just linked shows more mapped pages.
func BenchmarkRelayBesideReleases(b *testing.B) {
	orders := (*outboxRows + 2) / 3
	rows := backlogRows(orders)
	programs := append(filepath.SplitList(os.Getenv(releasedBinary)), binary)
	for _, setUp := range outboxSetUps {
		for turn := range *outboxTurns {
			for _, program := range programs {
				b.Run(fmt.Sprintf("%s/turn=%d/program=%s", setUp, turn+1, filepath.Base(program)), func(b *testing.B) {
					m := &outboxMeasurement{B: b, outboxDatabase: startOutboxServer(b, setUp).newDatabase(b), program: program}
					spex := m.startSpex()
					relay, took := m.drain(rows)
					b.ReportMetric(0, "ns/op")
					b.ReportMetric(float64(len(rows))/took.Seconds(), "rows/s")
					m.reportCosts("relay", relay, len(rows))
					m.wantShipped(orders)
					m.reportCosts("node", spex, len(rows))
				})
			}
			slices.Reverse(programs)
		}
	}
}

// backlogRows returns the rows of correct orders, of which 100 are under way at a time.
func backlogRows(orders int) []string {
	const underWay = 100
	var rows []string
	for first := 0; first < orders; first += underWay {
		for step := range 3 {
			for order := first; order < min(first+underWay, orders); order++ {
				rows = append(rows, orderRows(fmt.Sprint("order-", order))[step])
			}
		}
	}
	return rows
}

// An outboxMeasurement is a database, and the Spex node that was started last.
type outboxMeasurement struct {
	*testing.B
	*outboxDatabase
	spexAddr string
	client   *client.Client
	// program runs the nodes and relays.
	program string
}

func (m *outboxMeasurement) start(args ...string) *launch.Process {
	cmd := exec.Command(m.program, args...)
	cmd.Env = append(os.Environ(), "SPEX_ADDR="+m.spexAddr, "DATABASE_URL="+m.relayURL)
	return launch.StartFor(m, cmd, launch.Options{Log: filepath.Join(m.TempDir(), "log")})
}

func (m *outboxMeasurement) startSpex() *launch.Process {
	addrs, err := drillkit.FreeAddresses(4)
	m.must(err)
	m.spexAddr = addrs[0]
	spex := m.start("server", "--name", "n1", "--expect", "1", "--data-dir", m.TempDir(),
		"--listen", addrs[0], "--peer-listen", addrs[1], "--gossip", addrs[2], "--http-listen", addrs[3])
	m.must(spex.Await(m.Context(), outboxPatience, launch.Readyz(addrs[3])))
	c, err := client.Dial(m.Context(), client.Options{Addresses: addrs[:1], Timeout: outboxPatience})
	m.must(err)
	m.Cleanup(func() { _ = c.Close() })
	m.client = c
	_, err = c.ApplyYAML(m.Context(), "order.yaml", outboxSpec("order", "1h"))
	m.must(err)
	return spex
}

// drain commits a backlog, starts a relay, and returns when the outbox is empty.
func (m *outboxMeasurement) drain(rows []string) (relay *launch.Process, took time.Duration) {
	m.must(m.uncommitted(rows...).Commit())
	began := time.Now()
	relay = m.start("ingest", "--outbox", "spex_outbox")
	for !m.empty() {
		if !relay.Running() {
			m.Fatal(relay.WithLog(relay.Err()))
		}
		wait(50 * time.Millisecond)
	}
	return relay, time.Since(began)
}

// reportCosts ends a process, and reports its peak memory and its processor time.
func (m *outboxMeasurement) reportCosts(name string, p *launch.Process, rows int) {
	m.ReportMetric(m.peakMegabytes(p), name+"-peak-MB")
	p.Kill()
	used := p.State().UserTime() + p.State().SystemTime()
	m.ReportMetric(float64(used.Microseconds())/float64(rows), name+"-µs/row")
}

func (m *outboxMeasurement) ingestLines(rows []string) time.Duration {
	var lines bytes.Buffer
	for _, row := range rows {
		fmt.Fprintln(&lines, rowAt(row, time.Now()))
	}
	log := filepath.Join(m.TempDir(), "steps.jsonl")
	mapping := filepath.Join(m.TempDir(), "backlog.yaml")
	m.must(os.WriteFile(log, lines.Bytes(), 0o600))
	m.must(os.WriteFile(mapping, fmt.Appendf(nil, backlogMapping, log), 0o600))
	began := time.Now()
	ingest := m.start("ingest", mapping)
	<-ingest.Done()
	if err := ingest.Err(); err != nil {
		m.Fatal(ingest.WithLog(err))
	}
	return time.Since(began)
}

func (m *outboxMeasurement) wantShipped(want int) {
	m.Helper()
	shipped := 0
	for in, err := range m.client.List(m.Context(), client.ListFilter{}) {
		m.must(err)
		if in.GetState() == "shipped" && in.GetConformance() == client.ConformanceOK {
			shipped++
		}
	}
	if shipped != want {
		m.Fatalf("%d orders are shipped and ok, want %d", shipped, want)
	}
}

// latencies returns the sorted times from the insert of a forbidden step until a reader sees the verdict.
func (m *outboxMeasurement) latencies() []time.Duration {
	var all []time.Duration
	for i := range 30 {
		id := fmt.Sprint("unpaid-", i)
		m.insert(beginRow("order", id))
		wait(time.Duration(i) * 37 * time.Millisecond) // meets the relay's polling in all its phases
		began := time.Now()
		m.insert(shipRow(id))
		for {
			resp, err := m.client.Get(m.Context(), id)
			if resp.GetInstance().GetConformance() == client.ConformanceForbidden {
				break
			}
			if time.Since(began) > outboxPatience {
				m.Fatalf("%s has no verdict: %v, %v", id, resp, err)
			}
			wait(5 * time.Millisecond)
		}
		all = append(all, time.Since(began))
	}
	slices.Sort(all)
	return all
}

func (m *outboxMeasurement) peakMegabytes(p *launch.Process) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid()))
	m.must(err)
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	var kibibytes float64
	_, err = fmt.Sscan(line, &kibibytes)
	m.must(err)
	return kibibytes * 1024 / 1e6
}
