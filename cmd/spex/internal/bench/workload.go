package bench

import (
	"strings"

	"github.com/google/uuid"

	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// workload is what the instances do.
type workload string

// The values of --workload.
const (
	// workloadLoop has a fixed set of instances, which repeat one step forever.
	workloadLoop workload = "loop"
	// workloadOrders begins new instances all the time, and takes each to its end.
	workloadOrders workload = "orders"
	// workloadRules is workloadLoop with three fields of data and two rules.
	workloadRules workload = "rules"
)

// The names of the specifications of the workloads.
const (
	specName       = "spex-bench"
	ordersSpecName = "spex-bench-orders"
	rulesSpecName  = "spex-bench-rules"
)

// tick is the step of workloadLoop.
var tick = spec.Transition{From: "ready", Action: "tick", To: "ready"}

// rulesDocument is the specification of workloadRules. Each step adds to a sum, and meets and opens a deadline.
const rulesDocument = "name: " + rulesSpecName + `
history_limit: 100
transitions: [{from: ready, action: tick, to: ready}]
data: {amount: number, budget: number, currency: text}
rules:
  - {name: within-budget, action: tick, per: [currency], require: sum.tick.amount + data.amount <= data.budget}
  - {name: goes-on, action: tick, expect: [tick], within: 1h}
`

// tickData is the data of a step of workloadRules, and tickDataJSON the same as the last member of a JSON object.
var tickData = map[string]string{"amount": "19.99", "budget": "1000000000000", "currency": "EUR"}

const tickDataJSON = `,"data":{"amount":19.99,"budget":1000000000000,"currency":"EUR"}`

// data returns the data of each step, which the caller must not change.
func (w workload) data() map[string]string {
	if w == workloadRules {
		return tickData
	}
	return nil
}

func (w workload) dataJSON() string {
	if w == workloadRules {
		return tickDataJSON
	}
	return ""
}

// orderSteps are the steps of an order after its initialisation.
var orderSteps = []spec.Transition{
	{From: "created", Action: "reserve_stock", To: "reserved"},
	{From: "reserved", Action: "authorise_payment", To: "authorised"},
	{From: "authorised", Action: "pick_items", To: "picked"},
	{From: "picked", Action: "pack_parcel", To: "packed"},
	{From: "packed", Action: "capture_payment", To: "paid"},
	{From: "paid", Action: "ship_parcel", To: "shipped"},
	{From: "shipped", Action: "confirm_delivery", To: "delivered"},
}

// orderNote fills the metadata of an order up to 200 bytes.
var orderNote = strings.Repeat("x", 130)

func (w workload) specName() string {
	switch w {
	case workloadOrders:
		return ordersSpecName
	case workloadRules:
		return rulesSpecName
	}
	return specName
}

func (w workload) specification() (*spec.Specification, error) {
	if w == workloadRules {
		return spec.Parse(rulesSpecName, []byte(rulesDocument))
	}
	// A short history, so that a long run does not fill the disks with it.
	s := &spec.Specification{Name: w.specName(), Transitions: []spec.Transition{tick}, HistoryLimit: 100, FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED}
	if w == workloadOrders {
		s.Transitions, s.FirstModel = orderSteps, typesv1.FirstModel_FIRST_MODEL_SPECIFICATION
	}
	s.Normalize()
	return s, nil
}

// meta returns the metadata of a new instance.
func (w workload) meta() map[string]string {
	if w != workloadOrders {
		return nil
	}
	return map[string]string{"customer": uuid.NewString(), "region": "europe", "channel": "web", "note": orderNote}
}
