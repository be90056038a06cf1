package order

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/spexio/spex/internal/testkit/reference"
)

// A scene is a bug or a trouble that the generator plants.
type scene struct {
	name string
	// play reports false, and changes nothing, if the scene cannot happen in the present state.
	play func(*life) bool
}

// play takes ordinary steps until a scene can happen. It gives up on a scene that does not fit the specification.
func (l *life) play(s scene) {
	for range 30 {
		first := len(l.Steps) + 1
		if s.play(l) {
			l.played[first] = s.name
			return
		}
		l.ordinaryStep()
	}
}

// Each deadline and timeout ends within one long silence, or two short ones. None ends while steps are coming.
const shortSilence, longSilence = 2 * time.Hour, 4 * time.Hour

var nothing = scene{"nothing", func(*life) bool { return true }}

var mistake = scene{"a mistake", func(l *life) bool {
	steps := l.find(1, func(steps ...reference.Step) bool { return !l.isCorrect(steps...) })
	l.happen(steps...)
	l.tell(steps...)
	return steps != nil
}}

var silence = scene{"a silence", func(l *life) bool {
	l.pause(pick(l.dice, shortSilence, longSilence), reference.Look)
	return true
}}

// Another process reports the beginning once more. Later steps may overtake its report.
var secondBeginning = scene{"a second beginning", func(l *life) bool {
	l.pause(2*time.Second, reference.Beginning)
	l.Steps[len(l.Steps)-1].Arrived += l.dice.upTo(pick(l.dice, time.Millisecond, 10*time.Second))
	return true
}}

// In a stall, the last step before a silence arrives only after the deadlines have passed.
var stall = scene{"a stall", func(l *life) bool {
	steps := l.find(1, func(steps ...reference.Step) bool { return l.isCorrect(steps...) && !isTable(steps[0].Process) })
	if steps == nil {
		return false
	}
	l.happen(steps...)
	l.arrive(&l.tell(steps...)[0], l.now+longSilence-time.Minute)
	l.pause(longSilence, reference.Look)
	return true
}}

// pairScene returns a scene of two steps a and b, which happen in this order, but whose times say b and a. Now and then a silence
// follows. wanted gets the faults of both orders. evidence may change the steps before they are told, and returns false if they do not fit.
func pairScene(name string, wanted func(happened, told reference.Faults) bool, evidence func(l *life, b, a *reference.Step) bool) scene {
	return scene{name, func(l *life) bool {
		var a, b reference.Step
		var then []reference.Step
		if l.dice.oneIn(4) {
			then = []reference.Step{{Action: reference.Look, Time: l.now + longSilence}}
		}
		found := l.find(2, func(steps ...reference.Step) bool {
			a, b = steps[0], steps[1]
			a.Time, b.Time = b.Time, a.Time
			return evidence(l, &b, &a) && wanted(l.faultsOf(append([]reference.Step{a, b}, then...)...), l.faultsOf(append([]reference.Step{b, a}, then...)...))
		})
		if found == nil {
			return false
		}
		l.happen(a, b)
		told := l.tell(b, a)
		l.finishPair(name, &told[0], &told[1])
		if then != nil {
			l.pause(longSilence, reference.Look)
		}
		return true
	}}
}

// The scenes whose evidence is in the versions, causes or arrivals.
const (
	withCause     = "a race with a cause"
	withOneRead   = "a race with one version"
	withLateTimes = "times against versions"
	withSlowClock = "a slow clock"
)

func (l *life) finishPair(name string, b, a *reference.Step) {
	switch name {
	case withCause:
		a.Cause = b.Number
		l.now = max(l.now, b.Arrived) // Spex takes the end of a wait for the arrival
	case withOneRead:
		a.Version = b.Version
	case withLateTimes:
		a.Version, b.Version = b.Version, a.Version
	case withSlowClock:
		l.arrive(b, max(a.Arrived, b.Arrived))
	}
}

func onlyToldIsWrong(happened, told reference.Faults) bool {
	return len(happened) == 0 && len(told) > 0
}

func bothAreWrong(happened, told reference.Faults) bool { return len(happened) > 0 && len(told) > 0 }

func fewerButOthers(happened, told reference.Faults) bool {
	return len(happened) < len(told) && len(happened.Without(told...)) > 0
}

func twoProcesses(_ *life, b, a *reference.Step) bool { return a.Process != b.Process }

func oneThread(_ *life, b, a *reference.Step) bool { return a.Process == b.Process }

func twoThreads(_ *life, b, a *reference.Step) bool {
	a.Process, a.Thread = b.Process, b.Thread+1
	return true
}

// unnamedThreads is evidence of one process, which names the thread of one step at most.
func unnamedThreads(l *life, b, a *reference.Step) bool {
	a.Process, a.Threadless, b.Threadless = b.Process, true, l.dice.oneIn(2)
	return true
}

func unnamedSenders(_ *life, b, a *reference.Step) bool {
	a.Process, b.Process, a.Threadless, b.Threadless = unnamedService, unnamedService, true, true
	return true
}

// apartBy returns evidence of two processes, whose times differ by one of some durations.
func apartBy(durations ...time.Duration) func(*life, *reference.Step, *reference.Step) bool {
	return func(l *life, b, a *reference.Step) bool {
		a.Time = b.Time + pick(l.dice, durations...)
		return a.Process != b.Process
	}
}

// cutTo returns evidence of two processes, of which the first cuts its time to a whole unit.
func cutTo(unit time.Duration) func(*life, *reference.Step, *reference.Step) bool {
	return func(l *life, b, a *reference.Step) bool {
		b.Time = b.Time.Truncate(unit) + unit
		a.Time = b.Time + unit*time.Duration(l.dice.between(1, 9))/10 + time.Microsecond
		return a.Process != b.Process && !isTable(b.Process)
	}
}

var (
	race             = pairScene("a race", onlyToldIsWrong, twoProcesses)
	raceAtTheLimit   = pairScene("a race at the limit", onlyToldIsWrong, apartBy(100*time.Millisecond, 101*time.Millisecond))
	swapInOneThread  = pairScene("the wrong order in one thread", onlyToldIsWrong, oneThread)
	raceOfThreads    = pairScene("a race of two threads", onlyToldIsWrong, twoThreads)
	raceInOneProcess = pairScene("a race in a process that names no threads", onlyToldIsWrong, unnamedThreads)
	raceOfUnnamed    = pairScene("a race of two unnamed senders", onlyToldIsWrong, unnamedSenders)
	raceInOneSecond  = pairScene("a race in one second", onlyToldIsWrong, cutTo(time.Second))
	raceInOneMilli   = pairScene("a race in one millisecond", onlyToldIsWrong, cutTo(time.Millisecond))
	raceWithCause    = pairScene(withCause, onlyToldIsWrong, twoProcesses)
	raceWithOneRead  = pairScene(withOneRead, onlyToldIsWrong, twoProcesses)
	lateTimes        = pairScene(withLateTimes, onlyToldIsWrong, apartBy(time.Millisecond, 300*time.Millisecond, 3*time.Second))
	slowClock        = pairScene(withSlowClock, onlyToldIsWrong, apartBy(20*time.Millisecond, 600*time.Millisecond, 1100*time.Millisecond))
	clash            = pairScene("wrong in both orders", bothAreWrong, twoProcesses)
	trade            = pairScene("a swap with another fault", fewerButOthers, twoProcesses)
)

// burstScene returns a scene of up to 7 steps, of which one may be a mistake. stamp gives them other times and processes.
func burstScene(name string, stamp func(d dice, steps []reference.Step, from time.Duration)) scene {
	return scene{name, func(l *life) bool {
		var steps []reference.Step
		n := l.dice.between(2, 7)
		wrong := l.dice.IntN(3 * n)
		for i := range n {
			next := l.find(1, func(one ...reference.Step) bool { return l.isCorrect(one...) != (i == wrong) })
			l.happen(next...)
			steps = append(steps, next...)
		}
		stamp(l.dice, steps, l.nextTime())
		slices.SortStableFunc(steps, func(a, b reference.Step) int { return cmp.Compare(a.Time, b.Time) })
		l.now = steps[len(steps)-1].Time + time.Second
		l.tell(steps...)
		return true
	}}
}

var burst = burstScene("three processes in one second", func(d dice, steps []reference.Step, from time.Duration) {
	d.Shuffle(len(steps), reflect.Swapper(steps))
	for i := range steps {
		steps[i].Time, steps[i].Process = from.Truncate(time.Second)+time.Second, fmt.Sprint("service", d.IntN(3))
	}
})

var handovers = burstScene("times that are taken up to 80 ms late", func(d dice, steps []reference.Step, happened time.Duration) {
	for i := range steps {
		happened += pick(d, 10*time.Millisecond, 50*time.Millisecond, 400*time.Millisecond)
		steps[i].Time, steps[i].Process = happened+d.upTo(80*time.Millisecond), fmt.Sprint("service", i)
	}
})

// holeScene returns a scene in which a step goes missing, without which the next step or a silence is a fault. fits chooses the
// missing step, and lose gets it.
func holeScene(name string, fits func(reference.Step) bool, lose func(*life, *reference.Step)) scene {
	return scene{name, func(l *life) bool {
		silent := l.dice.oneIn(4)
		steps := l.find(2, func(steps ...reference.Step) bool {
			steps[1].Time += l.dice.upTo(3 * time.Second)
			if silent {
				steps[1] = reference.Step{Action: reference.Look, Time: steps[0].Time + longSilence}
			}
			return fits(steps[0]) && l.isCorrect(steps...) && !l.isCorrect(steps[1])
		})
		if steps == nil {
			return false
		}
		l.happen(steps[0])
		lose(l, &l.tell(steps[0])[0])
		if silent {
			l.pause(longSilence, reference.Look)
			return true
		}
		l.happen(steps[1])
		l.tell(steps[1])
		return true
	}}
}

func anyStep(reference.Step) bool { return true }

func drop(_ *life, st *reference.Step) { st.Hole = true }

var hole = holeScene("a hole", anyStep, drop)

// quietHole drops any correct step. Often no later step misses it.
var quietHole = scene{"a hole at any step", func(l *life) bool {
	l.ordinaryStep()
	drop(l, &l.Steps[len(l.Steps)-1])
	return true
}}

var holeInSum = holeScene("a missing negative term", func(st reference.Step) bool { return st.Action == "book" && st.Key == 1 }, drop)

var sentAgain = holeScene("refused and sent again", anyStep, func(l *life, st *reference.Step) {
	l.refusals = append(l.refusals, *st)
	l.arrive(st, st.Arrived+l.dice.upTo(10*time.Second))
})

var mistakeNearHole = scene{"a hole, and then a mistake", func(l *life) bool {
	if !hole.play(l) {
		return false
	}
	mistake.play(l)
	return true
}}
