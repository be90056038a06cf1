package serve

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The shop of the demo has demoReplicas replicas, of which the first demoCanaries run its new release. An order stays with one replica.
const demoReplicas, demoCanaries = 10, 2

const demoOldRelease, demoNewRelease = "2.3.1", "2.4.0"

var (
	demoProviders = []string{"acme", "bank", "bank", "bank", "card", "card", "card", "card", "wallet", "wallet"}
	demoCountries = []string{"DE", "FR", "GB", "US"}
)

type demoStep struct {
	action, state, amount string
	// retried is set for a request that the load balancer has repeated on another replica.
	retried bool
}

// demoRun is the course of an order, with what causes it.
type demoRun struct {
	steps    []demoStep
	onCanary bool
	// provider is empty for any.
	provider string
}

func demoPay(amount string) demoStep { return demoStep{action: "pay", state: "paid", amount: amount} }

var (
	demoCheckout = demoStep{action: "checkout", state: "pending"}
	demoShip     = demoStep{action: "ship", state: "shipped"}
	demoDeliver  = demoStep{action: "deliver", state: "delivered"}
	demoRefund   = demoStep{action: "refund", state: "refunded", amount: "60.00"}

	// demoRuns are runs that the specification allows.
	demoRuns = []demoRun{
		{steps: []demoStep{demoCheckout, demoPay("100.00"), demoShip, demoDeliver}},
		{steps: []demoStep{demoCheckout, {action: "cancel", state: "cancelled"}}},
		{steps: []demoStep{demoCheckout, demoPay("100.00"), demoRefund, {action: "refund", state: "refunded", amount: "40.00"}}},
		{steps: []demoStep{demoCheckout, demoPay("100.00"), demoShip, {action: "return", state: "refunded"}, demoRefund}},
	}
	// demoBugs are runs that the specification forbids. The new release ships unpaid orders, two replicas race to take a payment, and
	// one provider refunds twice. The other two bugs can hit any order.
	demoBugs = []demoRun{
		{steps: []demoStep{demoCheckout, demoShip, demoDeliver}, onCanary: true},
		{steps: []demoStep{demoCheckout, demoPay("100.00"), {action: "pay", state: "paid", amount: "100.00", retried: true}, demoShip}},
		{steps: []demoStep{demoCheckout, demoPay("100.00"), {action: spec.Internal, state: "in_review"}, demoShip}},
		{steps: []demoStep{demoCheckout, demoPay("100.00"), demoRefund, demoRefund}, provider: "acme"},
		{steps: []demoStep{demoCheckout, demoPay("100.00")}},
	}
)

// pastOrders returns the steps of the orders with which the demo begins: those from before the new release, and the others.
func pastOrders() (before, steps []*spexv1.TransitionRequest) {
	const correct = 300
	random := rand.New(rand.NewPCG(1, 1))
	for i := range correct {
		steps = append(steps, demoRuns[i%len(demoRuns)].order(random)...)
	}
	for bug, orders := range []int{20, 8, 5, 14} {
		for i := range orders {
			order := demoBugs[bug].order(random)
			if i < orders/2 && !slices.ContainsFunc(order, ofNewRelease) {
				before = append(before, order...)
			} else {
				steps = append(steps, order...)
			}
		}
	}
	return before, steps
}

func ofNewRelease(step *spexv1.TransitionRequest) bool { return step.Sender.Release == demoNewRelease }

// isRace reports whether two replicas take the same step.
func isRace(a, b *spexv1.TransitionRequest) bool {
	return a.Action == b.Action && a.Sender.Replica != b.Sender.Replica
}

// order returns the steps of a new order.
func (r demoRun) order(random *rand.Rand) []*spexv1.TransitionRequest {
	id := "order-" + uuid.NewString()[:8]
	replica := random.IntN(demoReplicas)
	if r.onCanary {
		replica %= demoCanaries
	}
	meta := map[string]string{
		"provider": cmp.Or(r.provider, demoProviders[random.IntN(len(demoProviders))]),
		"country":  demoCountries[random.IntN(len(demoCountries))],
	}
	steps := []*spexv1.TransitionRequest{{Id: id, Spec: "order", Begins: true, Meta: meta, Sender: demoSender(replica)}}
	for _, st := range r.steps {
		step := &spexv1.TransitionRequest{Id: id, Action: st.action, ToState: st.state, Sender: demoSender(replica)}
		step.TraceId = fmt.Sprintf("%016x%016x", random.Uint64(), random.Uint64())
		if st.retried {
			step.Sender = demoSender((replica + 1) % demoReplicas)
		}
		if st.amount != "" {
			step.Data = map[string]string{"amount": st.amount}
		}
		steps = append(steps, step)
	}
	return steps
}

func demoSender(replica int) *client.Sender {
	s := &client.Sender{Service: "shop", Release: demoOldRelease, Replica: fmt.Sprintf("shop-%d", replica+1)}
	if replica < demoCanaries {
		s.Release = demoNewRelease
	}
	return s
}
