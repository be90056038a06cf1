// Package busy generates loads on one wallet without versions, for benchmarks and budgets. The order in which steps arrive is
// calculated from a seed, so the work is the same on a busy machine.
package busy

import (
	"fmt"
	"slices"
	"time"
)

// Spec is the name of the specification of every load.
const Spec = "wallet"

// Balances is the manual's recipe for a wallet.
const Balances = `name: wallet
model: specification
transitions:
  - [new, open, active]
  - [active, [deposit, withdraw], active]
data: {amount: number, balance: number}
rules:
  - {name: deposit-adds, action: deposit, require: data.balance == last.balance + data.amount}
  - {name: withdrawal-subtracts, action: withdraw, require: data.balance == last.balance - data.amount}
`

// holds is a wallet that has a deadline for each payment under way.
const holds = `name: wallet
model: specification
transitions:
  - [new, open, active]
  - [active, [hold, capture, release], active]
data: {payment: text, balance: number}
rules:
  - {name: hold-ends, action: hold, per: [payment], expect: [capture, release], within: 7d}
`

// Span is more than the time from the first step of any script to its last.
const Span = 30 * time.Minute

// Load is a way in which a wallet is written.
type Load struct {
	Name string
	// YAML is the specification.
	YAML string
	// InexactTimes is set if the event times contradict the true order, so that possible deviations are a right result.
	InexactTimes bool

	write func(*wallet) Script
}

// Script has the steps of one wallet after its beginning. They arrive in the order of the fields.
type Script struct {
	// Opening and Interlude are not measured. The cost of a step of Measured is a multiple of that of a step of Baseline.
	Opening, Baseline, Interlude, Measured []Step
}

// Loads has all loads.
var Loads = []Load{
	{Name: "eight-writers", YAML: Balances, write: afterOneWriter(Traffic{Steps: 400, PerSecond: 200, Writers: 8})},
	{Name: "half-wrong", YAML: Balances, write: afterOneWriter(Traffic{Steps: 200, PerSecond: 20, Writers: 8, WrongEvery: 2})},
	{Name: "old-fault", YAML: holds, write: aroundAFault},
	{Name: "late-times", YAML: Balances, InexactTimes: true, write: afterOneWriter(Traffic{Steps: 400, PerSecond: 200, Writers: 8, Lag: 10 * time.Millisecond})},
}

// Script returns the steps of a wallet that began at a time. They depend on nothing but the arguments.
func (l Load) Script(seed uint64, began time.Time) Script { return l.write(newWallet(seed, began)) }

// afterOneWriter compares traffic with correct steps of a single writer.
func afterOneWriter(measured Traffic) func(*wallet) Script {
	return func(w *wallet) (s Script) {
		s.Opening = append(w.open(), w.trade(Traffic{Steps: 200, PerSecond: 5, Writers: 1})...)
		s.Baseline = w.trade(Traffic{Steps: 3000, PerSecond: 5, Writers: 1})
		s.Measured = w.trade(measured)
		return s
	}
}

// aroundAFault compares correct steps that arrive in order, before one forbidden step and 300 steps after it.
func aroundAFault(w *wallet) (s Script) {
	const openHolds = 900
	ofPayment := func(action string, n int) Step {
		return w.inTurn(action, map[string]string{"payment": fmt.Sprint("payment-", n)})
	}
	captured := 0
	pay := func(payments int) (steps []Step) {
		for range payments {
			steps = append(steps, ofPayment("capture", captured), ofPayment("hold", openHolds+captured))
			captured++
		}
		return steps
	}
	s.Opening = w.open()
	for n := range openHolds {
		s.Opening = append(s.Opening, ofPayment("hold", n))
	}
	s.Baseline = pay(300)
	fault := w.inTurn("overdraw", nil)
	fault.Wrong = true
	s.Interlude = append([]Step{fault}, pay(150)...)
	s.Measured = pay(300)
	return s
}

// Outcome is what Spex says about a wallet that has got a whole script.
type Outcome struct {
	// Stored counts the steps, with the beginning. Findings counts the deviating steps and broken rules that are not withdrawn.
	Stored, Findings        uint64
	Conformance             string
	LacksStep, OrderUnknown bool
}

// Check returns an error unless the outcome of a script is right, so that no saving comes from a wrong or missing result.
func (l Load) Check(s Script, got Outcome) error {
	steps := slices.Concat(s.Opening, s.Baseline, s.Interlude, s.Measured)
	want := Outcome{Stored: uint64(1 + len(steps)), Conformance: "ok"}
	for _, step := range steps {
		if step.Wrong {
			want.Findings++
			want.Conformance = "forbidden"
		}
	}
	if l.InexactTimes {
		want.OrderUnknown = got.OrderUnknown
	}
	if got != want {
		return fmt.Errorf("after the load %s, the wallet has %+v, want %+v", l.Name, got, want)
	}
	return nil
}
