package mine

import (
	"fmt"

	"github.com/spexio/spex/internal/text/wording"
)

// Sureness says how complete discovered transitions are.
type Sureness struct {
	// Steps counts the steps that were seen, and Once the transitions that only one of them took.
	Steps, Once int64
}

func (t *Traffic) sureness() (s Sureness) {
	for _, u := range t.Uses {
		s.Steps += u.Count
		if u.Count == 1 {
			s.Once++
		}
	}
	return s
}

// NewShare returns the share of steps that are expected to take a new transition, from 0 to 1. It is the estimate of Good
// and Turing: the share of the steps that were new when all others were known. Since no observation rules out a new step, it is never 0.
func (s Sureness) NewShare() float64 {
	if s.Once == 0 {
		return 1 / float64(s.Steps+1)
	}
	return float64(s.Once) / float64(s.Steps)
}

// String returns the estimate and its reason, as a sentence without a full stop.
func (s Sureness) String() string {
	steps := wording.Count(uint64(s.Steps), "step")
	switch s.Once {
	case 0:
		if s.Steps == 0 {
			return "no transition was seen, so expect every step to be new"
		}
		return fmt.Sprintf("expect under %s of steps to be new: no transition was seen only once in %s", percent(1/float64(s.Steps)), steps)
	case 1:
		return fmt.Sprintf("expect about %s of steps to be new: 1 transition was seen only once in %s", percent(s.NewShare()), steps)
	}
	return fmt.Sprintf("expect about %s of steps to be new: %s were seen only once in %s", percent(s.NewShare()), wording.Count(uint64(s.Once), "transition"), steps)
}
