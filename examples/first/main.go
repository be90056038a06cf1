// A first program: an order that is shipped before it is paid.
//
//	spex dev --spec docs/examples/order.yaml -- go run ./examples/first
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/spexio/spex/client"
)

func main() {
	ctx := context.Background()
	spex, err := client.Dial(ctx, client.Options{Addresses: []string{os.Getenv("SPEX_ADDR")}})
	if err != nil {
		log.Fatal(err)
	}
	defer spex.Close()

	if _, err := spex.Init(ctx, "order", "order-17"); err != nil {
		log.Fatal(err)
	}
	for i, action := range []string{"checkout", "ship"} {
		version := uint64(2 + i) // in a service, from UPDATE ... RETURNING version
		// Without a state, Spex works out where the action leads.
		if _, err := spex.Transition(ctx, "order-17", action, "", client.WithVersion(version)); err != nil {
			fmt.Println(err)
		}
	}
}
