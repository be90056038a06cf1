package reference

import "slices"

// This file says what the evidence leaves open, besides the possible deviations.

// Unchecked returns the rules that need a value which a step lacks, in the plain reading or once a hole is filled. An empty hole does not
// prove that "count.lend == 0 || data.key == last.lend.key" can do without the key. The rules are sorted, and each is there once.
func (l Life) Unchecked() (rules []string) {
	plain := l.Plain()
	add := func(steps []Step) {
		for _, f := range findings(l.Start, steps) {
			if f.Kind == unchecked && f.Step != guessed {
				rules = append(rules, f.Name)
			}
		}
	}
	add(plain)
	for i, hole := range plain {
		if !hole.Hole {
			continue
		}
		for _, guess := range l.guesses(hole, 0) {
			add(slices.Concat(plain[:i], []Step{guess}, plain[i+1:]))
		}
	}
	slices.Sort(rules)
	return slices.Compact(rules)
}

// maxGuesses is how many steps Overturned puts into the holes of one history.
const maxGuesses = 2

// Overturned looks for a step that keeps a rule in the plain reading, and breaks it once some of the chosen holes are filled with correct
// steps. It tries only a few steps, and no other order. So what it finds is open, but more may be.
func (l Life) Overturned(chosen func(hole Step) bool) (broken Fault, found bool) {
	if !slices.ContainsFunc(l.Steps, chosen) {
		return Fault{}, false
	}
	steps, plain, visited := l.Plain(), l.Faults(), map[guessedPlace]bool{}
	var search func(p guessedPlace) bool
	take := func(then guessedPlace, st Step) bool {
		var own Faults
		then.instance, own = then.instance.Take(st)
		then.balance = st.Balance
		added := own.decided().Without(plain...)
		isUnfit := func(f Fault) bool { return f.Kind != Broken || f.Step == guessed }
		if l.endsElsewhere(st, then.instance) || slices.ContainsFunc(added, isUnfit) {
			return false
		}
		then.overturned = then.overturned || len(added) > 0
		if !search(then) {
			return false
		}
		if len(added) > 0 {
			broken = added[0]
		}
		return true
	}
	search = func(p guessedPlace) bool {
		if p.next == len(steps) {
			return p.overturned
		}
		if visited[p] {
			return false
		}
		visited[p] = true
		st, then := steps[p.next], p
		then.next++
		if !st.Hole {
			return take(then, st)
		}
		if search(then) {
			return true
		}
		if !chosen(st) || p.guesses == maxGuesses {
			return false
		}
		then.guesses++
		if st.AnyNumber {
			then.next = p.next
		}
		return slices.ContainsFunc(l.guesses(st, p.balance), func(guess Step) bool { return take(then, guess) })
	}
	found = search(guessedPlace{instance: l.Start})
	return broken, found
}

// A guessedPlace is a point of the search in Overturned. The steps before next are taken, and the last one has left balance.
type guessedPlace struct {
	next, guesses, balance int
	instance               Instance
	// overturned is set once a step has broken a rule that it keeps in the plain reading.
	overturned bool
}

// guessed is the number of each step that guesses returns.
const guessed = -1

// guesses returns some steps that a hole may be. Unlike fillings, they have all their data.
func (l Life) guesses(hole Step, balance int) (steps []Step) {
	for _, st := range l.fillings(hole) {
		for _, change := range []int{-9, -1, 1, 9} {
			st.Number, st.Hole, st.Amount, st.Balance = guessed, false, max(change, -change), balance+change
			steps = append(steps, st)
		}
	}
	return steps
}
