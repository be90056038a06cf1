package discover

import (
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/spec"
)

// Advice is what a caller of Discovery knows of the meaning of the steps. The zero value changes nothing.
type Advice struct {
	mine.Advice
	// Stays, unless it is nil, has the actions that keep the state, in the place of those that were seen. Every state allows them.
	Stays []spec.Stay
	// Unseen has transitions that are allowed besides those that were seen, with their comments. One from "" begins an instance.
	Unseen map[spec.Transition]string
	// IsLive is set if the instances were watched until now, and not only until the last of their steps.
	IsLive bool
}

// adviseStays applies Advice.Stays. An action that any state allows cannot be new, so it is neither rare nor flagged.
func (d *Discovery) adviseStays(s *spec.Specification) {
	if d.Advice.Stays != nil {
		s.Stays = d.Advice.Stays
		clear(d.stays)
	}
}

// adviseUnseen applies Advice.Unseen.
func (d *Discovery) adviseUnseen() {
	for t := range d.Advice.Unseen {
		d.counts[t] = d.counts[t].Plus(mine.Use{})
	}
}

// HasStates reports whether an instance was seen, without which there is no draft.
func (d *Discovery) HasStates() bool { return len(d.counts)+len(d.found) > 0 }

// Trace adds the transitions of earlier lives, each a list of states in which "" stands for a gap. A record of lives may lack their first
// states. So it tells where instances begin only if no step has, and only by the commonest of its first states.
func (d *Discovery) Trace(lives [][]string) {
	d.traffic.Traced += len(lives)
	firsts := map[string]int64{}
	var commonest string
	for _, life := range lives {
		for i, state := range life {
			if spec.CheckState("", state) != nil {
				continue
			} else if i == 0 {
				if firsts[state]++; firsts[state] > firsts[commonest] {
					commonest = state
				}
			} else if spec.CheckState("", life[i-1]) == nil && spec.CheckAction("", state) == nil {
				t := spec.Transition{From: life[i-1], Action: state, To: state}
				d.counts[t] = d.counts[t].With("", 0)
				d.Steps++
			}
		}
	}
	for t := range d.counts {
		if t.From == "" {
			return
		}
	}
	if commonest != "" {
		d.counts[spec.Transition{To: commonest}] = mine.Use{Count: firsts[commonest]}
	}
}
