//go:build e2e && linux

package e2e

import (
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/report/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var (
	kafkaRecords = flag.Int("kafka.records", 200_000, "records in the backlog of BenchmarkTopicsBesideReleases")
	kafkaTurns   = flag.Int("kafka.turns", 3, "runs of each program in BenchmarkTopicsBesideReleases")
)

const topicsSpec = `
name: sale
model: specification
transitions: [[pending, confirm, confirmed], [confirmed, ship, shipped], {action: pay, in: [pending, confirmed]}]
rules: [{name: paid, action: ship, require: count.pay > 0}]
`

const topicsMapping = `
name: sales
source: {kafka: {brokers: [%q], topics: [%s]}}
unknown: %s
steps:
  - {spec: sale, id: e.id, time: e.at, when: 'has(e.state)', state: e.state, begins: %s}
  - {spec: sale, id: e.id, time: e.at, when: '!has(e.state)', action: '"pay"'}
`

// A topicBacklog has correct sales. Each has five records: pending, its payment, confirmed, confirmed again, and shipped.
type topicBacklog struct {
	name string
	// payments is the topic of the payments. unknown and begins are those of the mapping.
	payments, unknown, begins string
	// oldEvery says that one in so many sales began before the backlog, or is 0.
	oldEvery int
}

var topicBacklogs = []topicBacklog{
	{name: "one-topic", payments: "orders", unknown: "adopt", begins: `e.state == "pending"`},
	{name: "whole-history", payments: "orders", unknown: "adopt", begins: "true"},
	{name: "skipped", payments: "orders", unknown: "skip", begins: `e.state == "pending"`, oldEvery: 10},
	{name: "two-topics", payments: "payments", unknown: "adopt", begins: `e.state == "pending"`},
}

// BenchmarkTopicsBesideReleases lets this build and the programs in SPEX_E2E_RELEASED read the same backlog from a simulated broker in
// turns, each into a new node of the same program. Run it with -benchtime 1x.
func BenchmarkTopicsBesideReleases(b *testing.B) {
	programs := append(filepath.SplitList(os.Getenv(releasedBinary)), binary)
	for _, backlog := range topicBacklogs {
		for turn := range *kafkaTurns {
			for _, program := range programs {
				b.Run(fmt.Sprintf("%s/turn=%d/program=%s", backlog.name, turn+1, filepath.Base(program)), func(b *testing.B) {
					backlog.measure(&outboxMeasurement{B: b, outboxDatabase: &outboxDatabase{tb: b}, program: program})
				})
			}
			slices.Reverse(programs)
		}
	}
}

func (l topicBacklog) measure(m *outboxMeasurement) {
	broker, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(4, "orders", "payments"))
	m.must(err)
	defer broker.Close()
	records := l.produce(m, broker.ListenAddrs()[0])
	node := m.startSpex()
	_, err = m.client.ApplyYAML(m.Context(), "sale.yaml", []byte(topicsSpec))
	m.must(err)
	mapping := filepath.Join(m.TempDir(), "sales.yaml")
	topics := strings.Join(slices.Compact([]string{"orders", l.payments}), ", ")
	m.must(os.WriteFile(mapping, fmt.Appendf(nil, topicsMapping, broker.ListenAddrs()[0], topics, l.unknown, l.begins), 0o600))

	began := time.Now()
	ingest := m.start("ingest", mapping)
	for committedOffsets(broker, "spex-sales") < int64(records) {
		if !ingest.Running() {
			m.Fatal(ingest.WithLog(ingest.Err()))
		}
		wait(20 * time.Millisecond)
	}
	m.ReportMetric(0, "ns/op")
	m.ReportMetric(float64(records)/time.Since(began).Seconds(), "records/s")
	for holdsSteps(m) {
		wait(200 * time.Millisecond)
	}
	m.ReportMetric(time.Since(began).Seconds(), "settled-s")
	m.reportCosts("ingest", ingest, records)
	accused := 0
	for _, err := range m.client.List(m.Context(), client.ListFilter{Where: `conformance == "forbidden"`}) {
		m.must(err)
		accused++
	}
	m.ReportMetric(float64(accused), "accused")
	if accused > 0 && m.program == binary {
		m.Errorf("%d correct sales are accused", accused)
	}
	m.reportCosts("node", node, records)
}

func holdsSteps(m *outboxMeasurement) bool {
	list, err := m.client.FindDeviations(m.Context(), &spexv1.ListDeviationsRequest{OnlyList: true})
	m.must(err)
	return slices.ContainsFunc(list.GetBlindSpots(), func(b *spexv1.BlindSpot) bool { return b.GetKind() == triage.Held })
}

func committedOffsets(broker *kfake.Cluster, group string) (sum int64) {
	if info := broker.GroupInfo(group); info != nil {
		for _, partitions := range info.Commits {
			for _, commit := range partitions {
				sum += commit.Offset
			}
		}
	}
	return sum
}

// otherColumns stands for the rest of a sale's row. Rows that are wider than payments make a consumer read the payments far ahead.
func otherColumns() string { return rand.Text() + rand.Text() + rand.Text() + rand.Text() }

// produce writes the backlog, and returns the number of its records.
func (l topicBacklog) produce(m *outboxMeasurement, broker string) (records int) {
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker))
	m.must(err)
	defer producer.Close()
	const underWay = 100
	at := time.Now().Add(-30 * 24 * time.Hour)
	for first := 0; first < *kafkaRecords/5; first += underWay {
		for _, state := range []string{"pending", "", "confirmed", "confirmed", "shipped"} {
			at = at.Add(time.Minute)
			for sale := first; sale < first+underWay; sale++ {
				if state == "pending" && l.oldEvery != 0 && sale%l.oldEvery == 0 {
					continue
				}
				r := &kgo.Record{Topic: "orders", Key: fmt.Append(nil, "sale-", sale)}
				r.Value = fmt.Appendf(nil, `{"id":%q,"at":%q,"state":%q,"more":%q}`, r.Key, at.Format(time.RFC3339), state, otherColumns())
				if state == "" {
					r.Topic, r.Value = l.payments, fmt.Appendf(nil, `{"id":%q,"at":%q}`, r.Key, at.Format(time.RFC3339))
				}
				producer.Produce(m.Context(), r, nil)
				records++
			}
		}
	}
	m.must(producer.Flush(m.Context()))
	return records
}
