package mine

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
)

const (
	// minHeldOut is the number of instances that a promise needs. With fewer, a draft of the others would have hardly a rule.
	minHeldOut = 50
	// One part in heldOutParts is held out, with at most maxHeldOut instances. The other parts take their turns until enoughHeldOut
	// instances are judged.
	heldOutParts, enoughHeldOut, maxHeldOut = 5, 200, 2000
)

// HeldOut says how a draft does on instances that it was not made from.
type HeldOut struct {
	// Instances counts those that were judged by a draft of the others. An instance that was only adopted does not count.
	// Flagged counts those of them that deviate: by a transition, the state of a stay, a rule or a timeout.
	Instances, Flagged int
}

// Promises reports whether there were enough instances for Share to mean something.
func (h HeldOut) Promises() bool { return h.Instances >= minHeldOut }

// Share returns the share of instances that are expected to be flagged, above 0 and at most 1. If none was flagged, it is
// the upper bound at a confidence of 95%. Without a promise it is 1.
func (h HeldOut) Share() float64 {
	switch {
	case !h.Promises():
		return 1
	case h.Flagged == 0:
		return 3 / float64(h.Instances)
	}
	return float64(h.Flagged) / float64(h.Instances)
}

// String returns the promise and its reason, as a sentence without a full stop.
func (h HeldOut) String() string {
	const promise = "expect %s %s of instances to be flagged: a draft of the other instances flagged %d of %s"
	if !h.Promises() {
		return fmt.Sprintf("too little data to say how many instances will be flagged: %s took a step, and %d are needed", wording.Count(h.Instances, "instance"), minHeldOut)
	}
	nearness := "about"
	if h.Flagged == 0 {
		nearness = "under"
	}
	return fmt.Sprintf(promise, nearness, percent(h.Share()), h.Flagged, wording.Count(h.Instances, "held-out instance"))
}

// percent writes a positive share with two digits.
func percent(share float64) string {
	scale := math.Pow(10, max(0, 1-math.Floor(math.Log10(100*share))))
	return strconv.FormatFloat(math.Round(100*share*scale)/scale, 'f', -1, 64) + "%"
}

// holdOut searches for rules again without some instances, and judges these instances by the result. byTransitions is Traffic.flagged.
func holdOut(ctx context.Context, base *spec.Specification, seen Seen, byTransitions map[string]bool) (h HeldOut, err error) {
	if seen.Advice.HeldOut != nil {
		return *seen.Advice.HeldOut, nil
	}
	active := activePlaces(seen)
	if len(active) < minHeldOut {
		return HeldOut{Instances: len(active)}, nil
	}
	for part := range slices.Chunk(active, (len(active)+heldOutParts-1)/heldOutParts) {
		slices.Sort(part)
		k, found, err := search(ctx, base, seen, part)
		if err != nil {
			return h, err
		}
		for _, c := range found {
			c.Sampled = false // no check of all instances follows, so the sample decides
		}
		proposed, _ := k.fit(found)
		result, err := k.run(ctx, proposed, part)
		if err != nil {
			return h, err
		}
		for _, place := range part {
			if result.flagged[place] || byTransitions[seen.Instance(place).ID] {
				h.Flagged++
			}
		}
		h.Instances += len(part)
		if h.Instances >= enoughHeldOut {
			break
		}
	}
	return h, nil
}

// activePlaces chooses instances that began or took a step: at random, but the same in each run. The latest instances would be
// a poor choice, since they have had no time to end or to miss a deadline.
func activePlaces(seen Seen) (places []int) {
	for _, place := range rand.New(rand.NewPCG(3, 4)).Perm(seen.Count) {
		if in := seen.Instance(place); !in.Bare() {
			places = append(places, place)
		}
		if len(places) == heldOutParts*maxHeldOut {
			break
		}
	}
	return places
}
