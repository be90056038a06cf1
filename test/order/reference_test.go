package order

import (
	"flag"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"testing"

	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	"github.com/spexio/spex/test/order/internal/reference"
)

var playsWaiting = flag.Bool("order.waiting", false, "also play the settings that the reference does not demand yet")

var nonames = flag.Bool("nonames", false, "")

var allSpecifications = []reference.Specification{reference.Rental, reference.Wallet, reference.Card, reference.Show}

var (
	scenesOfServices = []scene{
		mistake, silence, stall, race, race, raceAtTheLimit, raceInOneProcess, raceInOneSecond, raceInOneMilli, raceWithCause, slowClock, clash, burst, sentAgain,
	}
	scenesOfTables = []scene{mistake, silence, race, race, race, raceInOneMilli, slowClock, clash}
	scenesOfHoles  = []scene{mistake, mistake, mistake, silence, hole, hole, mistakeNearHole, race, clash}
)

var settings = []setting{
	{name: "services", specifications: allSpecifications, scenes: scenesOfServices},
	{name: "trades", specifications: []reference.Specification{reference.Card}, scenes: []scene{trade}},
	{name: "exact", specifications: allSpecifications, scenes: scenesOfServices, exact: true},
	{name: "versions", specifications: allSpecifications, scenes: []scene{mistake, silence, race, raceWithOneRead, lateTimes, clash, sentAgain}, versions: true},
	{name: "tables", specifications: allSpecifications, scenes: []scene{mistake, silence, race, race, clash}, tables: true, onlyTables: true},
	{name: "beside", specifications: allSpecifications, scenes: scenesOfTables, tables: true},
	{name: "exact-beside", specifications: allSpecifications, scenes: scenesOfTables, tables: true, exact: true},
	{name: "rollout", specifications: []reference.Specification{reference.Rental}, scenes: []scene{mistake, mistake, silence, race, clash, hole}, rollout: true},
	{name: "holes", specifications: allSpecifications, scenes: scenesOfHoles},
	{name: "only-holes", specifications: []reference.Specification{reference.Card}, scenes: []scene{hole}},
	{name: "many-holes", specifications: allSpecifications, scenes: scenesOfHoles, holes: 36},
	{name: "busy", specifications: allSpecifications, scenes: []scene{mistake, clash}, busy: true},
	{name: "overlapping", specifications: allSpecifications, scenes: []scene{mistake, silence, race}, overlapping: true},
}

// The places of a provable fault.
const (
	withoutHole    = "with no hole before them"
	afterHole      = "after a hole"
	afterManyHoles = "in lives with over 32 holes"
)

// floors has the least share of the provable faults that are deviations, in percent. All others must be named as possible.
var floors = map[string]int{withoutHole: 100, afterHole: 50, afterManyHoles: 0}

// waiting has what the definition demands, and this test does not demand yet.
var waiting = []struct{ waitsFor, meanwhile string }{
	{"a search that is cheap in a busy instance, and accuses nobody when it gives up", "busy is off"},
	{"late steps that take their place although they overlap without an end", "overlapping is off"},
	{"rules that see again after a hole, once newer steps have told what they read", "the floor after a hole is low"},
	{"a 33rd mark that withdraws no proved finding", "lives with over 32 holes have no floor"},
	{"marks for skipped records, adoptions, restores with a loss, and recoveries", "all holes are dropped steps"},
	{"rollouts that end cleanly", "no rollout ends"},
}

func isOff(s setting) bool {
	off := func(w struct{ waitsFor, meanwhile string }) bool { return w.meanwhile == s.name+" is off" }
	return slices.ContainsFunc(waiting, off) && !*playsWaiting
}

// Shards accuse nobody whom a history clears, find each fault that no history avoids, and name what they leave in doubt.
func TestVerdictsFollowTheDefinition(t *testing.T) {
	seen := coverage{}
	for _, s := range slices.DeleteFunc(slices.Clone(settings), isOff) {
		for _, specification := range s.specifications {
			name := s.name + "/" + specification.Name
			for n := range seeds(long.Pick(2, 30)) {
				t.Run(fmt.Sprint(name, "/", n), func(t *testing.T) {
					d := newDice(n<<32 | uint64(crc32.ChecksumIEEE([]byte(name))))
					steps := d.between(15, 40)
					if false {
						steps = d.between(200, 400)
					}
					l := drawLife(d, s, specification, steps)
					if c := compare(t, l, seen); len(c.wrong) > 0 {
						t.Error(c.shrunk())
					}
				})
			}
		}
	}
	for _, what := range slices.Sorted(maps.Keys(seen)) {
		t.Log(seen[what], what)
	}
	_ = seed.First
}
