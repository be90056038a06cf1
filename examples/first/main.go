// A first program: a purchase that is shipped before it is paid.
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

	id := "purchase-" + rand.Text()
	if _, err := spex.Init(ctx, "purchase", id); err != nil {
		log.Fatal(err)
	}
	for _, step := range []struct{ action, state string }{{"checkout", "pending"}, {"ship", "shipped"}} {
		_, err := spex.Transition(ctx, id, step.action, step.state)
		var forbidden *client.DeviationError
		switch {
		case errors.As(err, &forbidden):
			fmt.Println(step.action+":", forbidden.Response.GetExplanation())
		case err != nil:
			log.Fatal(err)
		default:
			fmt.Println(step.action + ": ok")
		}
	}
}
