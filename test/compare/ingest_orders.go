//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"time"
)

// orderLines is how many steps of orders a turn of 'spex ingest' measures. The warmLines before them let the heaps reach their size,
// since the first touch of a page is dear.
const orderLines, warmLines = 200_000, 150_000

// ordersMapping takes the name of its file, the first state of an order, and the lines for the metadata.
const ordersMapping = `name: %s
source:
  jsonl: {file: %[1]s.jsonl, state_dir: %[1]s-state}
steps:
  - spec: order
    id: e.order
    state: e.status
    time: e.time
    begins: e.status == %[2]q
    meta:
%[3]s`

// ingestOrders measures 'spex ingest' on the log of a shop that has orders of all ages under way. Each line is the next
// step of a random one. An earlier run has read the steps that give them their ages.
func ingestOrders(ctx context.Context, c *cluster, _ int) (figures, error) {
	var document, meta strings.Builder
	document.WriteString("name: order\nmodel: specification\ntransitions:\n")
	for i := 1; i < orderSteps; i++ {
		fmt.Fprintf(&document, "  - {from: %s, action: %s, to: %s}\n", orderStates[i-1], orderActions[i], orderStates[i])
	}
	for _, key := range metaKeys {
		fmt.Fprintf(&meta, "      %s: e.meta.%[1]s\n", key)
	}
	ingest := func(name string, write func(io.Writer) int) (figures, error) {
		args, err := c.prepareIngest(ctx, "orders", document.String(), fmt.Sprintf(ordersMapping, name, orderStates[0], &meta))
		if err != nil {
			return figures{}, err
		}
		return c.ingestLines(ctx, args, name+".jsonl", write)
	}
	shop := shopLog{orders: make([]openOrder, c.underWay), random: rand.New(rand.NewPCG(1, 2))}
	if _, err := ingest("earlier", func(w io.Writer) int { return shop.age(w) + shop.run(w, warmLines) }); err != nil {
		return figures{}, err
	}
	return ingest("orders", func(w io.Writer) int { return shop.run(w, orderLines) })
}

// shopLog writes the steps of orders as JSON Lines.
type shopLog struct {
	orders []openOrder
	random *rand.Rand
}

// openOrder is an order with the number of its steps so far. The zero value has not begun.
type openOrder struct {
	id    string
	steps int
}

// age gives equally many orders 0, 1, ... 7 steps, and returns the number of lines.
func (s *shopLog) age(w io.Writer) (lines int) {
	for round := range orderSteps {
		for i := range s.orders {
			if i%orderSteps > round {
				s.writeStep(w, i)
				lines++
			}
		}
	}
	return lines
}

// run writes the next steps of random orders, and returns their number.
func (s *shopLog) run(w io.Writer, lines int) int {
	for range lines {
		s.writeStep(w, s.random.IntN(len(s.orders)))
	}
	return lines
}

// writeStep writes the next step of an order. A new order takes the place of one that ends.
func (s *shopLog) writeStep(w io.Writer, i int) {
	o, more := &s.orders[i], ""
	if o.steps == 0 {
		meta, _ := json.Marshal(metaOf(s.random)) // never fails
		o.id, more = makeUUID(4, s.random.Uint64(), s.random), `,"meta":`+string(meta)
	}
	fmt.Fprintf(w, `{"time":%q,"order":%q,"status":%q%s}`+"\n", time.Now().UTC().Format(time.RFC3339Nano), o.id, orderStates[o.steps], more)
	o.steps = (o.steps + 1) % orderSteps
}
