package missingstep

import (
	"hash/crc32"
	"slices"

	"github.com/spexio/spex/internal/spec"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A step whose commit was lost is undone. It stays in its history, since it may have had effects. Its service may take it again while the
// other services go on, or the whole instance may go on from a state before it. That may happen at any later time, but only once: a path
// spends a token for each step that is taken again. It spends the whole entry when it goes back, or with the last token.

// NoStep is the action of an entry that only records undone steps, and stands for no missing step.
const NoStep = "__none__"

// NamesAction reports whether an entry stands for a missing step with a known action.
func NamesAction(m *statev1.MissingStep) bool { return len(m.Actions) > 0 && !OnlyUndoes(m) }

// OnlyUndoes reports whether an entry only records steps whose commits were lost, and stands for no missing step.
func OnlyUndoes(m *statev1.MissingStep) bool {
	return m.Undone != nil && slices.Equal(m.Actions, []string{NoStep})
}

// Doubts reports whether an entry says that the stored step seq may be another instance's, or out of its place. No fault of that step is
// proved. The step of a lost commit did happen, and keeps its faults.
func Doubts(m *statev1.MissingStep, seq uint64) bool {
	return m.Reason != LostCommit && slices.ContainsFunc(m.GetUndone().GetCommit().GetSteps(), func(st *typesv1.UndoneStep) bool { return st.Seq == seq })
}

// Undoing returns the entries that record undone steps: stored steps whose commits their database has lost.
func (all Steps) Undoing() Steps {
	return all.Where(func(m *statev1.MissingStep) bool { return m.Undone != nil })
}

// Undone counts the steps with the given action whose commits the entries record as lost.
func (all Steps) Undone(action string) (n int) {
	for _, m := range all {
		for _, st := range m.GetUndone().GetCommit().GetSteps() {
			if st.Action == action {
				n++
			}
		}
	}
	return n
}

// UndoAny reports whether steps that the entries do not list may be undone too. That is so if a lost commit has a step without an action,
// or the instance's beginning: after a lost beginning, another entity may get the identifier.
func (all Steps) UndoAny() bool { return all.Undone("")+all.Undone(spec.Initialisation) > 0 }

// An undoBudget is what one lost commit allows an instance: to take each undone step once more, or to go on from a state before these
// steps. A path records what it has used by spending the ids below.
type undoBudget struct {
	*statev1.Undone
	// whole is the id that a path spends to use up the entire budget. tokens has an id for each undone step, sorted. Steps with the same
	// action have the same id.
	whole  uint32
	tokens []uint32
}

// undoBudgets has an undoBudget for each lost commit of an instance.
type undoBudgets []undoBudget

// undoBudgets returns the budget of each entry. The entries must be for undone steps.
func (all Steps) undoBudgets() (list undoBudgets) {
	for _, m := range all {
		a := undoBudget{Undone: m.Undone, whole: ^idOf(m)}
		for _, st := range a.GetCommit().GetSteps() {
			a.tokens = append(a.tokens, a.token(st.Action))
		}
		slices.Sort(a.tokens)
		list = append(list, a)
	}
	return list
}

// token returns the id that a path spends to take an undone step with the action again.
func (a undoBudget) token(action string) uint32 {
	return crc32.Update(a.whole, crc32.IEEETable, []byte(action+"."))
}

func (a undoBudget) isToken(id uint32) bool { return slices.Contains(a.tokens, id) }

// usedUp returns a copy of the path spent that has used up this budget: the id whole replaces its tokens.
func (a undoBudget) usedUp(spent []uint32) []uint32 {
	return spending(slices.DeleteFunc(slices.Clone(spent), a.isToken), a.whole)
}

// spending returns a copy of the sorted path spent with one more id.
func spending(spent []uint32, id uint32) []uint32 {
	at, _ := slices.BinarySearch(spent, id)
	return slices.Insert(slices.Clone(spent), at, id)
}

// knows reports whether an id belongs to one of the budgets, so that a path can spend it.
func (list undoBudgets) knows(id uint32) bool {
	return slices.ContainsFunc(list, func(a undoBudget) bool { return a.whole == id || a.isToken(id) })
}

// retake returns the path spent after it has taken an undone step with the action again. If the path has no such step left, retake returns
// it unchanged, and false.
func (list undoBudgets) retake(spent []uint32, action string) (_ []uint32, ok bool) {
	for _, a := range list {
		if slices.Contains(spent, a.whole) {
			continue
		}
		next := spending(spent, a.token(action))
		own := slices.DeleteFunc(slices.Clone(next), func(id uint32) bool { return !a.isToken(id) })
		switch {
		case !a.isToken(a.token(action)), !isSubset(own, a.tokens):
		case len(own) == len(a.tokens):
			return a.usedUp(spent), true
		default:
			return next, true
		}
	}
	return spent, false
}

// addRollbacks adds to w the paths on which the instance goes on from a state before the undone steps. Once a path has taken one of them
// again, it can go back only if other services had steps between them.
func (list undoBudgets) addRollbacks(w *pathSet) {
	for _, a := range list {
		for _, state := range w.states {
			for _, spent := range w.to[state] {
				isPast := len(a.BackTo) == 1 && slices.ContainsFunc(spent, a.isToken)
				if isPast || slices.Contains(spent, a.whole) {
					continue
				}
				for _, earlier := range a.BackTo {
					w.add(earlier, list.usedUpOf(a.Commit.Source, spent))
				}
			}
		}
	}
}

// usedUpOf returns the path spent after it has used up all budgets of a source: the source's database is in one state, however often it has
// gone back.
func (list undoBudgets) usedUpOf(source string, spent []uint32) []uint32 {
	for _, a := range list {
		if a.Commit.Source == source && !slices.Contains(spent, a.whole) {
			spent = a.usedUp(spent)
		}
	}
	return spent
}

// addRepeats adds to w each path of reached on which a step with the action only repeats an undone step, and so keeps the state. It reports
// whether there is any such path.
func (list undoBudgets) addRepeats(reached pathSet, action string, w *pathSet) (repeats bool) {
	for _, state := range reached.states {
		for _, spent := range reached.to[state] {
			next, ok := list.retake(spent, action)
			if !ok {
				next, ok = list.retake(spent, "")
			}
			if ok {
				w.add(state, next)
				repeats = true
			}
		}
	}
	return repeats
}

// BoundedUndone shortens a list of undone steps to at most ExactRounds. It keeps the newest, and a first step without an action stands for
// the rest.
func BoundedUndone(steps []*typesv1.UndoneStep) []*typesv1.UndoneStep {
	if len(steps) <= ExactRounds {
		return steps
	}
	return append([]*typesv1.UndoneStep{{}}, steps[len(steps)-ExactRounds+1:]...)
}

// mergeUndone changes u in place, so that it also covers the undone steps of a newer lost commit.
func mergeUndone(u, newer *statev1.Undone) {
	u.BackTo, u.Since = union(u.BackTo, newer.BackTo), min(u.Since, newer.Since)
	u.Commit.Steps = BoundedUndone(slices.Concat(u.Commit.Steps, newer.Commit.Steps))
	u.Commit.Source, u.Commit.Time = newer.Commit.Source, newer.Commit.Time
}
