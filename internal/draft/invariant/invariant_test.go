package invariant

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// find gives each of so many instances one watched moment, with the state and the values that a function returns.
func find(count int, quantities []*Quantity, draw func(i int) (string, []float64)) (found []string) {
	var moments []Moment
	for i := range count {
		state, values := draw(i)
		moments = append(moments, Moment{Instance: i + 1, State: state, Watched: true})
		for j, q := range quantities {
			q.Values = append(q.Values, values[j])
		}
	}
	_, all := Find(moments, quantities)
	rules, _ := Join(all)
	for _, v := range rules {
		text := strings.TrimSuffix(v.Rule().Require+" when "+v.Rule().When, " when ")
		if v.Broken > 0 {
			text += fmt.Sprintf(", broken %d, refuted %t", v.Broken, v.Refuted)
		}
		found = append(found, text)
	}
	return found
}

// columns returns those of a row, of which the first is the chief one.
func columns(names string) (all []*Quantity) {
	for i, name := range strings.Fields(names) {
		all = append(all, &Quantity{Name: name, Plus: name, Family: name, Main: i == 0})
	}
	return all
}

func TestIndependentColumnsSeldomGiveARule(t *testing.T) {
	var claimed []string
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 1))
		claimed = append(claimed, find(200, columns("a b c d e f"), func(int) (string, []float64) {
			var values []float64
			for _, most := range []int{5000, 300, 20, 4, 2} {
				values = append(values, float64(random.IntN(most)))
			}
			return fmt.Sprint(random.IntN(1 + random.IntN(5))), append(values, float64(random.IntN(10)/9))
		})...)
	}
	if len(claimed) > 4 {
		t.Errorf("40 tables of noise give %q", claimed)
	}
}

func TestAnEquationIsFoundDespiteAFault(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	got := find(200, columns("total goods tax postage tip rebate credit"), func(i int) (string, []float64) {
		v := []float64{0, 0, 0, 0, 0, 0, 0}
		for j := 1; j < 6; j++ {
			v[j] = float64(random.IntN(9000)) / 100
		}
		if i != 77 {
			v[0] = v[1] + v[2] + v[3] + v[4] - v[5]
		}
		return "", v
	})
	if len(got) != 1 || !strings.HasPrefix(got[0], "total + rebate == ") || !strings.HasSuffix(got[0], " when credit == 0, broken 1, refuted false") {
		t.Errorf("got %q", got)
	}
}

func TestAnExpectedBoundWithManyExceptionsIsRefuted(t *testing.T) {
	for faults, want := range map[int][]string{
		0: {"paid <= total"}, 1: {"paid <= total, broken 1, refuted false"}, 5: {"paid <= total, broken 5, refuted true"}, 40: nil,
	} {
		quantities := append(columns("total"), &Quantity{Plus: "paid", Family: "paid", Path: "payment/", Scope: "payment", Moves: true})
		got := find(100, quantities, func(i int) (string, []float64) {
			if i < faults {
				return "", []float64{100, 101}
			}
			return "", []float64{100, float64(i) / 2}
		})
		if !slices.Equal(got, want) {
			t.Errorf("%d faults give %q", faults, got)
		}
	}
}

func TestARoundedSumMayDiffer(t *testing.T) {
	quantities := append(columns("total"), &Quantity{Plus: "lines", Family: "lines", Path: "line/", Inexact: true})
	got := find(100, quantities, func(i int) (string, []float64) {
		exact := float64(i) * 1.237
		return "", []float64{math.Round(exact*100) / 100, exact}
	})
	if !slices.Equal(got, []string{"math.abs(total - (lines)) <= 0.05"}) {
		t.Errorf("got %q", got)
	}
}

// The state "paid" comes one transaction before the payment, so only the payment itself says when the total must be settled.
func TestAPaymentSettlesTheTotalInAnyState(t *testing.T) {
	const want = "total == paid when payments != 0"
	for name, tc := range map[string]struct {
		inParts int
		found   bool
	}{"always in full": {0, true}, "sometimes in parts": {3, false}} {
		quantities := append(columns("total"),
			&Quantity{Plus: "paid", Family: "paid", Path: "payment/", Scope: "payment", Main: true, Moves: true},
			&Quantity{Kind: Count, Plus: "payments", Family: "payment", Path: "payment/", Scope: "payment", Main: true, Moves: true})
		got := find(150, quantities, func(i int) (string, []float64) {
			total := float64(100 + i)
			switch {
			case i < tc.inParts:
				return "paid", []float64{total, total / 2, 1}
			case i%3 == 0:
				return "open", []float64{total, 0, 0}
			case i%3 == 1:
				return "paid", []float64{total, 0, 0}
			}
			return "paid", []float64{total, total, 1}
		})
		if slices.Contains(got, want) != tc.found {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
