package main

import (
	"encoding/csv"
	"encoding/json"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/instance"
	"github.com/spexio/spex/internal/testkit/long"
)

const fineRules = `
data: {amount: number, paymentAmount: number}
rules:
  - name: at-most-the-fine
    action: Payment
    require: sum.Payment.paymentAmount + data.paymentAmount <= sum["Create Fine"].amount
  - name: followed-up
    action: Send Fine
    expect: [Insert Fine Notification, Payment]
    within: 30d
`

// On a public log of road traffic fines, rules find the same cases as checkFines.
func TestRulesOnRoadTrafficFines(t *testing.T) {
	log, err := filepath.Abs(filepath.Join(long.Data(t), "logs", "roadtraffic100traces.csv"))
	if err != nil {
		t.Fatal(err)
	}
	s := presentSession(t)
	s.write("fine.yaml", s.sh.mustRun(t, 0, "spec", "discover", log, "--name", "fine")+fineRules)
	s.says("spec apply fine.yaml", 0)
	t.Log(s.sh.mustRun(t, 1, "replay", log, "--spec", "fine"))
	var instances []instance.InstanceJSON
	if err := json.Unmarshal([]byte(s.sh.mustRun(t, 0, "instance", "list", "-o", "json")), &instances); err != nil || len(instances) != 100 {
		t.Fatalf("%d instances, %v", len(instances), err)
	}
	above, late := checkFines(t, log)
	if len(above) == 0 || len(late) == 0 {
		t.Fatalf("%d cases are above the fine, and %d late", len(above), len(late))
	}
	for _, in := range instances {
		if (len(in.BrokenRules) > 0) != above[in.ID] || (len(in.OverdueRules) > 0) != late[in.ID] || len(in.UncheckedRules) > 0 {
			t.Errorf("want above the fine: %v, late: %v; got %+v", above[in.ID], late[in.ID], in)
		}
	}
}

// checkFines does what fineRules say, with the standard library alone. The file has the rows of each case in order.
func checkFines(t *testing.T, path string) (above, late map[string]bool) {
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	rows, err := csv.NewReader(f).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	above, late = map[string]bool{}, map[string]bool{}
	owed, due, end := map[string]*big.Rat{}, map[string]time.Time{}, time.Time{}
	for _, row := range rows[1:] {
		cell := func(name string) string { return row[slices.Index(rows[0], name)] }
		id := cell("case:concept:name")
		at, err := time.Parse("2006-01-02 15:04:05Z07:00", cell("time:timestamp"))
		if err != nil {
			t.Fatal(err)
		}
		if at.After(end) {
			end = at
		}
		switch cell("concept:name") {
		case "Create Fine":
			owed[id], _ = new(big.Rat).SetString(cell("amount"))
		case "Send Fine":
			due[id] = at.Add(30 * 24 * time.Hour)
		case "Payment":
			if paid, _ := new(big.Rat).SetString(cell("paymentAmount")); owed[id].Sub(owed[id], paid).Sign() < 0 {
				above[id] = true
			}
			fallthrough
		case "Insert Fine Notification":
			if !at.After(due[id]) {
				delete(due, id)
			}
		}
	}
	for id, at := range due {
		if end.After(at) {
			late[id] = true
		}
	}
	return above, late
}
