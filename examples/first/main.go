// A first program: a purchase that is shipped before it is paid, and one that began before the program reported steps.
//
//	spex dev                   # in another terminal
//	go run ./examples/first
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/spexio/spex/client"
)

const purchase = `
name: purchase
model: specification
transitions:
  - {from: cart, action: checkout, to: pending}
  - {from: pending, action: pay, to: paid}
  - {from: pending, action: cancel, to: cancelled}
  - {from: paid, action: ship, to: shipped}
`

func main() {
	ctx := context.Background()
	spex, err := client.Dial(ctx, client.Options{Addresses: []string{cmp.Or(os.Getenv("SPEX_ADDR"), "127.0.0.1:7300")}})
	if err != nil {
		log.Fatal(err)
	}
	defer spex.Close()
	if _, err := spex.ApplyYAML(ctx, "purchase.yaml", []byte(purchase)); err != nil {
		log.Fatal(err)
	}

	report := func(id, action, state string, options ...client.StepOption) {
		_, err := spex.Transition(ctx, id, action, state, options...)
		var deviation *client.DeviationError
		switch {
		case errors.As(err, &deviation):
			fmt.Println(action+":", deviation.Response.GetExplanation())
		case err != nil:
			log.Fatal(err)
		default:
			fmt.Println(action + ": ok")
		}
	}

	id := "purchase-" + rand.Text() // a prefix, then your own key
	if _, err := spex.Init(ctx, "purchase", id); err != nil {
		log.Fatal(err)
	}
	report(id, "checkout", "pending")
	report(id, "ship", "shipped")

	older := "purchase-" + rand.Text() // began before the rollout
	report(older, "pay", "paid", client.WithAdopt("purchase"))
}
