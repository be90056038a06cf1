// A service that reports its steps and never waits for Spex, whether Spex runs or not.
//
//	spex dev                                    # in another terminal, before or after this
//	go run ./examples/service /tmp/shop-spex    # the directory keeps steps without an answer
//
// The directory belongs to one cluster: remove it when you begin anew with an empty one.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	_ "embed"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/spexio/spex/client"
)

//go:embed order.yaml
var order []byte

// shop is the service. Its customers wait for the shop, and not for Spex.
type shop struct {
	spex *client.Client
	// versions stands for a column of the table of orders.
	versions map[string]uint64
}

// update stands for: UPDATE orders SET status = $2, version = version + 1 WHERE id = $1 RETURNING version
func (s shop) update(order string) (version uint64) {
	s.versions[order]++
	return s.versions[order]
}

// take changes an order, and reports the step without waiting for Spex. handle receives errors.
func (s shop) take(ctx context.Context, order, action, state string) {
	version := s.update(order)
	_ = s.spex.TransitionAsync(ctx, order, action, state, client.WithVersion(version))
}

func (s shop) serve(ctx context.Context, order string, paid bool) {
	_ = s.spex.InitAsync(ctx, "order", order)
	// ... the customer chooses ...
	s.take(ctx, order, "checkout", "pending")
	if paid {
		// ... take the money ...
		s.take(ctx, order, "pay", "paid")
	}
	// ... send the parcel: a bug, when nobody has paid ...
	s.take(ctx, order, "ship", "shipped")
}

// dial returns the client. It does not wait for Spex either.
func dial(dir string) (*client.Client, error) {
	return client.Dial(context.Background(), client.Options{
		Addresses: strings.Split(cmp.Or(os.Getenv("SPEX_ADDR"), "127.0.0.1:7300"), ","),
		Async:     client.Async{Dir: dir},
		Handler:   handle,
	})
}

// handle receives forbidden steps, and steps that Spex refused to store.
func handle(_ context.Context, e *client.Event) error {
	if why := e.Response.GetExplanation(); why != "" && e.Err != nil {
		fmt.Printf("%s: %s\n", e.Action, why)
	} else if e.Err != nil {
		fmt.Printf("%s: %v\n", e.Operation, e.Err)
	}
	return e.Err
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("give a directory that keeps the steps without an answer")
	}
	spex, err := dial(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	if err := spex.ApplyYAMLAsync("order.yaml", order); err != nil {
		log.Fatal(err) // the document is wrong
	}
	defer spex.Close() // the directory keeps steps without an answer for the next start

	ctx := context.Background()
	s := shop{spex, map[string]uint64{}}
	for _, paid := range []bool{true, false} {
		s.serve(ctx, "order-"+rand.Text(), paid)
	}
	fmt.Println("2 orders served")

	// A service that ends gives Spex a little time to answer.
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	if err := spex.Flush(ctx); err != nil {
		fmt.Println(spex.AsyncStats().Waiting, "steps wait for Spex")
	}
}
