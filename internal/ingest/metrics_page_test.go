package ingest

import (
	"flag"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var updateMetricsPage = flag.Bool("update", false, "rewrite docs/cli/ingest-metrics.md")

const metricsPageHead = `<!-- Generated from the help texts of the metrics: go test ./internal/ingest -run TestMetricsPage -update -->

# Metrics of spex ingest

[Ingest](../ingest.md#metrics-and-health-checks) and the relay of an outbox serve these metrics. [Nodes](metrics.md) have metrics of their own.

| metric | labels | meaning |
|---|---|---|
`

// described matches a call of describe: the name, the help text and the labels of a metric.
var described = regexp.MustCompile(`describe\("(\w+)", "([^"]+)"((?:, "\w+")*)\)`)

// TestMetricsPage reads the metrics from their source, since no single run has all of them.
func TestMetricsPage(t *testing.T) {
	const file = "../../docs/cli/ingest-metrics.md"
	code, err := os.ReadFile("metrics.go")
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, m := range described.FindAllStringSubmatch(string(code), -1) {
		labels := "`mapping`" + strings.ReplaceAll(m[3], `"`, "`")
		lines = append(lines, "| `spex_ingest_"+m[1]+"` | "+labels+" | "+m[2]+" |\n")
	}
	calls := strings.Count(string(code), "describe(") - 1 // one is the declaration
	if len(lines) != calls {
		t.Fatalf("only %d of %d calls of describe have the expected form", len(lines), calls)
	}
	slices.Sort(lines)
	page := metricsPageHead + strings.Join(lines, "")
	if *updateMetricsPage {
		if err := os.WriteFile(file, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(file)
	if err != nil || string(have) != page {
		t.Errorf("docs/cli/ingest-metrics.md is old (%v): run go test ./internal/ingest -run TestMetricsPage -update", err)
	}
}
