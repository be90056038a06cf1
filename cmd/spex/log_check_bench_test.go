package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// writeLoans writes a history of loans with four events each. In one of a hundred, the second event is wrong.
func writeLoans(b *testing.B, path string, events int) {
	f, err := os.Create(path)
	if err != nil {
		b.Fatal(err)
	}
	w, random := bufio.NewWriter(f), rand.New(rand.NewPCG(1, 2))
	fmt.Fprintln(w, "loan_id,event,old_status,new_status,created_at,amount")
	steps := []string{"submit,draft,review", "approve,review,approved", "fund,approved,funded", "repay,funded,closed"}
	for i := range events {
		// The rows of a thousand loans are mixed.
		loan, step := i/4000*1000+i%1000, steps[i/1000%4]
		if step == steps[1] && random.IntN(100) == 0 {
			step = "decline,review,approved"
		}
		fmt.Fprintf(w, "loan-%d,%s,%s,%d\n", loan, step, time.Unix(1.7e9+int64(i), 0).UTC().Format(time.RFC3339), random.IntN(1000))
	}
	if err := errors.Join(w.Flush(), f.Close()); err != nil {
		b.Fatal(err)
	}
}

// BenchmarkLogCheck compares log check and spec discover --rules with log info on the same file. ns/event shows whether the time is linear.
func BenchmarkLogCheck(b *testing.B) {
	b.Chdir(b.TempDir())
	for name, text := range map[string]string{
		"plain":   loanSpecs[""],
		"learned": loanSpecs["learned"],
		"rules": loanSpecs[""] + `timeouts: {review: 1h}
data: {amount: number}
rules:
  - {name: small, action: fund, require: data.amount < 995}
  - {name: repaid, action: fund, expect: [repay], within: 30d}`,
	} {
		if err := os.WriteFile(name+".yaml", []byte("name: loan\n"+text), 0o600); err != nil {
			b.Fatal(err)
		}
	}
	for _, events := range []int{100_000, 1_000_000} {
		writeLoans(b, "log.csv", events)
		for _, c := range []struct {
			name, command string
			status        int
		}{
			{"info", "log info log.csv", cli.ExitOK},
			{"transitions", "log check log.csv plain.yaml --out found.csv", cli.ExitNo},
			{"picture", "log check log.csv plain.yaml --draw loan.svg", cli.ExitNo},
			{"states", "log check log.csv plain.yaml --states-only --state new_status", cli.ExitOK},
			{"learned", "log check log.csv learned.yaml", cli.ExitNo},
			{"rules", "log check log.csv rules.yaml", cli.ExitNo},
			{"discover", "spec discover log.csv --name loan --rules", cli.ExitOK},
		} {
			b.Run(fmt.Sprintf("%d/%s", events, c.name), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					a := &cli.App{Stdout: io.Discard, Stderr: io.Discard, Env: func(string) string { return "" }, Now: time.Now}
					if status := run(b.Context(), a, fields(c.command)); status != c.status {
						b.Fatalf("exit %d", status)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*events), "ns/event")
			})
		}
	}
}
