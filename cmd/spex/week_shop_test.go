package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// weekCode is a release of the shop: the actions of an order, in their order. Each state is named after the action before it.
type weekCode []string

func (code weekCode) specification() string {
	text, state := "name: order\nmodel: specification\ntransitions:\n", "new"
	for _, action := range code {
		text += fmt.Sprintf("  - [%s, %s, after-%[2]s]\n", state, action)
		state = "after-" + action
	}
	return text + `  - {action: refund, in: [after-pay]}
data: {amount: number}
rules:
  - {name: covered, action: refund, require: sum.refund.amount + data.amount <= sum.pay.amount}
  - {name: shipped, action: pay, expect: [ship], within: 8h}
`
}

// The faults that are planted in orders.
const (
	paysTwice      = "pays twice"
	neverPays      = "never pays"
	refundsTooMuch = "refunds too much"
	neverShips     = "never ships"
)

type weekOrder struct {
	id, fault string
	// last is its last action, and code the release that took it.
	last string
	code weekCode
	// began and ended are the times of its first and last step, and due that of its next.
	began, ended, due time.Time
	done              bool
}

// weekShop is a shop with four processes, which is correct but for the faults that it plants.
type weekShop struct {
	dice *rand.Rand
	// deployed has the releases that handle orders now.
	deployed []weekCode
	orders   []*weekOrder
	// queues has the steps that each process has yet to send.
	queues   [4][]*spexv1.TransitionRequest
	requests int
}

func (s *weekShop) oneIn(n int) bool { return s.dice.IntN(n) == 0 }

func (s *weekShop) report(o *weekOrder, process int, action string, at time.Time) *spexv1.TransitionRequest {
	s.requests++
	step := &spexv1.TransitionRequest{
		Id: o.id, Action: action, RequestId: fmt.Sprint("r", s.requests), EventTime: timestamppb.New(at), After: []string{spec.Initialisation},
		Data: map[string]string{"amount": "10"}, Sender: &typesv1.Sender{Service: "shop", Replica: fmt.Sprint(process)},
	}
	process %= len(s.queues)
	s.queues[process] = append(s.queues[process], step)
	o.ended = at
	return step
}

func (s *weekShop) begin(now time.Time) {
	o := &weekOrder{id: fmt.Sprint("order-", len(s.orders)), began: now, due: now.Add(time.Minute)}
	if s.oneIn(3) {
		o.fault = []string{paysTwice, neverPays, refundsTooMuch, neverShips}[s.dice.IntN(4)]
	}
	s.orders = append(s.orders, o)
	step := s.report(o, s.dice.IntN(4), "", now)
	step.Spec, step.Begins, step.After, step.Data = "order", true, nil, nil
}

// advance returns the next action of an order. A release that does not know its state finishes what the other one has begun.
func (s *weekShop) advance(o *weekOrder) string {
	code := s.deployed[s.dice.IntN(len(s.deployed))]
	if o.last == "" || slices.Contains(code, o.last) {
		o.code = code
	}
	o.last = o.code[slices.Index(o.code, o.last)+1]
	o.done = o.last == "deliver"
	return o.last
}

// work lets the orders that are due take a step, within the minute from now.
func (s *weekShop) work(now time.Time) {
	for _, o := range s.orders {
		if o.done || o.due.After(now) {
			continue
		}
		o.due = now.Add(time.Duration(s.dice.IntN(90)) * time.Minute)
		action, process := s.advance(o), s.dice.IntN(4)
		switch {
		case action == "pay":
			s.pay(o, process, now)
		case action == "ship" && o.fault == neverShips:
			o.done = true
		case action == "ship" && s.oneIn(10): // the next process wakes at the commit, and takes its time first
			s.report(o, process, action, now.Add(3*time.Millisecond))
			s.report(o, process+1, s.advance(o), now)
		default:
			s.report(o, process, action, now)
		}
	}
}

func (s *weekShop) pay(o *weekOrder, process int, now time.Time) {
	if o.fault == neverPays {
		return
	}
	s.report(o, process, "pay", now)
	switch {
	case o.fault == paysTwice:
		s.report(o, process+1, "pay", now.Add(time.Duration(s.dice.IntN(200))*time.Millisecond))
	case o.fault == refundsTooMuch:
		s.report(o, process+1, "refund", now.Add(20*time.Second)).Data["amount"] = "11"
	case s.oneIn(4):
		s.report(o, process+1, "refund", now.Add(20*time.Second))
	}
}

// oversized is a value for which Spex refuses a step.
var oversized = strings.Repeat("x", 5000)
