//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	// skippedBudget is how many times the processor time of a clean log one with a bad record in ten may take.
	skippedBudget = 1.5
	// A loan has loanSteps records, so that the bad records fall on each of its steps.
	skippedRecords, loanSteps = 70_000, 7
)

// BenchmarkSkippedRecords ingests a clean log and one with bad records in turns. It compares the processor time of ingest and the server together.
func BenchmarkSkippedRecords(b *testing.B) {
	s := namedSystem(b, *servers)
	s.nodes = 1
	for _, field := range []string{"time", "event"} {
		b.Run("without-"+field, func(b *testing.B) {
			var ratios []float64
			for b.Loop() {
				var used [2]float64
				first := len(ratios) % 2
				for _, i := range []int{first, 1 - first} {
					used[i] = ingestLoans(b, s, []string{"", field}[i])
				}
				b.Logf("%.1f µs a record, against %.1f µs", used[1], used[0])
				ratios = append(ratios, used[1]/used[0])
			}
			b.ReportMetric(median(ratios), "x-cpu")
			if median(ratios) > skippedBudget {
				b.Errorf("over the budget of %g: %s", skippedBudget, spread(ratios, threeDigits))
			}
		})
	}
}

// ingestLoans returns the microseconds that a record takes with a new server. Each tenth record lacks a field, unless that is "".
func ingestLoans(b *testing.B, s *system, lacking string) float64 {
	dir := b.TempDir()
	c, err := s.start(b.Context(), filepath.Join(dir, "cluster"), false)
	defer func() { check(b, c.stop()) }()
	check(b, err)
	for name, text := range map[string]string{
		"loan.yaml": cleanLogSpec,
		"log":       loanLog(lacking),
		"m.yaml":    "name: m\nsource: {jsonl: {file: log}}\nsteps: [{spec: loan, id: e.loan, action: e.event, time: e.time, begins: true, data: {amount: e.amount}}]",
	} {
		check(b, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	run := func(args ...string) time.Duration {
		cmd := exec.CommandContext(b.Context(), s.client, append(args, "--addr", c.ports.client[0])...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("%v: %v\n%s", args, err, out)
		}
		return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	run("spec", "apply", "loan.yaml")
	var own time.Duration
	cost, err := c.count(b.Context(), skippedRecords, func() ([]time.Duration, error) {
		own = run("ingest", "m.yaml")
		return []time.Duration{own}, nil
	})
	check(b, err)
	run("deviations", "--fail-on-deviation")
	return cost.servers + float64(own.Microseconds())/skippedRecords
}

func loanLog(lacking string) string {
	var log strings.Builder
	for i := range skippedRecords {
		action := [loanSteps]string{"submit", "fund", "repay", "repay", "repay", "repay", "close"}[i%loanSteps]
		amount := 25
		if action == "fund" {
			amount = 100
		}
		line := fmt.Sprintf(`{"loan":%d,"event":%q,"time":%d,"amount":%d}`+"\n", i/loanSteps, action, 1_700_000_000+10*i, amount)
		if lacking != "" && i%10 == 0 {
			line = strings.Replace(line, lacking, "other", 1)
		}
		log.WriteString(line)
	}
	return log.String()
}
