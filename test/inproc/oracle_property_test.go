package inproc

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	"github.com/spexio/spex/shard"
)

var (
	oracleSeed  = flag.Int("oracle.seed", int(seed.First()), "the first seed of the TestOracle tests; a failure has its seed in the name of the specification")
	oracleSeeds = flag.Int("oracle.seeds", 0, "how many seeds each TestOracle test tries; 0 means a few")
)

// seedsWithALoss is the number of seeds from 1 on that it takes to lose a held step in four rounds.
const seedsWithALoss = 11

func seedsOr(few int) (seeds []int) {
	if *oracleSeeds > 0 {
		few = *oracleSeeds
	}
	for i := range few {
		seeds = append(seeds, *oracleSeed+i)
	}
	return seeds
}

var (
	lookupEvents = []string{
		"specified", "unreported internal step", "internal step in place", "not seen before the seal",
		"wrong initial state", "unknown action", "wrong action", "wrong target", "misspelled target", "unknown source", "consequence",
		"not enabled after its cause", "several faults in a run", "never sent", "sent twice", "held", "cause never came", "refused", "lost",
		"accepted", "accepted at another time", "acceptance carried over", "acceptance expired", "restored version", "instance of another version",
	}
	learnedEvents = []string{"learned: ok", "learned: new", "learned: unclear", "learned: forbidden", "learned: accepted", "learned: unknown action"}
)

// wantEvents fails if the seeds from 1 on leave out a kind of event. Other seeds may do so by chance.
func wantEvents(t *testing.T, occurred map[string]int, kinds []string) {
	t.Helper()
	t.Log(occurred)
	for _, kind := range kinds {
		if occurred[kind] == 0 && *oracleSeed == 1 && *oracleSeeds == 0 {
			t.Errorf("no seed has the event %q", kind)
		}
	}
}

// TestOracleInProcess: with "model: specification", each step gets the conformance that the oracle expects, on every surface.
func TestOracleInProcess(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		occurred := map[string]int{}
		for seeds := range slices.Chunk(seedsOr(long.Pick(20, 60)), 10) {
			runPart(t, "in memory", func(p testing.TB) {
				f := inProcess(t, "")
				defer f.m.Close()
				for _, l := range runTrials(p, f, seeds, 4, occurred, func(int) {}) {
					l.checkSurfaces()
				}
			})
		}
		wantEvents(t, occurred, append([]string{"unreachable combination"}, lookupEvents...)) // too rare for the seeds of a cluster
	})
}

func TestOracleOfRareAcceptances(t *testing.T) {
	seeds := []int{
		490794620, // the next version allows an accepted step without specifying it
		490795081, // the next version specifies an accepted step, and is sealed
		490794933, // an acceptance expires between two consequences of its step
		117050169, // a step from before an acceptance is withdrawn after it has expired, and then another step deviates
		40,        // a replay meets the consequence of a step that was accepted since
		142,       // a replay meets a step whose acceptance has expired, after a cause that never came
		277,       // a replay excuses the step between an origin and its consequence
		301,       // a step is at fault if a later forbidden one is right
	}
	inBubble(t, func(t *testing.T) {
		f := inProcess(t, "")
		defer f.m.Close()
		for _, l := range runTrials(t, f, seeds, 4, map[string]int{}, func(int) {}) {
			l.checkSurfaces()
		}
	})
}

func TestOracleOfLearnedModels(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		occurred := map[string]int{}
		for _, seed := range seedsOr(long.Pick(10, 30)) {
			runPart(t, "in memory", func(p testing.TB) {
				f := inProcess(t, "")
				defer f.m.Close()
				for _, l := range runTwins(p, f, seed, occurred) {
					l.checkSurfaces()
				}
			})
		}
		wantEvents(t, occurred, learnedEvents)
	})
}

// clockedCluster starts a cluster with the clock of a fixture, and connects the fixture to it.
func clockedCluster(t *testing.T, f *fixture, opts Options, configure func(int, *server.Config)) *Cluster {
	opts.Replicas = opts.Nodes
	opts.Configure = func(node int, cfg *server.Config) {
		cfg.Hooks.Now = f.clock
		cfg.Hooks.Group = func(g *shard.Config) { g.Now = f.clock }
		configure(node, cfg)
	}
	c := Start(t, opts)
	f.m = c.Client()
	return c
}

// TestOracleOnACluster checks both kinds of models on three nodes. Leaders are killed while steps are held.
func TestOracleOnACluster(t *testing.T) {
	long.Only(t)
	inBubble(t, func(t *testing.T) {
		var hook receiver
		f, occurred := newFixture(), map[string]int{}
		c := clockedCluster(t, f, Options{Nodes: 3, Shards: 2}, hook.configure)
		time.Sleep(5 * time.Second) // the sender of notifications begins with what happens from now on
		ledgers := runTrials(t, f, seedsOr(seedsWithALoss), 4, occurred, func(round int) {
			if round == 1 || round == 2 {
				node := c.Leader(0, uint32(round-1)) // of the catalog, then of a shard
				c.Kill(node)
				c.Relaunch(node)
				c.AwaitReady(node)
			}
		})
		for _, seed := range seedsOr(1) {
			ledgers = append(ledgers, runTwins(t, f, seed, occurred)...)
		}
		// Messages wait until their findings have settled, and are spread over time.
		f.advance(settle.Longest)
		for told := -1; told < len(hook.received()); {
			told = len(hook.received())
			f.advance(time.Minute)
			time.Sleep(5 * time.Second)
		}
		for _, l := range ledgers {
			l.checkSurfaces()
			l.checkNotifications(hook.received())
		}
		awaitAgreement(t, c, 0)
		wantEvents(t, occurred, lookupEvents)
	})
}
