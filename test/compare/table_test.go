//go:build linux

package main

import (
	"strings"
	"testing"
)

func TestTable(t *testing.T) {
	rows, err := chooseRows("64,idle,256")
	if err != nil {
		t.Fatal(err)
	}
	systems := []*system{{name: "Spex"}, {name: "beside"}, {name: "etcd 3"}}
	found := results{
		{"256", "Spex"}: {0: {rate: 90, p50: 3, servers: 10, bytes: 2500}, 1: {rate: 30_000, p50: 1, servers: 30}, 2: {rate: 2000, p50: 2, servers: 20}},
		// The second turn has failed, so that of Spex is in no ratio.
		{"256", "etcd 3"}:  {0: {rate: 900, p50: 4, servers: 100}, 2: {rate: 1000, p50: 8, servers: 40}},
		{"64", "beside"}:   {0: {rate: 1_234_567, p50: 1.256, p99: 2, servers: 31.6, client: 300}},
		{"idle", "Spex"}:   {0: {idle: 0.2}},
		{"idle", "etcd 3"}: {0: {idle: 0.01}, 1: {idle: 0.02}},
	}
	const want = `| load | figure | Spex | Spex / beside | Spex / etcd 3 |
|---|---|---|---|---|
| 256 steps in flight | steps a second | 2,000 (90 to 30,000) | - | 1.05 (0.10 to 2.00) |
| | servers' processor time a step, µs | 20.0 (10.0 to 30.0) | - | 0.30 (0.10 to 0.50) |

| load | | steps a second | p50, ms | p99, ms | servers' processor time a step, µs | client's, µs | servers allocate a step, kB |
|---|---|---|---|---|---|---|---|
| 64 steps in flight | beside | 1,234,567 | 1.26 | 2.00 | 31.6 | 300 | - |
| 256 steps in flight | Spex | 2,000 (90 to 30,000) | 2.00 (1.00 to 3.00) | - | 20.0 (10.0 to 30.0) | - | 2.50 |
| | etcd 3 | 950 (900 to 1,000) | 6.00 (4.00 to 8.00) | - | 70.0 (40.0 to 100) | - | - |
| | *Spex / etcd 3* | *1.05 (0.10 to 2.00)* | *0.50 (0.25 to 0.75)* | *-* | *0.30 (0.10 to 0.50)* | *-* | *-* |

| without a load | % of a core, each server |
|---|---|
| Spex | 20.0 |
| etcd 3 | 1.50 (1.00 to 2.00) |
`
	if got := found.tables(rows, systems); got != want {
		t.Errorf("table\n%s\nwant\n%s", got, want)
	}
}

func TestChooseRows(t *testing.T) {
	if all, err := chooseRows(""); err != nil || len(all) != len(allRows()) {
		t.Errorf("%d rows, %v", len(all), err)
	}
	if rows, err := chooseRows("summary,tls,256"); err != nil || len(rows) != 7 {
		t.Errorf("the summary and one more: %d rows, %v", len(rows), err)
	}
	if rows, err := chooseRows("64,unknown"); err == nil {
		t.Errorf("rows %v for an unknown name", rows)
	}
}

func TestIngestStandsBesideBatches(t *testing.T) {
	rows, err := chooseRows("jsonl")
	if err != nil || len(rows) != 2 {
		t.Fatalf("%d rows, %v", len(rows), err)
	}
	found := results{{"mode-batch", "Spex"}: {0: {rate: 100, servers: 10}}, {"jsonl", "Spex"}: {0: {rate: 80, servers: 12}}}
	if got := found.tables(rows, []*system{{name: "Spex"}}); !strings.Contains(got, "*ingest / --mode batch* | *0.80* | *-* | *-* | *1.20* |") {
		t.Error(got)
	}
}
