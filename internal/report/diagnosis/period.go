package diagnosis

import (
	"cmp"
	"math"
	"slices"

	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// Whatever breaks today breaks in the current release, and with today's numbers, which older instances do not have. So a trait that
// comes or goes with time must also stand out among steps of the same time, unless the findings began with it.

// candidateTrait is a trait that is common enough among the affected instances to be tested, and reported if it is significant.
type candidateTrait struct {
	trait
	// byPeriod is set if the trait comes or goes with time, so that it must also stand out among steps of the same time.
	byPeriod bool
}

// candidates selects the traits of one attribute that are worth telling, and that do not merely tell the time.
func (s Study) candidates(a attribute, traits []trait) (list []candidateTrait) {
	notable := slices.DeleteFunc(slices.Clone(traits), func(t trait) bool {
		share := t.in(s.Affected).share()
		return share < minShare || share < t.in(s.Others).share()+minLead
	})
	if len(notable) == 0 {
		return nil
	}
	scale := a.field != "" && isScale(traits)
	var byPeriod bool
	switch {
	case a.kind == kindReplica: // replicas come and go with their releases
		byPeriod = s.onsetBy(attribute{kind: kindRelease}).apart
	case a.kind == kindRelease, a.kind == kindReleaseBefore:
		byPeriod = s.onsetBy(a).apart
	case scale && s.growsWithTime(a):
		notable = slices.DeleteFunc(notable, func(t trait) bool { return !t.isPlaceholder() })
		byPeriod = true
	case a.field != "" && s.comeOrGo(traits):
		byPeriod = scale || s.onsetBy(a).apart
	}
	if s.isRunningTotal(a) {
		notable = slices.DeleteFunc(notable, trait.isRange)
	}
	for _, t := range notable {
		list = append(list, candidateTrait{t, byPeriod})
	}
	return list
}

// comeOrGo reports whether any of the traits depends on time: it is more common in one half or one tenth of all steps, sorted by time, than
// chance explains.
func (s Study) comeOrGo(traits []trait) bool {
	all := inOrderOfTime(s.All)
	spans := slices.Concat(cutByTime(all, len(all)/2), cutByTime(all, len(all)/10))
	limit := math.Log(falseAlarms / float64(len(traits)*len(spans)))
	for _, t := range traits {
		whole := t.in(all)
		for _, span := range spans {
			inside := t.in(span)
			if logChance(inside, fraction{whole.have - inside.have, whole.of - inside.of}) < limit {
				return true
			}
		}
	}
	return false
}

// logChanceByPeriod returns the logarithm of the p-value of a trait if each step is compared only with the few steps closest to it in time,
// its period. A trait that merely came into use when the fault began is not significant by this test.
func (s Study) logChanceByPeriod(t trait) float64 {
	// A period has so few steps that chance explains any difference within it. So the period in which a fault began proves nothing.
	const periodSteps = 8
	tells := func(p *peerv1.Profile) bool {
		_, known := t.holds(p)
		return known
	}
	// chances[k] is the probability that k affected instances of the periods so far have the trait.
	chances, seen := []float64{1}, 0
	for _, period := range cutByTime(inOrderOfTime(filter(slices.Concat(s.Affected, s.Others), tells)), periodSteps) {
		whole, affected := t.in(period), t.in(filter(period, (*peerv1.Profile).GetAffected))
		seen += affected.have
		next := make([]float64, len(chances)+affected.of)
		for k := max(0, whole.have+affected.of-whole.of); k <= min(whole.have, affected.of); k++ {
			chance := math.Exp(logChoose(affected.of, k) + logChoose(whole.of-affected.of, whole.have-k) - logChoose(whole.of, whole.have))
			for before, earlier := range chances {
				next[before+k] += earlier * chance
			}
		}
		chances = next
	}
	var tail float64
	for _, chance := range chances[seen:] {
		tail += chance
	}
	return math.Log(tail)
}

// inOrderOfTime returns the profiles that have a time, the earliest first.
func inOrderOfTime(profiles []*peerv1.Profile) []*peerv1.Profile {
	dated := filter(profiles, func(p *peerv1.Profile) bool { return p.Happened != 0 })
	slices.SortStableFunc(dated, func(a, b *peerv1.Profile) int { return cmp.Compare(a.Happened, b.Happened) })
	return dated
}

// cutByTime cuts profiles that are sorted by time into consecutive groups of the given size. A group grows beyond that size to keep
// profiles with the same time together.
func cutByTime(profiles []*peerv1.Profile, size int) (spans [][]*peerv1.Profile) {
	for len(profiles) > 0 {
		end := min(max(size, 1), len(profiles))
		for end < len(profiles) && profiles[end].Happened == profiles[end-1].Happened {
			end++
		}
		spans = append(spans, profiles[:end])
		profiles = profiles[end:]
	}
	return spans
}
