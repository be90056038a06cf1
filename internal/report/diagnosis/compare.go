package diagnosis

import (
	"math"
	"slices"

	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxDifferences is the largest number of traits that Study.Differences returns.
	maxDifferences = 3
	// falseAlarms bounds the probability that a comparison finds a difference where there is only chance.
	falseAlarms = 0.01
	// A trait is worth telling only if at least the share minShare of the affected instances have it, and their share exceeds the share
	// among the other instances by at least minLead.
	minShare, minLead = 0.2, 0.1
)

// Differences returns the traits that the affected instances have more often than chance explains, the clearest first.
//
// Each trait gets Fisher's exact test, with Bonferroni's correction for the number of traits. After the first, a trait must stand out
// among instances that agree in the traits before it. So the replicas of a bad release are not named beside that release.
func (s Study) Differences() (list []*spexv1.Difference) {
	if !s.conclusive() {
		return nil
	}
	pooled := slices.Concat(s.Affected, s.Others)
	var candidates []candidateTrait
	tests := 0
	for _, a := range attributesOf(pooled) {
		traits := a.traits(pooled)
		tests += len(traits)
		candidates = append(candidates, s.candidates(a, traits)...)
	}
	strata := []Study{s}
	for len(list) < maxDifferences {
		best, found := clearest(candidates, strata, tests)
		if !found {
			break
		}
		list = append(list, s.difference(best))
		strata = divide(strata, best)
		candidates = slices.DeleteFunc(candidates, func(c candidateTrait) bool { return c.attribute == best.attribute && c.relation != equal })
	}
	return list
}

func (s Study) conclusive() bool { return enough(len(s.Affected), len(s.Others)) }

// enough reports whether samples of these sizes can give a significant result at all: chance would not explain a trait that all affected
// instances have, and no other.
func enough(affected, others int) bool {
	return min(affected, others) >= MinCompared && -logChoose(affected+others, affected) < math.Log(falseAlarms)
}

// canCompare reports whether some attribute of a kind, such as a field of metadata, is known for enough instances on both sides, and has a
// value in at least one.
func (s Study) canCompare(kind string) bool {
	return slices.ContainsFunc(attributesOf(slices.Concat(s.Affected, s.Others)), func(a attribute) bool {
		if a.kind != kind {
			return false
		}
		lacks := trait{attribute: a, relation: absent}
		affected, others := lacks.in(s.Affected), lacks.in(s.Others)
		hasValues := affected.have < affected.of || others.have < others.of
		return hasValues && enough(affected.of, others.of)
	})
}

// clearest returns the candidate with the lowest p-value in any of the strata, which are groups of instances that agree in the traits found
// so far. found is false if no candidate is significant after the correction for the given number of tests.
func clearest(candidates []candidateTrait, strata []Study, tests int) (best trait, found bool) {
	lowest := math.Log(falseAlarms / float64(tests*len(strata)))
	limitByPeriod := math.Log(falseAlarms / float64(len(candidates)*len(strata)))
	for _, c := range candidates {
		for _, s := range strata {
			chance := logChance(c.in(s.Affected), c.in(s.Others))
			if chance >= lowest || c.byPeriod && s.logChanceByPeriod(c.trait) >= limitByPeriod {
				continue
			}
			lowest = chance
			best, found = c.trait, true
		}
	}
	return best, found
}

// divide splits each stratum into the instances with a trait and those without.
func divide(strata []Study, t trait) (parts []Study) {
	for _, s := range strata {
		for _, wanted := range []bool{true, false} {
			agrees := func(p *peerv1.Profile) bool {
				holds, known := t.holds(p)
				return known && holds == wanted
			}
			parts = append(parts, Study{Affected: filter(s.Affected, agrees), Others: filter(s.Others, agrees)})
		}
	}
	return parts
}

// logChance returns the logarithm of the p-value of Fisher's one-sided exact test: the probability that at least so many affected instances
// have a trait that has nothing to do with being affected. It returns 0 unless they have it more often than the others.
func logChance(affected, others fraction) float64 {
	if others.of == 0 || affected.share() <= others.share() {
		return 0
	}
	have := affected.have + others.have
	logWays := func(k int) float64 { return logChoose(affected.of, k) + logChoose(others.of, have-k) }
	seen := logWays(affected.have)
	var tail float64
	for k := affected.have; k <= min(have, affected.of); k++ {
		tail += math.Exp(logWays(k) - seen)
	}
	return seen + math.Log(tail) - logChoose(affected.of+others.of, have)
}

func logChoose(n, k int) float64 { return logFactorial(n) - logFactorial(k) - logFactorial(n-k) }

func logFactorial(n int) float64 {
	v, _ := math.Lgamma(float64(n + 1))
	return v
}
