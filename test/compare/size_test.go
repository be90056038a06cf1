//go:build linux

package main

import (
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/spexio/spex/internal/testkit/long"
)

func TestOrdersAreAsTheTableSays(t *testing.T) {
	const total = 3 * stuckEvery
	last, stuck, customers := "", 0, map[string]bool{}
	for number := range total {
		o := orderOf(number, total)
		if id, err := uuid.Parse(o.id); err != nil || id.Version() != 4 || o.id <= last {
			t.Fatalf("order %d has the id %s after %s", number, o.id, last)
		}
		meta, size := metaOf(o.random), 0
		for key, value := range meta {
			size += len(key) + len(value)
		}
		if size != 200 {
			t.Fatalf("%d bytes of metadata: %v", size, meta)
		}
		if last, customers[meta["customer_id"]] = o.id, true; o.steps != orderSteps {
			stuck++
		}
	}
	if stuck != 3 || len(customers) != total || !slices.IsSorted(metaKeys[:]) {
		t.Errorf("%d orders wait, and there are %d customers", stuck, len(customers))
	}
}

func TestTableOfSizes(t *testing.T) {
	const small, large = 3_650_000, 36_500_000
	found := sizeResults{
		{resident, small}: {300}, {resident, large}: {400},
		{diskEach, small}: {900}, {diskEach, large}: {800}, {storeAll, large}: {29.2},
		{activeStep, 0}: {50, 40}, {activeStep, small}: {55, 60}, {activeStep, large}: {60}, // its other turn has failed
		{coldStep, large}: {240},
	}
	const want = `| orders | target | 3,650,000 | 36,500,000 | 365,000,000, on paper |
|---|---|---|---|---|
| resident memory at its peak, MiB | 1,536 at 10 million | 300 | 400 | 500 |
| disk for an order, bytes | 900 | 900 | 800 | 800 |
| the stores of all orders, GB | | - | 29.2 | 292 |
| a step of an active order, µs of processor time | | 57.5 (55.0 to 60.0) | 60.0 | 62.5 |
| … as a multiple of the other build's | 1.15 | 1.30 (1.10 to 1.50) | - | - |
| a step of a cold order, µs of processor time | | - | 240 | - |
| … as a multiple of an active one | 5 | - | 4.00 | - |
`
	if got := found.table([]int{small, large}); got != want {
		t.Errorf("table\n%s\nwant\n%s", got, want)
	}
}

// The whole table, of a tiny server.
func TestSizesAreMeasured(t *testing.T) {
	long.OnlyOnce(t)
	runtime.LockOSThread() // see main
	defer runtime.UnlockOSThread()
	o := options{orders: "2000", load: inFlight, turns: 1, rows: strings.Join(sizeRowNames(), ","), dir: t.TempDir(), besideFlags: "--shards 2"}
	b, err := newSizeRun(o)
	if err != nil {
		t.Fatal(err)
	}
	systems, err := prepare(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(b.run(t.Context(), systems), errors.Join(b.failures...)); err != nil {
		t.Fatal(err)
	}
	for _, f := range sizeFigures {
		if values := b.found.values(f, 2000); len(values) != 1 || !(values[0] > 0) {
			t.Errorf("%s: %v", f.title, values)
		}
	}
}
