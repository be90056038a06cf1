package cluster

import (
	"cmp"
	"flag"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

var (
	simSeeds = flag.Int("sim.seeds", 0, "how many schedules the deterministic simulation runs; 0 means 27, or 100 in the long form")
	simFrom  = flag.Uint64("sim.from", seed.First(), "the first schedule to run; choose a number far from 1 for schedules that have never run")
	simSeed  = flag.Uint64("sim.seed", 0, "run only this schedule, and print what happens; 0 means the schedules from sim.from on")
	simSteps = flag.Int("sim.steps", 300, "how many things happen in a schedule before the faults end")
)

// simulate runs a schedule in its own synctest bubble. breaks is the promise that the
// cluster breaks on purpose, if any.
func simulate(t *testing.T, seed uint64, steps int, tracing bool, breaks simBreak) (w *world) {
	synctest.Test(t, func(*testing.T) {
		w = newWorld(seed, 3+int(seed%3), 1+uint32(seed/3%3))
		w.tracing, w.breaks = tracing, breaks
		w.run(steps)
	})
	return w
}

func (w *world) run(steps int) {
	defer func() {
		for _, id := range w.order {
			w.crash(w.nodes[id])
		}
	}()
	w.quiet = true
	w.form()
	w.settle()
	if w.sealsEarly() {
		w.sealEarly()
	}
	w.faults, w.quiet = true, false
	for range steps {
		if w.step(); w.broken != "" {
			return
		}
	}
	w.calm()
	if w.settle(); w.broken == "" {
		w.atRest()
	}
	if w.endsWithALoss() && w.broken == "" {
		w.loseMinority()
	}
}

// atRest checks what must hold once nothing is left to do.
func (w *world) atRest() {
	now := map[uint32]int64{} // before the retries below, which take time
	for id := uint32(1); id <= w.shards; id++ {
		now[id] = w.log(id).leader.cfg.Now().UnixNano()
	}
	for id := uint32(0); id <= w.shards; id++ {
		l := w.log(id)
		for _, r := range l.reachable(l.leader, l.members()) {
			r.applyTo(len(l.entries))
			r.compare()
		}
	}
	for _, wr := range w.clients.done { // the clients retry answered writes
		if wr.answer != nil {
			w.clients.send(wr)
		} else if !wr.refused {
			continue // answered with the step of another request, which the shard does not remember
		} else if s := w.check.requests[wr.request]; s != nil && !w.doubt[wr.request] {
			w.fail("%s (%s) was refused, and is %v (I2)", wr.what, wr.request, s.ref)
		}
	}
	w.check.holdsAtRest()
	list, _, _ := w.check.catalog.ModelTransitions(simSpec)
	known := map[model.Transition]bool{}
	for _, t := range list {
		known[t] = true
	}
	taken := map[model.Transition]bool{}
	for _, s := range w.check.all {
		t := model.Transition{From: s.from, Action: s.action, To: s.to}
		if s.ref.Seq == 1 {
			t = model.Init(s.to)
		}
		taken[t] = true
		switch {
		case s.novel && !s.judged:
			w.fail("%v never got a verdict (I7)", s.ref)
		case s.verdict == typesv1.Verdict_VERDICT_OK && !known[t] && !s.excused:
			w.fail("%v was acknowledged as known or learned, and the model does not have %v (I6)", s.ref, t)
		}
	}
	for _, t := range list {
		if !taken[t] {
			w.fail("the model has %v, which no instance has done (I6)", t)
		}
	}
	for _, s := range w.check.all {
		run := w.check.runs[runKey{s.ref.Key, s.ref.Incarnation}]
		if s == run.last && !run.ended && !s.fired && now[s.shard] > s.logged+int64(specTimeout) {
			w.fail("%v is in %s for longer than it may, and no timeout was reported (I5)", s.ref, s.to)
		}
	}
}

// TestDeterministicSimulation runs schedules of faults, each from its own seed, and checks
// the promises of the service, I1 to I10.
func TestDeterministicSimulation(t *testing.T) {
	if *simSeed != 0 {
		w := simulate(t, *simSeed, *simSteps, true, unbroken)
		t.Log("\n" + strings.Join(w.lines, "\n"))
		report(t, w)
		t.Log(w.counts)
		return
	}
	seeds := cmp.Or(*simSeeds, long.Pick(27, 100))
	totals := map[bool]map[string]int{false: {}, true: {}} // by whether replicas are moved
	for i := range uint64(seeds) {
		w := simulate(t, *simFrom+i, *simSteps, false, unbroken)
		if report(t, w); t.Failed() {
			return
		}
		for what, n := range w.counts {
			totals[w.moves()][what] += n
		}
	}
	t.Logf("replicas moved on purpose: %v; others: %v", totals[true], totals[false])
	if *simFrom != 1 {
		return // a few schedules have most of the rare events, so others may miss a floor by chance
	}
	for moves, floors := range simFloors {
		for what, floor := range floors {
			if got := totals[moves][what]; seeds >= 100 && *simSteps >= 300 && got < floor*seeds/100 {
				t.Errorf("schedules about placement, %v: there are %d %s in %d schedules, want %d in 100", moves, got, what, seeds, floor)
			}
		}
	}
}

// simFloors holds how much a hundred schedules must contain at least, by whether they are
// about placement, so that the checks have something to check. The floors are about half of
// what the schedules contain.
var simFloors = map[bool]map[string]int{
	true:  {"steps": 600, "novel": 150, "verdicts": 130, "seals": 12, "verdicts while replicas move": 30, "unplaced": 35, "changes": 180, "transfers": 25, "held": 70, "freed": 30, "copies after a loss": 10},
	false: {"steps": 600, "novel": 130, "verdicts": 110, "seals": 10, "held": 70, "freed": 30, "copies after a loss": 10},
}

// report fails the test if a check of the world failed, and prints how to reproduce that
// with the fewest steps, rounded up to the next ten.
func report(t *testing.T, w *world) {
	t.Helper()
	if w.broken == "" {
		return
	}
	steps, why := *simSteps, w.broken
	for n := 10; n < *simSteps; n += 10 {
		if less := simulate(t, w.seed, n, false, unbroken); less.broken != "" {
			steps, why = n, less.broken
			break
		}
	}
	t.Errorf("seed %d: %s\nafter %d steps already: %s\nrun it again with: go test ./cluster -run TestDeterministicSimulation -v -sim.seed %d -sim.steps %d",
		w.seed, w.broken, steps, why, w.seed, steps)
}

// TestSimulationIsDeterministic runs each schedule twice. The same must happen both times,
// or no failure could be reproduced.
func TestSimulationIsDeterministic(t *testing.T) {
	long.InGate(t)
	for i := range long.Pick[uint64](4, 20) {
		seed := *simFrom + i
		a, b := simulate(t, seed, *simSteps, true, unbroken), simulate(t, seed, *simSteps, true, unbroken)
		if a.sum.Sum64() == b.sum.Sum64() {
			continue
		}
		for i := range min(len(a.lines), len(b.lines)) {
			if a.lines[i] != b.lines[i] {
				t.Fatalf("seed %d: after %s\none run goes on with %s\nthe other with    %s", seed, strings.Join(a.lines[max(0, i-12):i], "\n"), a.lines[i], b.lines[i])
			}
		}
		t.Fatalf("seed %d: two runs differ", seed)
	}
}
