//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

const replicatedSale = `name: sale
model: specification
transitions:
  - [unpaid, pay, paid]
  - [paid, ship, shipped]
  - [shipped, deliver, delivered]
  - {action: refund, in: [paid, shipped]}
data: {amount: number}
rules:
  - {name: covered, action: refund, require: sum.refund.amount + data.amount <= sum.pay.amount}
`

// replicatedShop gives each step of a sale to another replica, as a load balancer would.
type replicatedShop struct {
	*shop
	replicas []*replica
	sales    map[string]*saleRecord
	// open has the remaining errands of the sales that go on. closed is set once no sale begins.
	open   [][]errand
	closed bool
	turn   int
}

func amount(n string) map[string]string { return map[string]string{"amount": n} }

var (
	payErrand     = errand{Action: "pay", State: "paid", Data: amount("50")}
	refundErrand  = errand{Action: "refund", Data: amount("20")}
	shipErrand    = errand{Action: "ship", State: "shipped"}
	deliverErrand = errand{Action: "deliver", State: "delivered"}
)

// begin adds a sale, which takes one step in each round.
func (s *replicatedShop) begin(steps ...errand) (id string) {
	id = fmt.Sprint("sale-", len(s.sales))
	s.sales[id] = &saleRecord{state: "unpaid"}
	errands := append([]errand{{}}, steps...)
	for i := range errands {
		errands[i].ID = id
	}
	s.open = append(s.open, errands)
	return id
}

func (s *replicatedShop) plant(title string, steps ...errand) (id string) {
	id = s.begin(steps...)
	s.planted[id] = title
	return id
}

func (s *replicatedShop) work() {
	if !s.closed {
		s.begin(payErrand, refundErrand, shipErrand, deliverErrand)
	}
	for i, errands := range s.open {
		d := errands[0]
		s.nextReplica().do(d)
		s.sales[d.ID].note(d.Action, d.State)
		s.open[i] = errands[1:]
	}
	s.open = slices.DeleteFunc(s.open, func(errands []errand) bool { return len(errands) == 0 })
}

func (s *replicatedShop) nextReplica() *replica {
	for {
		s.turn++
		if r := s.replicas[s.turn%len(s.replicas)]; r.program != nil {
			return r
		}
	}
}

// A correct service with three replicas lives through an outage of Spex, and through the kill of each replica. One replica is away when
// Spex returns, so its steps arrive after later ones of the others.
func TestReplicasAreNotAccused(t *testing.T) {
	t.Parallel()
	s := &replicatedShop{shop: openWatchedShop(t, replicatedSale), sales: map[string]*saleRecord{}}
	s.round = s.work
	for _, name := range []string{"a", "b", "c"} {
		s.replicas = append(s.replicas, s.startReplica(name))
	}
	s.awaitLiveNotice(s.plant("unpaid --[deliver]-> delivered", deliverErrand))

	s.spex.kill(s.spex.nodes[0])
	s.trade(2 * time.Second)
	s.plant("paid --[pay]-> paid", payErrand, payErrand)
	s.plant("covered", payErrand, refundErrand, refundErrand, refundErrand)
	s.trade(10 * time.Second)
	s.replicas[0].kill()
	s.restartSpex()
	s.trade(2 * time.Second)
	s.replicas[0].start()
	for _, r := range s.replicas[1:] {
		s.trade(time.Second)
		r.kill()
		s.trade(2 * time.Second)
		r.start()
	}

	// Spex has had its time for every false finding once it notifies a later true one.
	last := s.plant("shipped --[ship]-> shipped", payErrand, shipErrand, shipErrand)
	s.tradeUntil("a message about "+last, func() bool { return s.noticeOf(last) != nil })
	s.closed = true
	s.tradeUntil("the last sales", func() bool { return len(s.open) == 0 })
	for _, r := range s.replicas {
		r.do(errand{Flush: true})
	}
	s.check(s.sales)
}
