//go:build linux

package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

const cleanLogSpec = `name: loan
model: specification
transitions: [[draft, submit, review], [review, fund, funded], [funded, repay, funded], [funded, close, closed]]
data: {amount: number}
rules:
  - {name: covered, action: repay, require: sum.repay.amount + data.amount <= sum.fund.amount}
  - {name: funded, action: submit, expect: fund, within: 1d}
`

// BenchmarkCleanLog compares the processor time that two builds, -servers and -beside, take in turns for a log without deviations.
func BenchmarkCleanLog(b *testing.B) {
	builds := [2]string{namedSystem(b, *servers).client, namedSystem(b, cmp.Or(*beside, *servers)).client}
	dir := b.TempDir()
	specFile := filepath.Join(dir, "loan.yaml")
	check(b, os.WriteFile(specFile, []byte(cleanLogSpec), 0o600))
	for _, format := range []struct{ name, header, row string }{
		{"csv", "loan_id,event,time,amount\n", "%d,%s,%s,25.50\n"},
		{"json", "", `{"loan_id":%d,"event":%q,"time":%q,"amount":25.50}` + "\n"},
		{"two-times", "loan_id,event,time,received,amount\n", "%d,%s,%s,%[3]s.5,25.50\n"},
	} {
		text := []byte(format.header)
		for i := range 100_000 {
			at := time.Unix(1.7e9+int64(i), 0).UTC().Format(time.DateTime)
			text = fmt.Appendf(text, format.row, i/4, []string{"submit", "fund", "repay", "close"}[i%4], at)
		}
		log := filepath.Join(dir, format.name)
		check(b, os.WriteFile(log, text, 0o600))
		b.Run(format.name+"/info", func(b *testing.B) { compareInTurns(b, builds, "log", "info", log) })
		b.Run(format.name+"/check", func(b *testing.B) { compareInTurns(b, builds, "log", "check", log, specFile) })
	}
}

func compareInTurns(b *testing.B, builds [2]string, args ...string) {
	var ratios []float64
	for b.Loop() {
		var used [2]time.Duration
		first := len(ratios) % 2
		for _, i := range []int{first, 1 - first} {
			cmd := exec.CommandContext(b.Context(), builds[i], args...)
			check(b, cmd.Run())
			used[i] = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		}
		ratios = append(ratios, used[0].Seconds()/used[1].Seconds())
	}
	b.ReportMetric(median(ratios), "ratio")
	b.Log(spread(ratios, threeDigits))
}
