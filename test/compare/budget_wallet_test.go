//go:build linux

package main

import (
	"bytes"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/busy"
	"github.com/spexio/spex/internal/verdict/provenance"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// walletBudgets has the most bytes that a step of each load may allocate on a server, as a multiple of a step of its baseline.
var walletBudgets = map[string]float64{
	"eight-writers": 10,
	"half-wrong":    15,
	"old-fault":     1.5,
	"late-times":    25,
}

const (
	// walletTurns is how many wallets get a load, each right after its baseline. The figures are their medians.
	walletTurns = 3
	// walletBatch is the number of steps in a request.
	walletBatch = 50
)

// BenchmarkWalletBudgets fails if a step of a busy wallet costs more than its budget, or if the wallet gets a wrong verdict. It
// only reports the processor time, since that depends on the machine.
func BenchmarkWalletBudgets(b *testing.B) {
	s := namedSystem(b, *servers)
	s.nodes = 1
	s.flags = append(s.flags, "--shards", "1")
	for _, load := range busy.Loads {
		b.Run(load.Name, func(b *testing.B) {
			server := startWalletServer(b, s, load)
			var timesBytes, timesUsed []float64
			for turn := range uint64(walletTurns) {
				baseline, measured := server.turn(turn + 1)
				b.Logf("%.0f B and %.0f µs a step, against %.0f B and %.0f µs", measured.bytes, measured.servers, baseline.bytes, baseline.servers)
				timesBytes = append(timesBytes, measured.bytes/baseline.bytes)
				timesUsed = append(timesUsed, measured.servers/baseline.servers)
			}
			slices.Sort(timesBytes)
			slices.Sort(timesUsed)
			got, used, most := timesBytes[walletTurns/2], timesUsed[walletTurns/2], walletBudgets[load.Name]
			b.ReportMetric(got, "x-bytes")
			b.ReportMetric(used, "x-cpu")
			b.Logf("%.3g times the bytes, with a budget of %g; %.3g times the processor time", got, most, used)
			if within := got > 0 && got <= most; !within {
				b.Error("over the budget, or missing from the metrics")
			}
		})
	}
}

// walletServer is a server that takes one load. It gets batches over HTTP, as from the clients for Python and TypeScript.
type walletServer struct {
	b       *testing.B
	cluster *cluster
	client  *client.Client
	load    busy.Load
}

func startWalletServer(b *testing.B, s *system, load busy.Load) walletServer {
	c, err := s.start(b.Context(), filepath.Join(b.TempDir(), "cluster"), false)
	b.Cleanup(func() { check(b, c.stop()) })
	check(b, err)
	m, err := client.Dial(b.Context(), client.Options{Addresses: c.ports.client})
	check(b, err)
	b.Cleanup(func() { _ = m.Close() })
	_, err = m.ApplyYAML(b.Context(), "wallet.yaml", []byte(load.YAML))
	check(b, err)
	return walletServer{b, c, m, load}
}

// turn sends the script of a seed to a new wallet, checks the outcome, and returns what a step has cost.
func (s walletServer) turn(seed uint64) (baseline, measured figures) {
	id, began := fmt.Sprint("wallet-", seed), time.Now().Add(-busy.Span)
	script := s.load.Script(seed, began)
	earlier := s.findings()
	_, err := s.client.Init(s.b.Context(), busy.Spec, id, client.WithEventTime(began))
	check(s.b, err)
	s.send(id, script.Opening)
	baseline = s.send(id, script.Baseline)
	s.send(id, script.Interlude)
	measured = s.send(id, script.Measured)

	resp, err := s.client.Get(s.b.Context(), id)
	check(s.b, err)
	in := resp.GetInstance()
	outcome := busy.Outcome{
		Stored: in.GetSeq(), Findings: s.findings() - earlier,
		Conformance: in.GetConformance(), LacksStep: in.GetLacksStep(), OrderUnknown: in.GetOrderUnknown(),
	}
	if outcome.OrderUnknown && outcome.Conformance == client.ConformanceUnchecked { // Check says whether the order may be unknown
		outcome.Conformance = client.ConformanceOK
	}
	if err := s.load.Check(script, outcome); err != nil {
		s.b.Errorf("seed %d: %v", seed, err)
	}
	return baseline, measured
}

// findings counts the findings of all wallets.
func (s walletServer) findings() (n uint64) {
	resp, err := s.client.FindDeviations(s.b.Context(), &spexv1.ListDeviationsRequest{Spec: busy.Spec, OnlyList: true})
	check(s.b, err)
	for _, d := range resp.GetList() {
		n += d.GetCount()
	}
	return n
}

// send sends steps, one batch at a time, and returns what one of them has cost.
func (s walletServer) send(id string, steps []busy.Step) figures {
	if len(steps) == 0 {
		return figures{}
	}
	var bodies [][]byte
	for some := range slices.Chunk(steps, walletBatch) {
		bodies = append(bodies, s.encode(id, some))
	}
	url := "http://" + s.cluster.ports.http[0] + "/v1/transitions:batch"
	cost, err := s.cluster.count(s.b.Context(), float64(len(steps)), func() (took []time.Duration, err error) {
		for _, body := range bodies {
			began := time.Now()
			if _, err := fetch(s.b.Context(), nil, http.MethodPost, url, bytes.NewReader(body)); err != nil {
				return nil, err
			}
			took = append(took, time.Since(began))
		}
		return took, nil
	})
	check(s.b, err)
	return cost
}

func (s walletServer) encode(id string, steps []busy.Step) []byte {
	batch := &spexv1.TransitionBatchRequest{Brief: true}
	for _, step := range steps {
		batch.Transitions = append(batch.Transitions, &spexv1.TransitionRequest{
			Id: id, RequestId: uuid.Must(uuid.NewV7()).String(), After: []string{spec.Initialisation},
			Action: step.Action, Data: step.Data, EventTime: timestamppb.New(step.At), Sender: step.Sender,
			Process: provenance.InThread("", "1"), // each writer is one thread
		})
	}
	body, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(batch)
	check(s.b, err)
	return body
}
