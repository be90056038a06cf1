package order

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/reference"
)

// This file is the generator for the reference. It only makes evidence: what that evidence proves is for the reference to say.

// A setting is a kind of life.
type setting struct {
	name string
	// only is nil if the setting is for all specifications.
	only *reference.Specification
	// lives is how many the short form plays, and steps about how long they are.
	lives, steps int
	// scenes has what may happen between the ordinary steps, of which there are about as many as scenesApart.
	scenes      []scene
	scenesApart int
	// delayed says that one in so many steps is delayed by seconds, if not one in five.
	delayed int
	// untimed says that one in so many steps has no event time. With 1, the beginning has none either.
	untimed int
	// ahead says that one in so many steps is dated in the future.
	ahead int
	// flawed lets one step, or all from that step on, lack a field. It needs versions, since the order can decide which rule needs the field.
	flawed bool
	// tables tell of all steps if onlyTables is set. Otherwise a table tells of some actions, and a service without a sender of the others.
	tables, onlyTables bool
	versions, exact    bool
	// rollout lets one begin, and finishes lets it end.
	rollout, finishes bool
	// opening replaces the ordinary beginning, and once is played once, before all other scenes. Either may be nil.
	opening func(*life)
	once    *scene
	// rival lets an instance of another specification have the same id.
	rival bool
	// holes is how many steps go missing at least.
	holes int
	// tangled is set if a scene has many races, which share their steps.
	tangled bool
	// busy lets all steps be close to others. overlapping lets one sender always be behind.
	busy, overlapping bool
}

// The processes besides the services with a sender.
const (
	unnamedService = "unnamed"
	rowsTable      = "rows"
	childrenTable  = "children"
)

// A life is an instance of a simulated system, and what Spex hears of it.
type life struct {
	reference.Life
	setting
	dice          dice
	specification reference.Specification
	// lastArrival has that of each process, whose steps arrive in their order.
	lastArrival map[string]time.Duration
	// refusals has the first attempts of the steps that were refused and sent again.
	refusals []reference.Step
	// losses has the reason of package missingstep for each hole that is no dropped step, by its number.
	losses map[int]string
	// flaw is how the steps lack their field.
	flaw string
	// seed decides what happens to the machines.
	seed uint64
	// inTransaction is set if the first two steps are one transaction.
	inTransaction bool
	// played has the name of each scene, by the number of its first step.
	played map[int]string

	// The rest is the true state of the system.
	now              time.Duration
	instance         reference.Instance
	balance, version int
}

func drawLife(d dice, s setting, specification reference.Specification) *life {
	l := &life{
		Life:    reference.Life{Start: specification.Start, Actions: specification.Actions, ExactTimes: s.exact},
		setting: s, dice: d, specification: specification, losses: map[int]string{},
		lastArrival: map[string]time.Duration{}, played: map[int]string{}, seed: d.Uint64(),
		now: time.Second, instance: specification.Start, balance: 1000,
	}
	if s.opening == nil {
		l.begin()
	} else {
		s.opening(l)
	}
	if s.once != nil {
		for range d.IntN(s.scenesApart) {
			l.ordinaryStep()
		}
		l.play(*s.once)
	}
	rolloutAt := d.between(0, s.steps/2)
	for len(l.Steps) < s.steps || l.countHoles() < s.holes {
		for range d.between(s.scenesApart*3/4, s.scenesApart*5/4) {
			l.ordinaryStep()
			if l.countHoles() < s.holes && d.oneIn(3) {
				l.Steps[len(l.Steps)-1].Hole = true
			}
		}
		if s.finishes && l.has(reference.Rollout) && !l.has(reference.Finish) {
			l.pause(time.Millisecond, reference.Finish) // many steps are still on their way
		}
		if s.rollout && len(l.Steps) >= rolloutAt && !l.has(reference.Rollout) {
			l.pause(time.Minute, reference.Rollout)
			l.Actions = slices.Concat(l.Actions, specification.NewActions)
		}
		l.play(pick(d, s.scenes...))
	}
	for range d.IntN(5) {
		l.ordinaryStep()
	}
	l.pause(pick(d, time.Minute, time.Minute, longSilence), reference.Look)
	if s.untimed > 0 {
		l.leaveOutTimes()
	}
	if s.rival {
		l.shareID()
	}
	if s.ahead > 0 {
		l.dateAhead()
	}
	if s.flawed {
		l.spoilField()
	}
	return l
}

// The cases that a life can have besides its scenes.
const (
	withoutTimes  = "a life without times"
	untimedStep   = "a step without a time among steps with one"
	untimedInRace = "a step without a time within 100 ms of another process"
	overtaking    = "a step without a time that overtakes an earlier one"
	untimedHole   = "a missing step without a time"
	datedAhead    = "a step that is dated in the future"
)

// leaveOutTimes turns steps of services into synchronous calls, which have no event time.
func (l *life) leaveOutTimes() {
	for i := range l.Steps {
		if st := &l.Steps[i]; l.dice.oneIn(l.untimed) && isService(st.Process) {
			st.Untimed, st.Time = true, st.Arrived
		}
	}
}

// dateAhead gives steps of services a time in the future, as a local time does that is read as UTC. It leaves out charge, whose
// time a rule reads: a rule takes the time as it is given.
func (l *life) dateAhead() {
	for i := range l.Steps {
		st := &l.Steps[i]
		mayBeAhead := isService(st.Process) && !st.Untimed && st.Action != "charge"
		if l.dice.oneIn(l.ahead) && mayBeAhead {
			st.Ahead, st.Time = true, st.Arrived
		}
	}
}

func isService(process string) bool { return process != "" && !isTable(process) }

// The ways in which a step can lack a field.
const (
	leftOut   = "a field that is left out"
	renamed   = "a renamed field"
	malformed = "a malformed field"
)

// spoilField takes a field from one step, or from all steps after a release. Often the rules need that field, but not always.
func (l *life) spoilField() {
	d := l.dice
	field := pick(d, l.specification.Fields...)
	if d.oneIn(8) {
		field = pick(d, reference.Key, reference.Amount, reference.Balance)
	}
	l.flaw = pick(d, leftOut, renamed, malformed)
	if field == reference.Key && l.flaw == malformed { // each text is a key
		l.flaw = renamed
	}
	first := 0
	if l.specification.Name == reference.Show.Name && field == reference.Key {
		// This leaves out true faults of rules after a step without its key. Spex lets that one step excuse faults of all keys.
		for _, f := range l.Faults() {
			if f.Kind != reference.Forbidden {
				first = max(first, f.Step+1)
			}
		}
	}
	var fitting []*reference.Step
	for i, st := range l.Steps {
		hasField := st.Process != "" && !st.Hole && (field != reference.Balance || hasBalance(st))
		if hasField && st.Number >= first {
			fitting = append(fitting, &l.Steps[i])
		}
	}
	fitting = fitting[d.IntN(len(fitting)+1)*3/4:]
	if d.oneIn(2) {
		fitting = fitting[:min(len(fitting), 1)]
	}
	for _, st := range fitting {
		st.Lacks, st.Malformed = field, l.flaw == malformed
	}
}

// cases returns the names of the scenes and other cases that the life has.
func (l *life) cases() []string {
	names := slices.Collect(maps.Values(l.played))
	if l.untimed == 1 {
		return append(names, withoutTimes)
	}
	for _, st := range l.Steps {
		isClose := func(other reference.Step) bool {
			return other.Process != st.Process && !other.Untimed && (other.Time-st.Time).Abs() <= 100*time.Millisecond
		}
		isOvertaken := func(other reference.Step) bool { return other.Time < st.Time && other.Arrived > st.Arrived }
		if st.Ahead {
			names = append(names, datedAhead)
		}
		if st.Untimed {
			names = append(names, untimedStep)
		}
		if st.Untimed && st.Hole {
			names = append(names, untimedHole)
		}
		if st.Untimed && slices.ContainsFunc(l.Steps, isOvertaken) {
			names = append(names, overtaking)
		}
		if st.Untimed && slices.ContainsFunc(l.Steps, isClose) {
			names = append(names, untimedInRace)
		}
	}
	return names
}

// step returns the step with a number, or else the zero value.
func (l *life) step(number int) reference.Step {
	if i := slices.IndexFunc(l.Steps, func(st reference.Step) bool { return st.Number == number }); i >= 0 {
		return l.Steps[i]
	}
	return reference.Step{}
}

func (l *life) has(action string) bool {
	return slices.ContainsFunc(l.Steps, func(st reference.Step) bool { return st.Action == action })
}

// countHoles counts all that was lost at once as one hole.
func (l *life) countHoles() (n int) {
	var before reference.Step
	for _, st := range l.Steps {
		if st.Hole && !(st.AnyNumber && before.AnyNumber) {
			n++
		}
		before = st
	}
	return n
}

// begin opens the instance. Beside a table, the service may tell of the next step of that transaction, with a time in whole milliseconds.
func (l *life) begin() {
	open := reference.Step{Action: "open", Balance: l.balance, Time: l.nextTime()}
	open.Process = l.tellerOf(open)
	l.happen(open)
	l.tell(open)
	if !l.tables || l.onlyTables {
		return
	}
	next := l.find(1, func(steps ...reference.Step) bool {
		return l.isCorrect(steps...) && l.tellerOf(steps[0]) == unnamedService
	})[0]
	next.Process, next.Time = unnamedService, open.Time.Truncate(time.Millisecond)
	l.inTransaction = true
	l.happen(next)
	l.tell(next)
}

// nextTime returns a time for the next step that is no whole millisecond.
func (l *life) nextTime() time.Duration {
	pause := 110*time.Millisecond + l.dice.upTo(pick(l.dice, 500*time.Millisecond, 3*time.Second))
	if l.busy {
		pause = l.dice.upTo(40 * time.Millisecond)
	}
	return (l.now + pause).Truncate(time.Millisecond) + time.Duration(l.dice.between(1, 999))*time.Microsecond
}

// tellerOf returns a process that may tell of a step. No event is told twice.
func (l *life) tellerOf(st reference.Step) string {
	switch {
	case l.onlyTables:
		return pick(l.dice, rowsTable, childrenTable)
	case !l.tables:
		return fmt.Sprint("service", l.dice.IntN(4))
	case slices.Contains([]string{"open", "lend", "suspend", "freeze", "withdraw", "block", "spend", "release", "reopen"}, st.Action):
		return rowsTable
	}
	return unnamedService
}

func isTable(process string) bool { return process == rowsTable || process == childrenTable }

// draw returns any step, as a process would take it that has read a balance.
func (l *life) draw(balance int) reference.Step {
	d := l.dice
	st := reference.Step{Action: pick(d, l.Actions...), Key: d.IntN(reference.Keys), Amount: d.between(1, 9), Balance: balance}
	switch st.Action {
	case "deposit":
		st.Balance += st.Amount
	case "withdraw":
		st.Balance -= st.Amount
	}
	return st
}

// find draws the next steps until they are as wanted. They follow each other within milliseconds, and some have read an old balance.
// It returns nil if it finds none.
func (l *life) find(n int, wanted func(...reference.Step) bool) []reference.Step {
	steps := make([]reference.Step, n)
	for range 100 * n {
		balance, at := l.balance, l.nextTime()
		for i := range steps {
			steps[i] = l.draw(pick(l.dice, balance, balance, balance, l.balance, balance+1))
			steps[i].Number, steps[i].Time, steps[i].Process = len(l.Steps)+1+i, at, l.tellerOf(steps[i])
			balance, at = steps[i].Balance, at+l.dice.upTo(10*time.Millisecond)
		}
		if wanted(steps...) {
			return steps
		}
	}
	return nil
}

// faultsOf returns the faults that some steps would have if they came next.
func (l *life) faultsOf(steps ...reference.Step) reference.Faults {
	return reference.Read(l.instance, steps...)
}

func (l *life) isCorrect(steps ...reference.Step) bool { return len(l.faultsOf(steps...)) == 0 }

func (l *life) ordinaryStep() {
	steps := l.find(1, l.isCorrect)
	l.happen(steps...)
	if l.busy {
		steps[0].Time += l.dice.upTo(20 * time.Millisecond)
		l.now = steps[0].Time - 10*time.Millisecond
	}
	l.tell(steps...)
}

// happen changes the true state of the system.
func (l *life) happen(steps ...reference.Step) {
	for _, st := range steps {
		l.instance, _ = l.instance.Take(st)
		l.now = max(l.now, st.Time)
		if hasBalance(st) {
			l.balance = st.Balance
		}
	}
}

func hasBalance(st reference.Step) bool {
	return st.Action == "open" || st.Action == "deposit" || st.Action == "withdraw"
}

// tell adds steps to the evidence, and returns them there. It gives them their numbers, versions and arrivals.
func (l *life) tell(steps ...reference.Step) []reference.Step {
	for _, st := range steps {
		st.Number, st.Committed, st.Tolerance = len(l.Steps)+1, isTable(st.Process), spec.DefaultClockTolerance
		if l.versions {
			l.version++
			st.Version = l.version
		}
		l.arrive(&st, max(l.now, st.Time)+l.delay())
		l.Steps = append(l.Steps, st)
	}
	return l.Steps[len(l.Steps)-len(steps):]
}

// arrive lets a step arrive at a time, or else right after the previous step of its sender. No two steps arrive at once.
func (l *life) arrive(st *reference.Step, at time.Duration) {
	st.Arrived = max(at, l.lastArrival[st.Process]).Truncate(time.Microsecond) + time.Microsecond + time.Duration(st.Number%1000)
	l.lastArrival[st.Process] = st.Arrived
}

func (l *life) delay() time.Duration {
	switch {
	case l.overlapping:
		return l.dice.upTo(15 * time.Second)
	case l.dice.oneIn(cmp.Or(l.delayed, 5)):
		return l.dice.upTo(pick(l.dice, time.Second, 6*time.Second))
	}
	return l.dice.upTo(20 * time.Millisecond)
}

// pause lets time pass, and ends with an action that is no step.
func (l *life) pause(length time.Duration, action string) {
	st := reference.Step{Number: len(l.Steps) + 1, Action: action, Time: l.now + length, Arrived: l.now + length}
	l.happen(st)
	l.Steps = append(l.Steps, st)
	l.now += 2 * time.Second
}

func (l *life) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, by version and time:\n", l.specification.Name)
	for _, st := range l.Plain() {
		fmt.Fprintf(&b, "#%d %s key=%d amount=%d balance=%d at %v by %s, arrives %v later",
			st.Number, st.Action, st.Key, st.Amount, st.Balance, st.Time, cmp.Or(st.Process, "nobody"), (st.Arrived - st.Time).Round(time.Microsecond))
		if st.Untimed {
			b.WriteString(", without a time")
		}
		if st.Ahead {
			b.WriteString(", dated in the future")
		}
		if st.Lacks != "" {
			fmt.Fprintf(&b, ", LACKS %s (%s)", st.Lacks, l.flaw)
		}
		if st.Version != 0 {
			fmt.Fprintf(&b, ", version %d", st.Version)
		}
		if st.Cause != 0 {
			fmt.Fprintf(&b, ", after #%d", st.Cause)
		}
		if st.Hole {
			fmt.Fprintf(&b, ", MISSING %s (any action: %v, any number: %v)", l.losses[st.Number], st.AnyAction, st.AnyNumber)
		}
		if scene := l.played[st.Number]; scene != "" {
			fmt.Fprintf(&b, " (%s)", scene)
		}
		b.WriteString("\n")
	}
	return b.String()
}
