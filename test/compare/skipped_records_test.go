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
	// skippedRecords is the length of a log.
	skippedRecords = 70_000
)

// BenchmarkSkippedRecords ingests a clean log and one with bad records in turns. It compares the processor time of ingest and the server together.
func BenchmarkSkippedRecords(b *testing.B) {
	s := namedSystem(b, *servers)
	s.nodes = 1
	// The bad records fall on each step of a loan in turn. A long loan has more of them than an instance keeps marks.
	for _, c := range []struct {
		lacking string
		steps   int
	}{{"time", 7}, {"event", 7}, {"time", 701}} {
		b.Run(fmt.Sprintf("without-%s/%d-steps", c.lacking, c.steps), func(b *testing.B) {
			logs := [2]string{loanLog("", c.steps), loanLog(c.lacking, c.steps)}
			var ratios []float64
			for b.Loop() {
				var used [2]float64
				first := len(ratios) % 2
				for _, i := range []int{first, 1 - first} {
					used[i] = ingestLoans(b, s, logs[i])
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

// ingestLoans returns the microseconds that a record takes with a new server.
func ingestLoans(b *testing.B, s *system, log string) float64 {
	dir := b.TempDir()
	c, err := s.start(b.Context(), filepath.Join(dir, "cluster"), false)
	defer func() { check(b, c.stop()) }()
	check(b, err)
	for name, text := range map[string]string{
		"loan.yaml": cleanLogSpec,
		"log":       log,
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
		own = run("ingest", "m.yaml", "--fail-on-deviation=false")
		return []time.Duration{own}, nil
	})
	check(b, err)
	run("deviations", "--fail-on-deviation", "--fail-on-unchecked=false")
	return cost.servers + float64(own.Microseconds())/skippedRecords
}

// loanLog has correct loans with some steps each. Each tenth record lacks a field, unless that is "".
func loanLog(lacking string, steps int) string {
	var log strings.Builder
	for i := range skippedRecords {
		action, amount := "repay", 25
		switch i % steps {
		case 0:
			action = "submit"
		case 1:
			action, amount = "fund", 25*steps
		case steps - 1:
			action = "close"
		}
		line := fmt.Sprintf(`{"loan":%d,"event":%q,"time":%d,"amount":%d}`+"\n", i/steps, action, 1_700_000_000+10*i, amount)
		if lacking != "" && i%10 == 0 {
			line = strings.Replace(line, lacking, "other", 1)
		}
		log.WriteString(line)
	}
	return log.String()
}
