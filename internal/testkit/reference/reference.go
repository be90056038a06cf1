// Package reference is the definition of a verdict, as a naive program for tests. It imports nothing of Spex. Change it only after
// the manual.
//
// The evidence about an instance is its steps, what is proved about their order, and its holes. The plain reading has the steps by
// version and time, with the holes empty. A history is any order that fits the evidence, with each hole empty or filled. A history
// avoids a fault of the plain reading if it lacks that fault, and adds no other. A fault that no history avoids is a deviation. Any
// other fault of the plain reading is a possible deviation. A rule is unchecked if it needs a value that a step lacks.
package reference

import (
	"cmp"
	"slices"
	"time"
)

// The steps with these actions are no steps of the instance. Their place in the order is proved.
const (
	// Look is a look at the clock, which finds the deadlines that have passed.
	Look = "(look)"
	// Rollout is the beginning of a rollout, and Finish its end.
	Rollout = "(rollout)"
	Finish  = "(finish)"
	// Adoption shows that the instance is in the state of Life.Start.
	Adoption = "(adoption)"
	// Beginning says once more that the instance begins. It names neither an action nor a state, and so changes nothing.
	Beginning = "(beginning)"
	// Restore and Recovery end a time in which steps were lost.
	Restore  = "(restore)"
	Recovery = "(recovery)"
)

// The fields of a step.
const (
	Key     = "key"
	Amount  = "amount"
	Balance = "balance"
)

// Keys is the number of values that Step.Key can have.
const Keys = 2

// A Step is something that an instance did after its beginning. Times count from a whole second.
type Step struct {
	// Number identifies the step. It is above 0.
	Number               int
	Action               string
	Key, Amount, Balance int
	// Lacks is the field for which the report has no usable value, if any. Malformed is set if the field is present all the same.
	Lacks     string
	Malformed bool

	Time, Arrived time.Duration
	// Untimed is set if the step has no event time. Time then says when it arrived.
	Untimed bool
	// Ahead is set if its event time lies in the future. Time then says when it arrived, and it has happened at any time until then.
	Ahead bool
	// isEarly is set in a history in which such a step has happened so soon after the step before it that no deadline has passed.
	isEarly bool
	// Tolerance is how far its clock may be behind.
	Tolerance time.Duration
	// Process is who has told of the step. Each table is a process.
	Process string
	// Thread tells apart the threads of a process, each of which takes its steps in turn. Threadless is set if the report names none.
	Thread     int
	Threadless bool
	// Committed is set if Time is that of a commit. There is one database.
	Committed bool
	// Version is that of the row, and Cause the number of a step that this step names. Either may be 0.
	Version, Cause int
	// Hole is set if the step is missing. Its data is then unknown.
	Hole bool
	// AnyAction is set if the action of a hole is unknown too, and AnyNumber if the hole may be several steps.
	AnyAction, AnyNumber bool
}

// A Life is the evidence about an instance.
type Life struct {
	// Start is the instance after its beginning.
	Start Instance
	Steps []Step
	// Actions has those that a hole may have.
	Actions []string
	// ExactTimes is set if programs take their times while they hold the row.
	ExactTimes bool
}

// Plain returns the steps by version and time. Equal times keep the order of arrival.
func (l Life) Plain() []Step {
	return slices.SortedStableFunc(slices.Values(l.Steps), func(a, b Step) int {
		if versionsDiffer(a, b) {
			return cmp.Compare(a.Version, b.Version)
		}
		return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Arrived, b.Arrived))
	})
}

func versionsDiffer(a, b Step) bool {
	return a.Version != 0 && b.Version != 0 && a.Version != b.Version
}

func inOneThread(a, b Step) bool {
	return a.Process == b.Process && a.Thread == b.Thread && !a.Threadless && !b.Threadless
}

// proves reports whether the evidence proves the order of two steps. The plain reading has a before b.
func (l Life) proves(a, b Step) bool {
	apart, byArrival := b.Time-a.Time, a.Untimed || a.Ahead || b.Untimed // an arrival comes after the commit
	switch {
	case a.Action == Look && b.Ahead:
		return false
	case a.Process == "" || b.Process == "": // a look or a rollout
		return true
	case b.Cause == a.Number, versionsDiffer(a, b), a.Committed && b.Committed:
		return true
	case b.Ahead:
		return false
	case b.Arrived < a.Arrived && apart <= a.Tolerance: // a clock may be wrong
		return false
	case inOneThread(a, b):
		return true
	case a.Time%time.Second == 0 && apart < time.Second:
		return false
	case a.Time%time.Millisecond == 0 && apart < time.Millisecond, apart == 0:
		return false
	case l.ExactTimes && !b.Committed && !byArrival: // a program takes its exact time before the commit
		return true
	}
	return apart > 100*time.Millisecond
}

// IsOrdered reports whether the evidence proves the order of all steps.
func (l Life) IsOrdered() bool {
	steps := l.Plain()
	for i, b := range steps {
		if slices.ContainsFunc(steps[:i], func(a Step) bool { return !l.proves(a, b) }) {
			return false
		}
	}
	return true
}

// Faults returns those of the plain reading, in its order.
func (l Life) Faults() Faults { return Read(l.Start, l.Plain()...) }

// Read returns the faults of some steps, in their order and with the holes empty.
func Read(in Instance, steps ...Step) Faults { return findings(in, steps).decided() }

// findings is Read with the rules that lack a value.
func findings(in Instance, steps []Step) (all Faults) {
	in = withCauses(in, steps)
	for _, st := range steps {
		if !st.Hole {
			var faults Faults
			in, faults = in.Take(st)
			all = append(all, faults...)
		}
	}
	return all
}

// reach is how many steps a step can pass in a search. No life has as many steps within the tolerance.
const reach = 64

// A place is a point of the search. All steps before first are taken, and so are those whose distance from first is a bit of ahead.
type place struct {
	first    int
	ahead    uint64
	instance Instance
}

func (p place) hasTaken(i int) bool { return p.ahead>>(i-p.first)&1 != 0 }

func (p place) after(i int, in Instance) place {
	p.ahead |= 1 << (i - p.first)
	for p.ahead&1 != 0 {
		p.first, p.ahead = p.first+1, p.ahead>>1
	}
	p.instance = in
	return p
}

// History looks for a history that has no faults but the allowed ones, and returns its faults. It departs from the plain reading as late
// as it can.
func (l Life) History(allowed Faults) (faults Faults, found bool) {
	steps, visited := l.Plain(), map[place]bool{}
	waits := func(p place, i int) bool {
		for k := p.first; k < i; k++ {
			if !p.hasTaken(k) && l.proves(steps[k], steps[i]) {
				return true
			}
		}
		return false
	}
	var search func(p place) bool
	take := func(p place, i int, st Step) bool {
		next, own := p.instance.Take(st)
		own = own.decided()
		then := p.after(i, next)
		if st.AnyNumber {
			then = place{p.first, p.ahead, next}
		}
		if l.endsElsewhere(st, next) || len(own.Without(allowed...)) > 0 || !search(then) {
			return false
		}
		faults = append(own, faults...)
		return true
	}
	fill := func(p place, i int) bool {
		return slices.ContainsFunc(l.fillings(steps[i]), func(st Step) bool { return take(p, i, st) })
	}
	search = func(p place) bool {
		if p.first == len(steps) {
			return true
		}
		if visited[p] {
			return false
		}
		visited[p] = true
		for i := p.first; i < min(p.first+reach, len(steps)); i++ {
			switch {
			case p.hasTaken(i), waits(p, i):
			case !steps[i].Hole && take(p, i, steps[i]):
				return true
			case !steps[i].Hole && slices.ContainsFunc(variants(steps[i]), func(st Step) bool { return take(p, i, st) }):
				return true
			case steps[i].Hole && (search(p.after(i, p.instance)) || fill(p, i)):
				return true
			}
		}
		return false
	}
	found = search(place{instance: withCauses(l.Start, steps)})
	return faults, found
}

// endsElsewhere reports whether a history has led to another state than its adoption shows. in is the instance after st.
func (l Life) endsElsewhere(st Step, in Instance) bool {
	return st.Action == Adoption && in.State() != l.Start.State()
}

// fillings returns the steps that a hole may be.
func (l Life) fillings(hole Step) (steps []Step) {
	actions := []string{hole.Action}
	if hole.AnyAction {
		actions = l.Actions
	}
	for _, action := range actions {
		for key := range Keys {
			steps = append(steps, Step{Number: hole.Number, Action: action, Time: hole.Time, Key: key, Hole: true, AnyNumber: hole.AnyNumber})
		}
	}
	return steps
}

// variants returns the other steps that a step may be if it is dated in the future, or lacks its key. No life has both.
func variants(st Step) (steps []Step) {
	if st.Ahead {
		st.isEarly = true
		return []Step{st}
	}
	if st.Lacks != Key {
		return nil
	}
	for key := range Keys {
		st.Key, st.Lacks = key, ""
		steps = append(steps, st)
	}
	return steps
}

// A Verdict sorts the faults of a plain reading.
type Verdict struct {
	// Provable has the faults that no history avoids.
	Provable Faults
	// Doubts has the faults of each race or hole: the first one, and then those that only follow from it.
	Doubts []Faults
}

// Verdict judges a life.
func (l Life) Verdict() (v Verdict) {
	plain := l.Faults()
	left := plain
	for _, f := range plain {
		if !left.Has(f) {
			continue
		}
		if fewer, avoided := l.History(left.Without(f)); avoided {
			v.Doubts, left = append(v.Doubts, left.Without(fewer...).from(f)), fewer
		} else if len(v.Doubts) == 0 || !l.Allows(plain.Without(f)) {
			v.Provable = append(v.Provable, f)
		}
	}
	return v
}

// Allows reports whether there is a history with no faults but these.
func (l Life) Allows(faults Faults) bool {
	_, found := l.History(faults)
	return found
}
