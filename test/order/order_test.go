package order

import (
	"cmp"
	"flag"
	"fmt"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
)

var seedCount = flag.Int("order.seeds", 0, "how many seeds each test plays, if not the usual number")

func seeds(usual int) iter.Seq[uint64] {
	return seed.Range(cmp.Or(*seedCount, usual))
}

// mustMeet has the cases without which the seeds of a kind of evidence prove too little.
var mustMeet = map[evidence][]string{
	byTimes:    {cleared, exposed, revised, leftUnknown, longAndLate},
	byCauses:   {cleared, exposed},
	byVersions: {cleared, exposed, revised},
	byCommits:  {revised, toldTwice, oneMoment},
}

// However the steps of an instance arrive, bare state machines find what log check finds in the sorted log.
func TestArrivalsChangeNoVerdict(t *testing.T) {
	usual := map[evidence]int{byTimes: long.Pick(30, 220), byCauses: long.Pick(10, 50), byVersions: long.Pick(20, 50), byCommits: long.Pick(10, 100)}
	for _, e := range allEvidence {
		t.Run(string(e), func(t *testing.T) {
			seen, played := coverage{}, 0
			for seed := range seeds(usual[e]) {
				t.Run(fmt.Sprint(seed), func(t *testing.T) {
					played++
					playOnMachines(t, seed, e, seen)
				})
			}
			t.Log(seen)
			undecided := seen[fmt.Sprint(e, ": ", givenUp)]
			if undecided > max(played, usual[e])/100 {
				t.Errorf("Spex has given up its search %d times in %d plays, want at most once in a hundred", undecided, played)
			}
			for _, c := range mustMeet[e] {
				if seed.IsDefault() && played >= usual[e] && seen[fmt.Sprint(e, ": ", c)] == 0 {
					t.Errorf("no seed has met the case %q", c)
				}
			}
		})
	}
}

// In this play, a search gives up about a missed deadline, and the next step meets that deadline. The rule has then passed.
func TestAnUndecidedDeadlineThatIsMetCountsAsPassed(t *testing.T) {
	long.OnlyOnce(t)
	playOnMachines(t, 113039, byTimes, coverage{})
}

// In this play, a search gives up about a broken rule.
func TestAnUndecidedRuleIsOnlyPossiblyBroken(t *testing.T) {
	long.OnlyOnce(t)
	playOnMachines(t, 106149989, byTimes, coverage{})
}

// In this play, the test looks at a step that has overtaken a held one. That step is only a possible deviation until the cause arrives.
func TestAFaultIsInDoubtWhileACauseIsAwaited(t *testing.T) {
	long.OnlyOnce(t)
	playOnMachines(t, 117050157, byCauses, coverage{})
}

// Few plays are checked while a cause is awaited, unless they have many looks.
func TestManyLooksAtHeldSteps(t *testing.T) {
	for seed := range seeds(long.Pick(5, 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			d := newDice(seed)
			p := newPlay(t, d, newMachines(t, d), coverage{})
			p.cast(byCauses, false, d.between(4, 16), d.between(4, 16))
			p.run(slices.Repeat([]string{look}, 14))
		})
	}
}

// The new shard withdraws the finding at the time at which the old one has reported it, and under a lower id. The machines fail the test
// if the restore reports it.
func TestARestoreKnowsOfAWithdrawalRightAfterASplit(t *testing.T) {
	d := newDice(1)
	m, g := newMachines(t, d), drawDesign(t, d, "plain", byCauses, false)
	m.apply(g.def)
	s := drawStory(d, g, "a", m.now(), 4)
	tell := func(number int, action string) {
		e := &event{number: number, action: action, stamp: m.now().Add(time.Duration(number-10) * time.Minute)}
		m.send([]*message{{story: s, event: e, request: s.request(e)}})
	}
	tell(0, "")
	tell(2, "m1")
	m.split()
	tell(1, "m0")
	m.restore()
}

func playOnMachines(t *testing.T, seed uint64, e evidence, seen coverage) {
	d := newDice(seed)
	p := newPlay(t, d, newMachines(t, d), seen)
	var lengths []int
	for range d.between(1, 3) {
		lengths = append(lengths, d.between(4, 16))
	}
	if seed%10 == 9 {
		lengths[0] = d.between(longStory+1, 3*longStory)
	}
	p.cast(e, e == byTimes && d.oneIn(3), lengths...)
	var disturbances []string
	for range d.IntN(5) {
		disturbances = append(disturbances, pick(d, allDisturbances...))
	}
	p.run(disturbances)
}

// The same holds for a cluster, with every kind of evidence and of disturbance in one play.
func TestArrivalsChangeNoVerdictInACluster(t *testing.T) {
	long.InGate(t)
	for seed := range seeds(long.Pick(1, 3)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				// This cleanup runs last: abandoned calls end by timers.
				t.Cleanup(func() { time.Sleep(time.Minute) })
				seen := coverage{}
				p := newPlay(t, newDice(seed), newCluster(t), seen)
				p.cast(byTimes, false, 8, 12, 12, 16)
				p.cast(byTimes, false, 8, 12, 12, 16)
				p.cast(byCauses, false, 6, 6)
				p.cast(byVersions, false, 6, 6)
				p.cast(byCommits, false, 8, 12, 12)
				p.run(allDisturbances)
				t.Log(seen)
			})
		})
	}
}
