// A payment service with a bug that only a crash shows: after a restart its queue delivers the last
// payment again, and it charges that one twice. docs/drill.md#break-a-service-with-a-drill finds that bug.
//
//	spex dev                     # in another terminal
//	go run ./examples/payment    # writes last-payment into the current directory
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"log"
	"os"
	"time"

	"github.com/spexio/spex/client"
)

//go:embed payment.yaml
var specification []byte

// lastPayment is the file that stands for the queue. It has the payment that was delivered last.
const lastPayment = "last-payment"

type service struct{ spex client.Manager }

// charge takes the money. The bug: it does not look whether it has taken it already.
func (s service) charge(ctx context.Context, id string) error {
	// ... take the money ...
	_, err := s.spex.Transition(ctx, id, "charge", "charged", client.WithAdopt("payment"))
	return err
}

// serve charges five payments a second, until an error.
func (s service) serve(ctx context.Context) error {
	id := "payment-" + rand.Text()
	if last, err := os.ReadFile(lastPayment); err == nil {
		id = string(last)
	}
	for ; ; id = "payment-" + rand.Text() {
		var deviation *client.DeviationError
		if err := s.charge(ctx, id); errors.As(err, &deviation) {
			log.Print(deviation)
		} else if err != nil {
			return err
		}
		if err := errors.Join(os.WriteFile(lastPayment+".new", []byte(id), 0o600), os.Rename(lastPayment+".new", lastPayment)); err != nil {
			return err
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func main() {
	ctx := context.Background()
	spex, err := client.Dial(ctx, client.Options{Addresses: []string{cmp.Or(os.Getenv("SPEX_ADDR"), "127.0.0.1:7300")}})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := spex.ApplyYAML(ctx, "payment.yaml", specification); err != nil {
		log.Fatal(err)
	}
	log.Fatal(service{spex}.serve(ctx))
}
