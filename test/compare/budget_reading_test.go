//go:build linux

package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// The most that a list of specifications may allocate with 1,000 deviations, as a multiple of the same list with 20: if it has only
	// their names, and if it also counts the deviations.
	namesBudget, countedBudget = 1.3, 10
	// sortedBudget is the most processor time of a sorted search by metadata, as a multiple of the same search by id.
	sortedBudget = 1.5
)

const ticketSpec = "name: ticket\nmodel: specification\ntransitions: [[open, close, closed]]\n"

// BenchmarkReadingBudgets fails if a list of specifications or a sorted search costs more than its budget.
func BenchmarkReadingBudgets(b *testing.B) {
	b.Run("specifications", func(b *testing.B) {
		d := newDesk(b)
		d.deviate(0, 20)
		names, counted := d.listBytes(true), d.listBytes(false)
		d.deviate(20, 1000)
		withinBudget(b, "x-bytes-names", d.listBytes(true)/names, namesBudget)
		withinBudget(b, "x-bytes-counted", d.listBytes(false)/counted, countedBudget)
	})
	b.Run("sorted-search", func(b *testing.B) {
		const tickets, turns = 300_000, 7
		d := newDesk(b)
		d.send(0, tickets, func(i int) []*spexv1.TransitionRequest {
			meta := map[string]string{"customer": fmt.Sprint(i / ticketsPerCustomer), "note": strings.Repeat("x", 150)}
			return []*spexv1.TransitionRequest{{Id: uuid.NewString(), Spec: "ticket", Begins: true, Meta: meta}}
		})
		check(b, d.awaitCalm(b.Context()))
		customer := 0 // each search has its own, since a shard remembers what a search has ruled out
		orders := []spexv1.InstanceOrder{spexv1.InstanceOrder_INSTANCE_ORDER_UPDATED, spexv1.InstanceOrder_INSTANCE_ORDER_CREATED}
		for _, order := range orders {
			var ratios []float64
			for range turns {
				customer++
				byID := d.searchTime(customer, spexv1.InstanceOrder_INSTANCE_ORDER_UNSPECIFIED)
				ratios = append(ratios, d.searchTime(customer, order)/byID)
			}
			slices.Sort(ratios)
			withinBudget(b, "x-cpu-"+strings.ToLower(strings.TrimPrefix(order.String(), "INSTANCE_ORDER_")), ratios[turns/2], sortedBudget)
		}
	})
}

const ticketsPerCustomer = 6

// desk is a server with tickets, one shard and a small cache.
type desk struct {
	*node
	b *testing.B
}

func newDesk(b *testing.B) desk {
	n, err := namedSystem(b, *servers).newNode(filepath.Join(b.TempDir(), "node"), 0)
	b.Cleanup(n.kill)
	check(b, err)
	_, err = n.start(b.Context(), "--shards", "1", "--instance-cache", "4MiB")
	check(b, err)
	_, err = n.api.ApplyYAML(b.Context(), "ticket.yaml", []byte(ticketSpec))
	check(b, err)
	return desk{n, b}
}

// send sends the steps of the tickets from first up to end.
func (d desk) send(first, end int, stepsOf func(ticket int) []*spexv1.TransitionRequest) {
	var steps []*spexv1.TransitionRequest
	for i := first; i < end; i++ {
		steps = append(steps, stepsOf(i)...)
	}
	for some := range slices.Chunk(steps, client.MaxBatch) {
		results, err := d.api.TransitionBatch(d.b.Context(), some)
		check(d.b, err)
		for _, result := range results {
			if result.GetResponse() == nil {
				d.b.Fatal(client.ResultError(result))
			}
		}
	}
}

// deviate gives each ticket from first up to end a deviation of its own.
func (d desk) deviate(first, end int) {
	d.send(first, end, func(i int) []*spexv1.TransitionRequest {
		id := fmt.Sprint("ticket-", i)
		return []*spexv1.TransitionRequest{
			{Id: id, Spec: "ticket", Begins: true},
			{Id: id, Action: fmt.Sprint("close-", i), ToState: "closed"},
		}
	})
	_, err := d.api.ListModels(d.b.Context()) // the shard hands its deviations to the catalog
	check(d.b, err)
	resp, err := d.api.ListSpecifications(d.b.Context())
	check(d.b, err)
	if resp.GetDeviations() == 0 {
		d.b.Fatal("the catalog has no deviation, so a list would ask no shard")
	}
}

// listBytes returns what the server allocates for one list of specifications.
func (d desk) listBytes(withoutDeviations bool) float64 {
	const calls = 5000 // so many that the reading of the metrics does not count
	req := &spexv1.ListSpecificationsRequest{WithoutDeviations: withoutDeviations}
	cost, err := d.cluster.count(d.b.Context(), calls, func() (took []time.Duration, err error) {
		for range calls {
			began := time.Now()
			if _, err := d.api.FindSpecifications(d.b.Context(), req); err != nil {
				return nil, err
			}
			took = append(took, time.Since(began))
		}
		return took, nil
	})
	check(d.b, err)
	return cost.bytes
}

// searchTime returns the server's processor time for all pages of the tickets of one customer, in seconds.
func (d desk) searchTime(customer int, order spexv1.InstanceOrder) float64 {
	before, err := d.used()
	check(d.b, err)
	found := 0
	filter := client.ListFilter{Where: fmt.Sprintf(`meta.customer == "%d"`, customer), Order: order, Limit: 100}
	for _, err := range d.api.List(d.b.Context(), filter) {
		check(d.b, err)
		found++
	}
	after, err := d.used()
	check(d.b, err)
	if found != ticketsPerCustomer {
		d.b.Fatalf("the customer %d has %d tickets, want %d", customer, found, ticketsPerCustomer)
	}
	return (after - before).Seconds()
}
