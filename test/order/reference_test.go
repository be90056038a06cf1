package order

import (
	"cmp"
	"flag"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/reference"
	"github.com/spexio/spex/internal/testkit/seed"
)

var shrinks = flag.Bool("order.shrink", false, "leave out the steps of a failed life that do not matter")

var allSpecifications = []reference.Specification{reference.Rental, reference.Wallet, reference.Card, reference.Show}

var (
	scenesOfServices = []scene{
		mistake, silence, stall, race, race, raceAtTheLimit, swapInOneThread, raceInOneSecond, raceInOneMilli, raceWithCause, slowClock, clash, sentAgain,
	}
	scenesOfThreads  = []scene{mistake, silence, swapInOneThread, raceOfThreads, raceInOneProcess, raceOfUnnamed, clash}
	scenesOfVersions = []scene{mistake, silence, race, raceWithOneRead, lateTimes, clash, sentAgain}
	scenesOfTables   = []scene{mistake, silence, race, race, race, raceInOneMilli, slowClock, clash}
	scenesOfHoles    = []scene{mistake, mistake, mistake, silence, hole, hole, mistakeNearHole, race, clash}
	scenesOfLosses   = []scene{mistake, mistake, mistake, silence, race, clash, hole, skippedRecord, restoreWithLoss, recovery, lostCause}
	scenesOfStrays   = []scene{mistake, mistake, mistake, silence, clash, cutLine, cutLine, cutLineOfAnother}
	scenesOfFaults   = []scene{mistake, mistake, mistake, silence, race, clash}
	scenesOfOrders   = []scene{mistake, mistake, mistake, silence, race, clash, secondBeginning}
	scenesOfFutures  = []scene{mistake, mistake, race, clash}
	scenesOfCalls    = []scene{mistake, mistake, silence, stall, race, race, slowClock, clash}
)

var settings = []setting{
	{name: "services", lives: 12, steps: 25, scenesApart: 8, scenes: scenesOfServices},
	{name: "long", lives: 1, steps: 200, scenesApart: 70, scenes: scenesOfServices, delayed: 40},
	{name: "bursts", lives: 40, steps: 2, scenesApart: 1, scenes: []scene{burst, handovers}, tangled: true, only: &reference.Loan},
	{name: "hard-bursts", lives: 60, steps: 2, scenesApart: 1, scenes: []scene{burst, handovers}, tangled: true},
	{name: "trades", lives: 3, steps: 10, scenesApart: 8, scenes: []scene{trade}, only: &reference.Card},
	{name: "orders", lives: 24, steps: 10, scenesApart: 1, scenes: scenesOfOrders, only: &reference.Order},
	{name: "order-holes", lives: 12, steps: 10, scenesApart: 1, scenes: scenesOfHoles, only: &reference.Order},
	{name: "begun-again", lives: 8, steps: 15, scenesApart: 3, scenes: []scene{secondBeginning, secondBeginning, mistake, silence, race}},
	{name: "exact", lives: 8, steps: 25, scenesApart: 8, scenes: scenesOfServices, exact: true},
	{name: "threads", lives: 18, steps: 25, scenesApart: 5, scenes: scenesOfThreads},
	{name: "exact-threads", lives: 6, steps: 25, scenesApart: 5, scenes: scenesOfThreads, exact: true},
	{name: "versions", lives: 4, steps: 25, scenesApart: 8, scenes: scenesOfVersions, versions: true},
	{name: "tables", lives: 4, steps: 25, scenesApart: 8, scenes: scenesOfTables, tables: true, onlyTables: true},
	{name: "beside", lives: 4, steps: 20, scenesApart: 8, scenes: scenesOfTables, tables: true},
	{name: "exact-beside", lives: 4, steps: 20, scenesApart: 8, scenes: scenesOfTables, tables: true, exact: true},
	{name: "rollout", lives: 2, steps: 40, scenesApart: 8, scenes: scenesOfHoles, rollout: true, only: &reference.Rental},
	{name: "holes", lives: 12, steps: 35, scenesApart: 8, scenes: scenesOfHoles},
	{name: "finished", lives: 3, steps: 40, scenesApart: 8, scenes: scenesOfHoles, rollout: true, finishes: true, delayed: 2, only: &reference.Wallet},
	{name: "dropped", lives: 4, steps: 40, scenesApart: 8, scenes: scenesOfFaults, once: &hole},
	{name: "skipped", lives: 4, steps: 40, scenesApart: 8, scenes: scenesOfFaults, once: &skippedRecord},
	{name: "restored", lives: 4, steps: 40, scenesApart: 8, scenes: scenesOfFaults, once: &restoreWithLoss},
	{name: "recovered", lives: 4, steps: 40, scenesApart: 8, scenes: scenesOfFaults, once: &recovery},
	{name: "lost-cause", lives: 4, steps: 40, scenesApart: 8, scenes: scenesOfFaults, once: &lostCause},
	{name: "cut-lines", lives: 8, steps: 40, scenesApart: 8, scenes: scenesOfStrays},
	{name: "gap", lives: 4, steps: 40, scenesApart: 8, scenes: scenesOfFaults, once: &gapInTopic},
	{name: "same-id", lives: 6, steps: 12, scenesApart: 6, scenes: scenesOfFaults, rival: true},
	{name: "adopted", lives: 4, steps: 40, scenesApart: 8, scenes: scenesOfFaults, opening: adopt},
	{name: "overtaken", lives: 4, steps: 20, scenesApart: 8, scenes: scenesOfFaults, opening: refuseOpening},
	{name: "losses", lives: 8, steps: 50, scenesApart: 8, scenes: scenesOfLosses},
	{name: "sums", lives: 4, steps: 2, scenesApart: 1, scenes: []scene{holeInSum}, only: &reference.Card},
	{name: "versioned-holes", lives: 4, steps: 35, scenesApart: 8, scenes: scenesOfHoles, versions: true},
	{name: "long-holes", lives: 1, steps: 200, scenesApart: 40, scenes: scenesOfHoles, delayed: 100},
	{name: "many-holes", lives: 2, steps: 150, scenesApart: 18, scenes: []scene{mistake, mistake, silence, clash}, delayed: 100, holes: 36},
	{name: "busy", lives: 2, steps: 200, scenesApart: 70, scenes: []scene{mistake, clash}, busy: true, delayed: 150, tangled: true},
	{name: "stalling", lives: 1, steps: 120, scenesApart: 50, scenes: []scene{mistake, clash}, busy: true, tangled: true},
	{name: "overlapping", lives: 2, steps: 200, scenesApart: 70, scenes: []scene{mistake, race}, overlapping: true},
	{name: "untimed", lives: 4, steps: 20, scenesApart: 6, scenes: scenesOfCalls, untimed: 1},
	{name: "mixed", lives: 4, steps: 20, scenesApart: 6, scenes: scenesOfCalls, untimed: 3, delayed: 20},
	{name: "mixed-versions", lives: 4, steps: 20, scenesApart: 6, scenes: scenesOfCalls, untimed: 3, versions: true},
	{name: "mixed-holes", lives: 4, steps: 20, scenesApart: 6, scenes: scenesOfHoles, untimed: 3, delayed: 20},
	{name: "mixed-threads", lives: 6, steps: 20, scenesApart: 5, scenes: scenesOfThreads, untimed: 2, delayed: 20},
	{name: "mixed-exact", lives: 4, steps: 20, scenesApart: 6, scenes: scenesOfCalls, untimed: 3, exact: true},
	{name: "mixed-beside", lives: 4, steps: 20, scenesApart: 8, scenes: scenesOfTables, tables: true, untimed: 2},
	{name: "future", lives: 8, steps: 10, scenesApart: 4, scenes: scenesOfFutures, ahead: 6},
	{name: "future-mixed", lives: 4, steps: 10, scenesApart: 4, scenes: scenesOfFutures, ahead: 6, untimed: 3},
	{name: "future-versions", lives: 4, steps: 20, scenesApart: 6, scenes: scenesOfFutures, ahead: 2, versions: true},
	{name: "correct", lives: 4, steps: 16, scenesApart: 16, scenes: []scene{nothing}},
	{name: "quiet-holes", lives: 12, steps: 4, scenesApart: 3, scenes: []scene{quietHole}},
	{name: "flawed", lives: 12, steps: 12, scenesApart: 6, scenes: scenesOfFaults, flawed: true, versions: true},
	{name: "flawed-holes", lives: 8, steps: 12, scenesApart: 6, scenes: scenesOfHoles, flawed: true, versions: true},
	{name: "flawed-adopted", lives: 8, steps: 20, scenesApart: 6, scenes: scenesOfFaults, flawed: true, versions: true, opening: adopt},
	{name: "flawed-adopted-holes", lives: 4, steps: 20, scenesApart: 6, scenes: scenesOfHoles, flawed: true, versions: true, opening: adopt},
}

// The places of a provable fault.
const (
	withoutHole     = "with no hole before them"
	inBusyLives     = "in busy lives"
	inStallingLives = "in busy lives whose senders stall for seconds"
	afterHole       = "after the one hole of a life"
	afterHoles      = "in lives with several holes"
	// ofHole is for correct steps. They count as provable if the true steps of a hole reveal another fault.
	ofHole         = "that the true history lacks"
	afterManyHoles = "in lives with over 32 holes"
)

// floors has the least share of the provable faults that are deviations, in percent. All others must be named as possible.
var floors = map[string]int{withoutHole: 100, inBusyLives: 90, inStallingLives: 50, afterHole: 90, afterHoles: 60, afterManyHoles: 30}

// fewLives returns the number of lives in the short form.
func (s setting) fewLives() int {
	switch s.name {
	case "stalling": // one such life costs as much as a hundred others
		return 0
	case "versions": // fewer would miss a scene
		return s.lives
	}
	return (s.lives + 2) / 3
}

// lifeOf returns the life of a seed. The specifications take turns.
func (s setting) lifeOf(seed uint64) *life {
	own := uint64(crc32.ChecksumIEEE([]byte(s.name)))
	specification := cmp.Or(s.only, &allSpecifications[(seed+own)%uint64(len(allSpecifications))])
	return drawLife(newDice(seed<<32|own), s, *specification)
}

// Shards accuse nobody whom a history clears, find each fault that no history avoids, and name what they leave in doubt.
func TestVerdictsFollowTheDefinition(t *testing.T) {
	seen, all, played := coverage{}, 0, 0
	for _, s := range settings {
		for n := range seeds(long.Pick(s.fewLives(), 12*s.lives)) {
			all++
			t.Run(fmt.Sprint(s.name, "/", n), func(t *testing.T) {
				played++
				c := compare(t, s.lifeOf(n), seen)
				if len(c.wrong) > 0 && *shrinks {
					c = c.shrunk()
				}
				if len(c.wrong) > 0 {
					t.Error(c)
				}
			})
		}
	}
	t.Log(seen)
	if played == all && *seedCount == 0 {
		checkShares(t, seen)
	}
}

// Other seeds have found these lives.
func TestRareLivesFollowTheDefinition(t *testing.T) {
	for _, rare := range []struct {
		setting string
		seed    uint64
		what    string
	}{
		{"beside", 1216, "a step in order races, and so allows another order of a much earlier race"},
		{"services", 3095, "a step is forbidden only in the state after its cause"},
		{"long", 3123, "a deadline was also missed long ago, just beyond the reach of a search"},
		{"stalling", 1073, "another order would miss a later deadline in place of an earlier one"},
		{"finished", 1023, "a replay can cross the end of the rollout, but not its beginning"},
		{"finished", 2065, "another order would take the new way before the rollout"},
		{"rollout", 113003, "a rule that the rollout suspends has ruled out another order of earlier steps"},
		{"flawed-holes", 113054, "a rule needs a lacking field only if a missing step has happened"},
		{"hard-bursts", 520363, "a fault was proved only for an order that a later step rules out"},
		{"overlapping", 1052, "a late step mends a fault long after the first race of a search"},
		{"many-holes", 117050139, "a replay of the stored order excuses a timeout that the timers have counted"},
		{"many-holes", 481589450, "a fault is allowed in the state that an excuse has assumed, and a later, correct step is not"},
		{"skipped", 2033, "another order avoids a fault, and has one that a hole excuses in the plain reading"},
		{"threads", 211, "a second race has another fault once the first one is mended"},
		{"threads", 3011, "two orders lead to one state, and miss the same timeout at different times"},
		{"threads", 106150167, "another order avoids the first of two timeouts in one state"},
		{"orders", 367, "a second race avoids a deadline that another step opens once the first one is mended"},
		{"orders", 383, "in another order, a later step opens the missed deadline"},
		{"stalling", 3009, "a search gives up about a step that it has moved to another state"},
		{"future", 32, "a deadline lies between two steps that are dated in the future"},
		{"future-versions", 18, "a step that is dated in the future opens a deadline, and one with a true time misses it"},
		{"future-versions", 207, "a retry that is dated in the future comes before the awaited step"},
	} {
		i := slices.IndexFunc(settings, func(s setting) bool { return s.name == rare.setting })
		if settings[i].steps > 100 && long.Pick(true, false) {
			continue
		}
		if c := compare(t, settings[i].lifeOf(rare.seed), coverage{}); len(c.wrong) > 0 {
			t.Errorf("%s: %v", rare.what, c)
		}
	}
}

// checkShares checks the floors. The default seed must also meet each scene.
func checkShares(t *testing.T, seen coverage) {
	for place, floor := range floors {
		found, provable := seen["found "+place], seen["provable "+place]
		if place == inStallingLives && long.Pick(true, false) {
			continue
		}
		t.Logf("%d of %d provable faults %s are deviations", found, provable, place)
		// Other seeds have too few faults in the short form.
		if 100*found < floor*provable && (seed.IsDefault() || long.Pick(false, true)) || provable == 0 && seed.IsDefault() {
			t.Errorf("less than %d %% of the provable faults %s are deviations", floor, place)
		}
	}
	wanted := []string{withoutTimes, untimedStep, untimedInRace, overtaking, untimedHole, datedAhead, leftOut, renamed, malformed}
	wanted = append(wanted, nothingListed, neededField, unneededField, openByPast, openOnlyByHoles)
	for _, s := range settings {
		for _, one := range s.scenes {
			wanted = append(wanted, one.name)
		}
	}
	for _, name := range wanted {
		if seed.IsDefault() && seen[name] == 0 {
			t.Errorf("no life has had %s", name)
		}
	}
}
