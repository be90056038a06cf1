//go:build linux

package mine

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// writeInvoices writes a log of about a million events. It keeps none in memory, which would count for the peak of a child process.
func writeInvoices(b *testing.B, path string) (events int) {
	f, err := os.Create(path)
	if err != nil {
		b.Fatal(err)
	}
	logOf(175_000, invoiceColumns, func(s *story) {
		tellInvoice(s)
		events += strings.Count(s.out.String(), "\n")
		_, failure := f.WriteString(s.out.String())
		err = errors.Join(err, failure)
		s.out.Reset()
	})
	if err := errors.Join(err, f.Close()); err != nil {
		b.Fatal(err)
	}
	return events - 1
}

// BenchmarkWideLog runs spex log info and spex spec discover --rules in turns, and compares their processor times.
func BenchmarkWideLog(b *testing.B) {
	binary, log := filepath.Join(b.TempDir(), "spex"), filepath.Join(b.TempDir(), "invoices.csv")
	out, err := exec.CommandContext(b.Context(), "go", "build", "-o", binary, "github.com/spexio/spex/cmd/spex").CombinedOutput()
	if err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	events := writeInvoices(b, log)
	var peakKiB int64
	run := func(args ...string) (used time.Duration, output string) {
		args = append(args, log, "--case", "id", "--activity", "action", "--state", "state", "--timestamp", "time")
		cmd := exec.CommandContext(b.Context(), binary, args...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			b.Fatalf("%v: %s", err, out)
		}
		peakKiB = max(peakKiB, int64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss))
		return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), string(out)
	}
	var reading, mining time.Duration
	var draft string
	for b.Loop() {
		used, _ := run("log", "info")
		reading += used
		used, draft = run("spec", "discover", "--name", "invoice", "--rules")
		mining += used
	}
	b.ReportMetric(float64(events), "events")
	b.ReportMetric(float64(strings.Count(draft, "\n  - name: ")), "rules")
	b.ReportMetric(mining.Seconds()/float64(b.N), "cpu-s")
	b.ReportMetric(mining.Seconds()/reading.Seconds(), "times-info")
	b.ReportMetric(float64(peakKiB)*1024/1e6, "peak-MB")
}
