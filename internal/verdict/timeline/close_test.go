package timeline

import (
	"slices"
	"testing"
)

func (s Step) doubted(by int64) Step {
	s.Uncertainty = by
	return s
}

func TestInDoubt(t *testing.T) {
	for name, c := range map[string]struct {
		step, later                  Step
		arrivedFirst, oneClock, want bool
	}{
		"times and arrivals agree":            {step: at(100), later: at(105)},
		"overtaken within the tolerance":      {step: at(100), later: at(110), arrivedFirst: true, want: true},
		"overtaken beyond the tolerance":      {step: at(100), later: at(111), arrivedFirst: true},
		"overtaken at the same time":          {step: at(100), later: at(100), arrivedFirst: true},
		"overtaken within one database":       {step: at(100).in(1), later: at(105).in(1), arrivedFirst: true},
		"overtaken, and the doubt adds up":    {step: at(100).doubted(50), later: at(160), arrivedFirst: true, want: true},
		"within the doubt":                    {step: at(100).doubted(50), later: at(149), want: true},
		"at the end of the doubt":             {step: at(100).doubted(50), later: at(150)},
		"only the later step is in doubt":     {step: at(100), later: at(105).doubted(50)},
		"two clocks that seem slow":           {step: at(100).doubted(50), later: at(120).doubted(50), want: true},
		"one clock that is slow for both":     {step: at(100).doubted(50), later: at(120).doubted(50), oneClock: true},
		"one clock that was set right midway": {step: at(100).doubted(50), later: at(120), oneClock: true, want: true},
	} {
		if got := c.step.OrderUncertain(&c.later, c.arrivedFirst, c.oneClock); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestPassed(t *testing.T) {
	for name, c := range map[string]struct{ list, original, want []int }{
		"no steps":               {},
		"the same arrangement":   {[]int{2, 0, 1}, []int{2, 0, 1}, nil},
		"one step passes all":    {[]int{3, 0, 1, 2}, []int{0, 1, 2, 3}, []int{0, 1, 2}},
		"all pass one step":      {[]int{1, 2, 3, 0}, []int{0, 1, 2, 3}, []int{0}},
		"two swaps":              {[]int{1, 0, 3, 2}, []int{0, 1, 2, 3}, []int{0, 2}},
		"places, and no indexes": {[]int{0, 1, 2}, []int{2, 0, 1}, []int{2}},
	} {
		if got := Passed(c.list, c.original); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
