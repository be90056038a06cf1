//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

const (
	// idle is the name of the measurement without a load.
	idle = "idle"
	// summary stands in --rows for the rows of the first table.
	summary = "summary"
)

// clusterKind says which rows share a cluster.
type clusterKind int

const (
	usual clusterKind = iota
	// withTLS has TLS and tokens.
	withTLS
	// forOrders lacks the long instances that the other loads leave in the caches.
	forOrders
	// forCounts has no work left over from the heavy loads.
	forCounts
)

// row is one load.
type row struct {
	// name chooses the row on the command line, and title names it in the tables.
	name, title string
	// flags are those of 'spex bench' for both systems. Spex also gets spexFlags.
	flags, spexFlags string
	// needs is a flag by which to know a 'bench' that can send the load, if older ones cannot.
	needs string
	// plain names the row that one with ingest is compared with.
	plain string
	// inOrder names the row that one with late steps is compared with. A build that judges by arrival finds deviations in
	// late steps, so its own figures for them are no fair measure.
	inOrder string
	// ingest measures 'spex ingest' in the place of 'spex bench', with as many steps as the row plain took, if there is one.
	ingest func(ctx context.Context, c *cluster, steps int) (figures, error)
	// counted sends the load in the place of 'spex bench'.
	counted  countedLoad
	spexOnly bool
	kind     clusterKind
	// summary has the row's figures for the first table.
	summary []column
}

func allRows() []row {
	const (
		singles = "--concurrency 256 --instances 512"
		batches = "--concurrency 32 --batch 50 --instances 2000"
		orders  = "--workload orders --concurrency 32 --batch 50"
	)
	cost := []column{rate, serverTime, serverBytes}
	return []row{
		{name: idle},
		{name: "1", title: "1 client", flags: "--concurrency 1 --instances 64", summary: []column{p50}},
		{name: "64", title: "64 steps in flight", flags: "--concurrency 64 --instances 512"},
		{name: "256", title: "256 steps in flight", flags: singles, summary: []column{rate, serverTime}},
		{name: "grpc", title: "256 in flight, plain unary gRPC", flags: singles + " --protocol grpc", needs: "--protocol"},
		{name: "http", title: "256 in flight, HTTP", flags: singles + " --protocol http", needs: "--protocol"},
		{name: "tls", title: "256 in flight, TLS and tokens", flags: singles, needs: "--protocol", kind: withTLS},
		{name: "stream", title: "1,024 in flight, through streams", flags: "--concurrency 1024 --instances 4096", spexFlags: "--mode stream"},
		{name: "batch", title: "32 calls of 50 steps in flight", flags: batches, summary: []column{rate}},
		{name: "http-batch", title: "32 calls of 50 steps, HTTP", flags: batches + " --protocol http", needs: "--protocol"},
		{name: "mode-batch", title: "the defaults of --mode batch", flags: "--mode batch"},
		{name: "jsonl", title: "spex ingest, JSON Lines", plain: "mode-batch", ingest: ingestJSONL},
		{name: "postgres", title: "spex ingest, PostgreSQL", plain: "mode-batch", ingest: ingestPostgres},
		{name: "orders", kind: forOrders, title: "orders, 256 single steps in flight", flags: "--workload orders --concurrency 256", needs: "--under-way", summary: cost},
		{name: "orders-batch", kind: forOrders, title: "orders, 32 calls of 50 steps", flags: orders, needs: "--under-way", summary: cost},
		{name: "orders-stream", kind: forOrders, title: "orders, 1,024 in flight through streams", flags: "--workload orders --concurrency 1024", spexFlags: "--mode stream", needs: "--under-way"},
		{name: "orders-ingest", kind: forOrders, title: "orders, spex ingest of JSON Lines", ingest: ingestOrders, summary: cost},
		{name: "orders-timed", kind: forOrders, title: "orders in batches, with event times", flags: orders, spexFlags: "--event-times", needs: "--event-times"},
		{name: "orders-late", kind: forOrders, title: "orders in batches, one step in ten late", flags: orders, spexFlags: "--event-times --late 10", needs: "--event-times", inOrder: "orders-timed"},
		{name: "paced-async", kind: forCounts, title: "orders, 400 asynchronous calls a second", counted: pacedAsync},
		{name: "paced-sync", kind: forCounts, title: "orders, 400 synchronous calls a second", counted: pacedCalls},
		{name: "interleaved", kind: forCounts, title: "one batch at a time, steps of 480 orders", counted: inBatches(batchSteps, false), spexOnly: true},
		{name: "whole-orders", kind: forCounts, title: "one batch at a time, 60 whole orders", counted: inBatches(1, true), spexOnly: true},
	}
}

func rowNames() (names []string) {
	for _, r := range allRows() {
		names = append(names, r.name)
	}
	return names
}

// chooseRows returns the rows with the given names, separated by commas, or all rows for "".
func chooseRows(names string) ([]row, error) {
	if names == "" {
		return allRows(), nil
	}
	chosen, known := strings.Split(names, ","), append(rowNames(), summary)
	for _, name := range chosen {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("there is no row %q: choose from %s", name, strings.Join(known, ","))
		}
	}
	for _, r := range allRows() {
		if slices.Contains(chosen, r.name) {
			chosen = append(chosen, r.plain, r.inOrder)
		}
	}
	return slices.DeleteFunc(allRows(), func(r row) bool {
		inSummary := r.summary != nil && slices.Contains(chosen, summary)
		return !inSummary && !slices.Contains(chosen, r.name)
	}), nil
}
