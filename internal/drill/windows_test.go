package drill

import (
	"slices"
	"testing"
)

func TestAdjoiningWindows(t *testing.T) {
	const outside = -1
	faults := []Fault{
		{Begin: ms(100), End: ms(110)},
		{Begin: ms(200), End: ms(210), Whole: ms(230)},
		{Begin: ms(300), End: ms(310)},
	}
	r := &Report{Outages: []Outage{{Fault: faults[0]}, {Fault: faults[1]}, {Fault: faults[2]}}}
	for name, c := range map[string]struct {
		at, begin, due, under int
		later                 []int
	}{
		"a step before the first fault":            {at: 99, under: outside},
		"a step just before the next fault":        {at: 199, under: 0},
		"a step long after the last fault":         {at: 9000, under: 2},
		"a step in a fault that was given up":      {at: 10_001, under: 2},
		"a wait that ends before the first fault":  {at: 99, begin: -50, due: 98, under: outside},
		"that wait, reported in the first fault":   {at: 101, begin: -50, due: 98, under: 0},
		"a wait from before the drill":             {at: 400, begin: -50, due: 399, under: 0, later: []int{1, 2}},
		"a wait from just before the second fault": {at: 400, begin: 199, due: 399, under: 1, later: []int{2}},
		"a wait from before the cluster was whole": {at: 400, begin: 229, due: 399, under: 1, later: []int{2}},
		"a wait that is reported a fault later":    {at: 301, begin: 199, due: 299, under: 1},
		"a wait between two faults":                {at: 201, begin: 111, due: 199, under: 0},
		"a wait after the last fault":              {at: 400, begin: 311, due: 399, under: 2},
		"a wait of a backlog":                      {at: 250, begin: -90, due: -50, under: 1},
	} {
		w := NewAdjoiningWindows()
		for _, f := range append(slices.Clone(faults), Fault{Begin: ms(10_000), End: ms(10_005)}) {
			w.Tell(Fault{Begin: f.Begin})
			w.Tell(f)
		}
		d := Deviation{At: ms(c.at), Wait: Wait{ms(c.begin), ms(c.due)}}
		w.Add(d)
		got := w.Sorted(faults)
		under := slices.IndexFunc(got.ByFault, func(f Found) bool { return f.Count > 0 })
		if under != c.under || got.Count() != 1 {
			t.Errorf("%s: %+v, want it under %d", name, got, c.under)
		}
		later := r.LaterFaults(d, c.under)
		if !slices.Equal(later, c.later) {
			t.Errorf("%s: it also spans %v, want %v", name, later, c.later)
		}
	}
}
